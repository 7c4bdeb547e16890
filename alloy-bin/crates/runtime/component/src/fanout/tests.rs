//! Tests of fan-outs to consumers that become full.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use async_trait::async_trait;

use super::*;

/// A consumer that refuses batches when it has `limit` of them, and has a reserve for `reserve` more.
struct Store {
    taken: Mutex<Vec<u32>>,
    limit: AtomicUsize,
    reserve: usize,
}

impl Store {
    fn new(limit: usize, reserve: usize) -> Arc<Self> {
        Arc::new(Store {
            taken: Mutex::default(),
            limit: limit.into(),
            reserve,
        })
    }

    fn taken(&self) -> Vec<u32> {
        self.taken.lock().unwrap().clone()
    }
}

#[async_trait]
impl Consumer<u32> for Store {
    async fn consume(&self, batch: &u32) -> Result<(), ConsumeError> {
        let reserve = if Attempt::current() == Attempt::Committed {
            self.reserve
        } else {
            0
        };
        let mut taken = self.taken.lock().unwrap();
        if taken.len() >= self.limit.load(Relaxed) + reserve {
            return Err(ConsumeError::Full {
                by: "store".to_owned(),
                reason: "full".to_owned(),
            });
        }
        taken.push(*batch);
        Ok(())
    }
}

/// A component that only hands batches on.
struct Between(Fanout<u32>);

#[async_trait]
impl Consumer<u32> for Between {
    async fn consume(&self, batch: &u32) -> Result<(), ConsumeError> {
        self.0.hand_on(batch).await
    }
}

/// Returns the fan-out `[a, [b, [c, d]]]`.
fn tree(stores: &[Arc<Store>; 4]) -> Fanout<u32> {
    let [a, b, c, d] = stores.clone().map(|store| store as Arc<dyn Consumer<u32>>);
    let inner = Arc::new(Between(Fanout::new(vec![c, d])));
    Fanout::new(vec![a, Arc::new(Between(Fanout::new(vec![b, inner])))])
}

#[tokio::test(start_paused = true)]
async fn whichever_consumers_become_full_all_have_exactly_the_accepted_batches() {
    for limits in 0..81_usize {
        let stores = [1, 3, 9, 27].map(|digit| Store::new([0, 2, 100][limits / digit % 3], 3));
        let (fanout, start) = (tree(&stores), tokio::time::Instant::now());
        let mut accepted = Vec::new();
        for batch in 0..40 {
            if batch % 10 == 9 {
                stores
                    .iter()
                    .for_each(|store| _ = store.limit.fetch_add(4, Relaxed));
            }
            let taken = tokio::time::timeout(Duration::from_secs(1), fanout.hand_on(&batch)).await;
            accepted.extend(taken.expect("nothing waits").ok().map(|()| batch));
        }
        assert_eq!(start.elapsed(), Duration::ZERO, "{limits}");
        assert!(accepted.len() >= 12, "{limits}: {accepted:?}");
        stores
            .iter()
            .for_each(|store| assert_eq!(store.taken(), accepted, "{limits}"));
    }
}

#[tokio::test]
async fn a_batch_that_is_not_repeated_reaches_every_consumer_with_room() {
    let stores = [0, 100, 0, 100].map(|limit| Store::new(limit, 3));
    assert!(tree(&stores).offer(&7).await.is_err());
    assert_eq!(
        stores.each_ref().map(|store| store.taken().len()),
        [0, 1, 0, 1]
    );
}

