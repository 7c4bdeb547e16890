//! The guide's job and sink for a source with opaque cursors, with two owners that cut their pages differently.

use alloy_cluster::{Key, Outgoing, Output, StopSignal};
use std::time::Duration;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

trait Feeds {
    /// Asks the source for the page after a cursor. Returns the next cursor and the items.
    async fn fetch(&self, key: Key, cursor: &str) -> Result<(String, String)>;
    /// Returns the destination's cursor, which is empty for a new key.
    async fn cursor(&self, key: Key) -> Result<String>;
    /// Stores the items and `next` in one transaction, but only if the destination's cursor is `cursor`.
    async fn store_at(&self, key: Key, cursor: &str, next: &str, items: &str) -> Result<()>;
}

async fn poll(feeds: impl Feeds, output: Output, stop: StopSignal) -> Result<()> {
    while !stop.is_requested_within(Duration::from_millis(100)).await {
        let cursor = feeds.cursor(output.key()).await?;
        let (next, items) = feeds.fetch(output.key(), &cursor).await?;
        if next != cursor {
            let page = format!("{cursor}\n{next}\n{items}"); // These cursors have no line break.
            let position = output.next_sequence();
            output.append_at(vec![(position, page)]).await?;
            output.delivered().await?;
        }
    }
    Ok(())
}

async fn store(feeds: impl Feeds, records: Vec<Outgoing>) -> Result<()> {
    for record in records {
        let page = str::from_utf8(&record.bytes)?;
        let (cursor, rest) = page.split_once('\n').ok_or("no cursor")?;
        let (next, items) = rest.split_once('\n').ok_or("no next cursor")?;
        feeds.store_at(record.key, cursor, next, items).await?;
    }
    Ok(())
}

// The page ends here.

mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
    use std::sync::{Arc, Mutex};

    use alloy_cluster::Pipeline;
    use tokio::task::JoinHandle;
    use tokio::time::sleep;

    use super::*;
    use crate::pipelines::world::wait_until;

    const ITEMS: u64 = 120;

    #[derive(Default)]
    struct World {
        /// The destination's cursor and items.
        stored: Mutex<(String, Vec<u64>)>,
        skipped_pages: AtomicU64,
        calls: AtomicU64,
    }

    /// One owner's access, with the size of its pages.
    #[derive(Clone)]
    struct Client(Arc<World>, u64);

    impl Feeds for Client {
        async fn fetch(&self, _: Key, cursor: &str) -> Result<(String, String)> {
            // The other owner gets the time to fetch from the same cursor.
            sleep(Duration::from_millis(150)).await;
            let last: u64 = cursor.strip_prefix("after-").unwrap_or("0").parse()?;
            let end = ITEMS.min(last + self.1);
            let items = (last + 1..=end).map(|item| format!("{item} "));
            Ok((format!("after-{end}"), items.collect()))
        }

        async fn cursor(&self, _: Key) -> Result<String> {
            Ok(self.0.stored.lock().unwrap().0.clone())
        }

        async fn store_at(&self, _: Key, cursor: &str, next: &str, items: &str) -> Result<()> {
            let mut stored = self.0.stored.lock().unwrap();
            if stored.0 == cursor {
                stored.0 = next.to_owned();
                let items = items.split_whitespace();
                stored
                    .1
                    .extend(items.map(|item| item.parse::<u64>().unwrap()));
            } else {
                self.0.skipped_pages.fetch_add(1, SeqCst);
            }
            match self.0.calls.fetch_add(1, SeqCst) % 7 {
                6 => Err("the answer is lost".into()),
                _ => Ok(()),
            }
        }
    }

    /// Starts an owner that works alone, as a side of a split does. Its folder ends with it.
    async fn start(client: Client) -> JoinHandle<()> {
        let folder = tempfile::tempdir().unwrap();
        let builder = Pipeline::builder("feeds", folder.path()).with_positions();
        let pipeline = builder.build([(1, client.clone())]).await.unwrap();
        let sink = move |records| store(client.clone(), records);
        tokio::spawn(async move {
            let _folder = folder;
            pipeline.try_run(poll, sink, pending::<()>()).await.unwrap();
        })
    }

    #[tokio::test]
    async fn a_split_lost_answers_and_lost_disks_lose_and_double_no_item() {
        let world = Arc::new(World::default());
        let owners = [
            start(Client(world.clone(), 3)).await,
            start(Client(world.clone(), 5)).await,
        ];
        let count = || world.stored.lock().unwrap().1.len() as u64;
        wait_until("half has arrived", || count() >= ITEMS / 2).await;
        owners.iter().for_each(JoinHandle::abort);
        assert!(world.skipped_pages.load(SeqCst) > 0);
        let _next = start(Client(world.clone(), 7)).await;
        let last = format!("after-{ITEMS}");
        wait_until("the end has arrived", || {
            world.stored.lock().unwrap().0 == last
        })
        .await;
        assert_eq!(world.stored.lock().unwrap().1, Vec::from_iter(1..=ITEMS));
    }
}
