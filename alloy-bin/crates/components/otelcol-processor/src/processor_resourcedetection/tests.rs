//! Tests of data that comes before and after the detectors have answered.

use super::*;
use alloy_formats::telemetry::Signal;
use alloy_testing::otlp::{assert_same, decode, message};

#[derive(Default)]
struct Taker(Mutex<Vec<OtlpBatch>>);

#[async_trait]
impl Consumer<OtlpBatch> for Taker {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        self.0.lock().unwrap().push(batch.clone());
        Ok(())
    }
}

fn logs(resource: &str) -> OtlpBatch {
    message(
        Signal::Logs,
        &format!(
            r#"{{"resourceLogs":[{{{resource}"scopeLogs":[{{"logRecords":[{{"severityNumber":1}}]}}]}}]}}"#
        ),
    )
}

fn stage(overrides: bool) -> (Arc<Stage>, Arc<Taker>) {
    let taker = Arc::new(Taker::default());
    let output = Mutex::new(Output::all(taker.clone()));
    (
        Arc::new(Stage {
            id: "test".into(),
            overrides,
            output,
            detected: Awaited::new(),
        }),
        taker,
    )
}

#[tokio::test]
async fn data_waits_for_the_detectors() {
    let (stage, taker) = stage(true);
    let batch = logs("");
    let waiting = tokio::spawn({
        let (stage, batch) = (stage.clone(), batch.clone());
        async move { stage.consume(&batch).await }
    });
    tokio::task::yield_now().await;
    assert!(taker.0.lock().unwrap().is_empty());
    stage.detected.set(Arc::default());
    waiting.await.unwrap().unwrap();
    assert_eq!(taker.0.lock().unwrap()[0].body, batch.body);
    stage.detected.refuse("no answer".to_owned());
    assert!(matches!(
        stage.consume(&batch).await,
        Err(ConsumeError::Closed { .. })
    ));
}

#[test]
fn attributes_that_exist_are_replaced_only_if_wanted() {
    let mut detected = Detected::default();
    // The detectors of this machine are tested beside them; the environment is a simple one.
    detected.join(Detected::of(&[("host.name", "new"), ("os.type", "linux")]));
    detected.join(Detected::of(&[("host.name", "later")]));
    let before =
        logs(r#""resource":{"attributes":[{"key":"host.name","value":{"stringValue":"old"}}]},"#);
    let check = |overrides, name: &str| {
        let after = edit_otlp(
            &before,
            &mut Describe {
                detected: &detected,
                overrides,
            },
        );
        let resource = format!(
            r#""resource":{{"attributes":[{{"key":"host.name","value":{{"stringValue":"{name}"}}}},
               {{"key":"os.type","value":{{"stringValue":"linux"}}}}]}},"#
        );
        assert_same(&after, &logs(&resource));
    };
    check(true, "new");
    check(false, "old");
}

#[test]
fn detectors_of_clouds_are_refused_with_what_to_set_instead() {
    let check = |text: &str, expected: &str| {
        let error = decode::<Arguments>(&format!("{text}\noutput {{ }}"))
            .err()
            .unwrap_or_default();
        assert!(error.contains(expected), "{text}: {error}");
    };
    check(
        "detectors = [\"env\", \"ec2\"]",
        "OTEL_RESOURCE_ATTRIBUTES=cloud.provider=aws,cloud.platform=aws_ec2",
    );
    check("detectors = [\"gcp\"]", "outside of this machine");
    check("detectors = [\"moon\"]", "there is no detector \"moon\"");
    check("detectors = []", "at least one detector");
    check("ec2 { }", "ec2");
    check("timeout = \"0s\"", "above zero");
    let arguments: Arguments = decode(
        "detectors = [\"env\", \"system\"]\nsystem { hostname_sources = [\"os\"] }\noutput { }",
    )
    .unwrap();
    assert_eq!(arguments.settings.detectors.len(), 2);
    assert!(arguments.settings.overrides && !arguments.settings.must_succeed);
}
