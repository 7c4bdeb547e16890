//! Tests with senders that wait for an answer, and of the answers that they receive.

use bytes::Bytes;
use tokio::time::Instant;

use super::*;
use alloy_formats::telemetry::{Dropped, Histogram, Signal};
use alloy_otlp_core::{check_otlp, otlp_from_json};

#[derive(Default)]
struct Script {
    taken: Mutex<Vec<OtlpBatch>>,
    refuses: Mutex<bool>,
}

#[async_trait]
impl Consumer<OtlpBatch> for Script {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if *self.refuses.lock().unwrap() {
            return Err(ConsumeError::Full {
                by: "script".to_owned(),
                reason: "full".to_owned(),
            });
        }
        batch.dropped.note(1, "odd");
        self.taken.lock().unwrap().push(batch.clone());
        Ok(())
    }
}

fn logs(lines: usize) -> OtlpBatch {
    let record = r#"{"body":{"stringValue":"a"}}"#;
    let records = vec![record; lines].join(",");
    let text = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{records}]}}]}}]}}"#);
    otlp_from_json(Signal::Logs, text.as_bytes(), 1 << 20).expect("valid")
}

fn shared(script: &Arc<Script>) -> (Arc<Shared>, mpsc::Receiver<Waiting>) {
    let (door, inbox) = mpsc::channel(WAITING_MAX);
    let output = Mutex::new(Output::all(script.clone() as OtelConsumer));
    let doors = [door.clone(), door.clone(), door];
    (
        Arc::new(Shared {
            id: "batch".into(),
            doors,
            output,
            sent_full: AtomicU64::new(0),
            sent_late: AtomicU64::new(0),
            sizes: Histogram::new(SIZE_BOUNDS),
        }),
        inbox,
    )
}

const SIZES: Sizes = Sizes { send: 10, max: 6 };

#[tokio::test(start_paused = true)]
async fn small_messages_are_sent_as_large_ones_and_their_senders_are_told_then() {
    let script = Arc::new(Script::default());
    let (shared, inbox) = shared(&script);
    let stop = CancellationToken::new();
    let sender = |lines| {
        let (shared, batch) = (shared.clone(), logs(lines));
        tokio::spawn(async move {
            shared
                .consume(&batch)
                .await
                .map(|()| batch.dropped.so_far())
        })
    };
    let (one, two, three) = (sender(4), sender(4), sender(5));
    tokio::task::yield_now().await;
    assert!(
        !one.is_finished() && !two.is_finished(),
        "no consumer has taken their messages"
    );
    let filling = tokio::spawn({
        let (shared, stop) = (shared.clone(), stop.clone());
        async move { fill(SIZES, &shared, inbox, stop).await }
    });
    let told: Vec<_> = [one.await, two.await, three.await]
        .into_iter()
        .map(|told| told.unwrap().unwrap())
        .collect();
    let taken: Vec<u32> = script
        .taken
        .lock()
        .unwrap()
        .iter()
        .map(|batch| batch.items)
        .collect();
    assert_eq!(taken, [6, 6, 1]);
    for batch in &*script.taken.lock().unwrap() {
        assert_eq!(
            check_otlp(Signal::Logs, batch.body.clone()).map(|batch| batch.items),
            Ok(batch.items)
        );
    }
    assert_eq!(
        told.iter().map(|(items, _)| items).sum::<u64>(),
        3,
        "what was dropped is told, once"
    );
    assert_eq!((told[0].0, told[0].1.as_str()), (3, "odd"));

    // Messages that wait when the processor stops are sent. Later messages are refused.
    let last = logs(1);
    let (answer, ()) = tokio::join!(biased; shared.consume(&last), async { stop.cancel() });
    assert!(answer.is_ok());
    filling.await.unwrap();
    assert!(matches!(
        shared.consume(&logs(1)).await,
        Err(ConsumeError::Closed { .. })
    ));
}

#[tokio::test(start_paused = true)]
async fn senders_hear_that_nobody_took_it_and_wait_for_no_other_sender() {
    let script = Arc::new(Script::default());
    let (shared, inbox) = shared(&script);
    let filling = {
        let shared = shared.clone();
        tokio::spawn(async move { fill(SIZES, &shared, inbox, CancellationToken::new()).await })
    };
    *script.refuses.lock().unwrap() = true;
    assert!(matches!(
        shared.consume(&logs(1)).await,
        Err(ConsumeError::Full { .. })
    ));
    *script.refuses.lock().unwrap() = false;
    let start = Instant::now();
    assert!(shared.consume(&logs(1)).await.is_ok());
    assert_eq!(start.elapsed(), Duration::ZERO);
    // An empty message is accepted like any other.
    let empty = OtlpBatch {
        dropped: Arc::new(Dropped::default()),
        ..OtlpBatch::new(Signal::Logs, Bytes::new(), 0)
    };
    assert!(shared.consume(&empty).await.is_ok());
    filling.abort();
}

#[tokio::test(start_paused = true)]
async fn messages_keep_their_attempts_and_those_of_senders_that_gave_up_are_not_sent() {
    #[derive(Default)]
    struct Attempts(Mutex<Vec<(Attempt, u32)>>);
    #[async_trait]
    impl Consumer<OtlpBatch> for Attempts {
        async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
            self.0
                .lock()
                .unwrap()
                .push((Attempt::current(), batch.items));
            Ok(())
        }
    }
    let ((shared, inbox), attempts) = (shared(&Arc::default()), Arc::new(Attempts::default()));
    *shared.output.lock().unwrap() = Output::all(attempts.clone());
    let (one, two, stop) = (logs(1), logs(2), CancellationToken::new());
    let send = |attempt: Attempt, batch| attempt.scope(shared.consume(batch));
    assert!(
        tokio::time::timeout(Duration::from_secs(1), shared.consume(&two))
            .await
            .is_err()
    );
    let sending = async {
        let _ = tokio::join!(
            send(Attempt::Last, &one),
            send(Attempt::Repeatable, &one),
            send(Attempt::Committed, &two),
            send(Attempt::Last, &two),
        );
        stop.cancel();
    };
    tokio::join!(sending, fill(SIZES, &shared, inbox, stop.clone()));
    let expected = [
        (Attempt::Last, 3),
        (Attempt::Repeatable, 1),
        (Attempt::Committed, 2),
    ];
    assert_eq!(*attempts.0.lock().unwrap(), expected);
}
