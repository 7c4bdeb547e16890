//! The guide's job for an outbox table, with writers that commit out of order, and with two owners.

use alloy_cluster::{Output, StopSignal};
use std::time::Duration;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

trait Table {
    /// `SELECT id, body FROM outbox ORDER BY id LIMIT 1000`
    async fn first_rows(&self) -> Result<Vec<(i64, String)>>;
    /// `DELETE FROM outbox WHERE id = ANY(:ids)`
    async fn delete(&self, ids: Vec<i64>) -> Result<()>;
}

async fn drain(table: impl Table, output: Output, stop: StopSignal) -> Result<()> {
    while !stop.is_requested_within(Duration::from_millis(100)).await {
        let rows = table.first_rows().await?;
        let records = rows.iter().map(|(id, body)| format!("{id} {body}"));
        let numbered = (output.next_sequence()..).zip(records);
        output.append_at(numbered.collect()).await?;
        output.delivered().await?;
        table.delete(rows.iter().map(|row| row.0).collect()).await?;
    }
    Ok(())
}

// The page ends here.

mod tests {
    use std::collections::BTreeMap;
    use std::future::{pending, ready};
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
    use std::sync::{Arc, Mutex};

    use alloy_cluster::{Outgoing, Pipeline};
    use tokio::task::JoinHandle;
    use tokio::time::sleep;

    use super::*;
    use crate::pipelines::world::wait_until;

    #[derive(Default)]
    struct Database {
        outbox: Mutex<BTreeMap<i64, String>>,
        /// The destination, with a unique index on the id.
        copies: Mutex<BTreeMap<i64, String>>,
        is_away: AtomicBool,
        requests: AtomicU64,
    }

    impl Table for Arc<Database> {
        async fn first_rows(&self) -> Result<Vec<(i64, String)>> {
            Ok(self.outbox.lock().unwrap().clone().into_iter().collect())
        }

        async fn delete(&self, ids: Vec<i64>) -> Result<()> {
            let mut outbox = self.outbox.lock().unwrap();
            outbox.retain(|id, _| !ids.contains(id));
            Ok(())
        }
    }

    impl Database {
        fn commit(&self, id: i64) {
            self.outbox.lock().unwrap().insert(id, format!("row {id}"));
        }

        fn store(&self, records: Vec<Outgoing>) -> bool {
            self.requests.fetch_add(1, SeqCst);
            if self.is_away.load(SeqCst) {
                return false;
            }
            let mut copies = self.copies.lock().unwrap();
            for record in records {
                let text = str::from_utf8(&record.bytes).unwrap();
                let (id, body) = text.split_once(' ').unwrap();
                copies.entry(id.parse().unwrap()).or_insert(body.to_owned());
            }
            true
        }

        /// Starts an owner that works alone, as a side of a split does. Its folder ends with it.
        async fn start(self: &Arc<Self>) -> JoinHandle<()> {
            let folder = tempfile::tempdir().unwrap();
            let builder = Pipeline::builder("outbox", folder.path()).with_positions();
            let pipeline = builder.build([(1, self.clone())]).await.unwrap();
            let database = self.clone();
            let sink = move |records| ready(database.store(records));
            tokio::spawn(async move {
                let _folder = folder;
                pipeline
                    .try_run(drain, sink, pending::<()>())
                    .await
                    .unwrap();
            })
        }

        async fn drained(&self) -> Vec<i64> {
            wait_until("the outbox is empty", || {
                self.outbox.lock().unwrap().is_empty()
            })
            .await;
            self.copies.lock().unwrap().keys().copied().collect()
        }
    }

    #[tokio::test]
    async fn a_row_that_commits_after_a_higher_id_arrives() {
        let database = Arc::new(Database::default());
        let _owner = database.start().await;
        for id in [1, 3, 2, 4] {
            database.commit(id);
            assert!(database.drained().await.contains(&id), "{id}");
        }
    }

    #[tokio::test]
    async fn no_row_is_deleted_unread_in_an_outage_a_split_or_with_a_lost_disk() {
        let database = Arc::new(Database::default());
        database.is_away.store(true, SeqCst);
        database.commit(2);
        let owners = [database.start().await, database.start().await];
        wait_until("the sink fails", || database.requests.load(SeqCst) > 4).await;
        assert_eq!(database.outbox.lock().unwrap().len(), 1);
        // This row commits while the jobs wait for the delivery of a higher one.
        database.commit(1);
        owners[0].abort();
        let _next = database.start().await;
        database.is_away.store(false, SeqCst);
        for id in (3..=40).rev() {
            database.commit(id);
            sleep(Duration::from_millis(30)).await;
        }
        assert_eq!(database.drained().await, Vec::from_iter(1..=40));
    }
}