#[tokio::test(start_paused = true)]
async fn a_consumer_without_a_reserve_is_waited_for_and_then_asked_first() {
    let stores = [100, 100, 100, 0].map(|limit| Store::new(limit, 0));
    let fanout = tree(&stores);
    let making_room = async {
        tokio::time::sleep(Duration::from_secs(600)).await;
        stores[3].limit.store(1, Relaxed);
    };
    let (taken, ()) = tokio::join!(fanout.hand_on(&1), making_room);
    assert!(taken.is_ok());
    for batch in 2..5 {
        // The outer fan-outs learn it when the sender gives up.
        let _ = tokio::time::timeout(Duration::from_secs(10), fanout.hand_on(&batch)).await;
    }
    let before = stores.each_ref().map(|store| store.taken());
    assert!(fanout.hand_on(&5).await.is_err());
    assert_eq!(stores.each_ref().map(|store| store.taken()), before);
}

#[tokio::test(start_paused = true)]
async fn a_source_that_gives_up_waiting_has_given_its_batch_to_nobody() {
    let stores = [Store::new(100, 1), Store::new(0, 1)];
    let fanout: Fanout<u32> = Fanout::new(stores.iter().map(|store| store.clone() as _).collect());
    fanout.deliver(&1, |_| panic!("the reserve has room")).await;
    let refusals = AtomicUsize::new(0);
    let waiting = fanout.deliver(&2, |_| _ = refusals.fetch_add(1, Relaxed));
    assert!(
        tokio::time::timeout(Duration::from_secs(60), waiting)
            .await
            .is_err()
    );
    assert!(refusals.load(Relaxed) > 1);
    assert_eq!(stores.each_ref().map(|store| store.taken()), [[1], [1]]);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_stays_closed_is_not_waited_for_forever() {
    struct Removed;
    #[async_trait]
    impl Consumer<u32> for Removed {
        async fn consume(&self, _: &u32) -> Result<(), ConsumeError> {
            Err(ConsumeError::Closed {
                by: "store".to_owned(),
                reason: "removed".to_owned(),
            })
        }
    }
    let (store, start) = (Store::new(100, 0), tokio::time::Instant::now());
    let fanout = Fanout::new(vec![store.clone(), Arc::new(Removed)]);
    assert!(fanout.hand_on(&1).await.is_err() && start.elapsed() >= CLOSED_PATIENCE);
    assert!(fanout.hand_on(&2).await.is_err());
    assert_eq!(store.taken(), [1]);
}

/// A store that takes several batches as one, and counts the calls.
struct Whole(Arc<Store>, AtomicUsize);

#[async_trait]
impl Consumer<u32> for Whole {
    async fn consume(&self, batch: &u32) -> Result<(), ConsumeError> {
        self.consume_several(&[*batch]).await
    }

    fn takes_all_or_none(&self) -> bool {
        true
    }

    async fn consume_several(&self, batches: &[u32]) -> Result<(), ConsumeError> {
        self.1.fetch_add(1, Relaxed);
        self.0.consume(&batches[0]).await?;
        self.0.taken.lock().unwrap().extend(&batches[1..]);
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn batches_go_as_one_only_if_every_consumer_takes_all_or_none() {
    let whole = || Arc::new(Whole(Store::new(3, 0), AtomicUsize::new(0)));
    let (one, other) = (whole(), whole());
    let fanout: Fanout<u32> = Fanout::new(vec![one.clone(), other.clone()]);
    assert!(fanout.hand_on_all(&[1, 2, 3]).await.is_ok());
    assert_eq!([&one, &other].map(|it| it.1.load(Relaxed)), [1, 1]);
    assert!(fanout.hand_on_all(&[4, 5]).await.is_err());
    assert_eq!([one.0.taken(), other.0.taken()], [[1, 2, 3]; 2]);

    // This consumer becomes full after the first batch. An error would make the sender repeat that one.
    let (one, plain) = (whole(), Store::new(1, 0));
    let fanout: Fanout<u32> = Fanout::new(vec![one.clone(), plain.clone()]);
    let making_room = async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        plain.limit.store(3, Relaxed);
    };
    let (taken, ()) = tokio::join!(fanout.hand_on_all(&[1, 2, 3]), making_room);
    assert!(taken.is_ok());
    assert_eq!([one.0.taken(), plain.taken()], [[1, 2, 3]; 2]);
}
