//! Tests of processed messages and of errors, as senders and consumers see them.

use super::*;
use alloy_otlp_core::otlp_from_json;
use alloy_ottl::{Conditions, Context, Statements, filter, transform};

struct Transform(Vec<Statements>);

impl Work for Transform {
    fn process(&self, batch: &OtlpBatch, report: &mut Report<'_>) -> Result<OtlpBatch, Fault> {
        transform(batch, &self.0, report)
    }
}

struct Filter(Vec<Conditions>);

impl Work for Filter {
    fn process(&self, batch: &OtlpBatch, report: &mut Report<'_>) -> Result<OtlpBatch, Fault> {
        filter(batch, &self.0, report)
    }
}

#[derive(Default)]
struct Taker {
    taken: Mutex<Vec<OtlpBatch>>,
    refuses: Mutex<bool>,
}

#[async_trait]
impl Consumer<OtlpBatch> for Taker {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if *self.refuses.lock().unwrap() {
            return Err(ConsumeError::Full {
                by: "taker".to_owned(),
                reason: "full".to_owned(),
            });
        }
        self.taken.lock().unwrap().push(batch.clone());
        Ok(())
    }
}

fn logs() -> OtlpBatch {
    let records = r#"{"severityNumber":5},{"severityNumber":9},{"severityNumber":17}"#;
    let text = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{records}]}}]}}]}}"#);
    otlp_from_json(Signal::Logs, text.as_bytes(), 1 << 20).expect("valid")
}

fn stage<W: Work>(work: W) -> (Stage<W>, Arc<Taker>) {
    let taker = Arc::new(Taker::default());
    (
        Stage::new("stage".into(), work, Output::all(taker.clone())),
        taker,
    )
}

fn below(severity: u32) -> Filter {
    let conditions = [format!("severity_number < {severity}")];
    Filter(
        Conditions::compile(
            Signal::Logs,
            Some(Context::Log),
            &conditions,
            ErrorMode::Ignore,
        )
        .unwrap(),
    )
}

#[tokio::test]
async fn items_are_left_out_and_counted_once() {
    let (stage, taker) = stage(below(9));
    *taker.refuses.lock().unwrap() = true;
    assert!(stage.consume(&logs()).await.is_err());
    assert_eq!(stage.left_out(Signal::Logs), 0, "the message comes again");
    *taker.refuses.lock().unwrap() = false;
    let batch = logs();
    assert!(stage.consume(&batch).await.is_ok());
    assert_eq!(
        (
            stage.left_out(Signal::Logs),
            taker.taken.lock().unwrap()[0].items
        ),
        (1, 2)
    );
    assert_eq!(
        batch.dropped.so_far().0,
        0,
        "the sender has nothing to worry about"
    );

    stage.update(below(20), Output::all(taker.clone()));
    assert!(stage.consume(&logs()).await.is_ok());
    assert_eq!(
        (
            stage.left_out(Signal::Logs),
            taker.taken.lock().unwrap().len()
        ),
        (4, 1)
    );
}

#[tokio::test]
async fn an_error_costs_what_the_error_mode_says() {
    for (mode, passed, dropped) in [
        (ErrorMode::Ignore, 3, 0),
        (ErrorMode::Silent, 3, 0),
        (ErrorMode::Propagate, 0, 3),
    ] {
        let statements = ["set(severity_text, 5) where severity_number == 17".to_owned()];
        let group =
            Statements::compile(Signal::Logs, Some(Context::Log), &statements, &[], mode).unwrap();
        let (stage, taker) = stage(Transform(vec![group]));
        let batch = logs();
        assert!(
            stage.consume(&batch).await.is_ok(),
            "the same message would fail again"
        );
        let taken: u32 = taker
            .taken
            .lock()
            .unwrap()
            .iter()
            .map(|batch| batch.items)
            .sum();
        assert_eq!(
            (taken, batch.dropped.so_far().0),
            (passed, dropped),
            "{mode:?}"
        );
        assert_eq!(errors(&stage), 1.0);
        if dropped > 0 {
            assert_eq!(
                batch.dropped.so_far().1,
                "stage: expected a string, got an int"
            );
        }
    }
}

#[tokio::test]
async fn each_item_on_which_a_statement_fails_is_counted() {
    let statements = ["set(severity_text, 5)".to_owned()];
    let group = Statements::compile(
        Signal::Logs,
        Some(Context::Log),
        &statements,
        &[],
        ErrorMode::Ignore,
    );
    let (stage, _taker) = stage(Transform(vec![group.unwrap()]));
    for _ in 0..10 {
        assert!(stage.consume(&logs()).await.is_ok());
    }
    assert_eq!(errors(&stage), 30.0);
}

fn errors<W>(stage: &Stage<W>) -> f64 {
    let mut page = Page::default();
    stage.complaints.collect(&mut page);
    page.series("alloy_otelcol_ottl_errors_total")[0].1
}
