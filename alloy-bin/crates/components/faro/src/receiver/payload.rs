//! Reads the body of a request, and converts it to log lines and spans.

use std::collections::{BTreeMap, HashMap};

use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::fields::{Line, LineFormat};
use super::map_files::MapFiles;
use super::signal::{Kind, Object, shared_fields, text};
use alloy_formats::telemetry::{Labels, LogEntry, LogStream, OtlpBatch, Signal};
use alloy_otlp_core::otlp_from_json;
use alloy_server::Refusal;
use alloy_system::memory::Reservation;

/// The forms in which a line is in memory: as it is written here, changed by a stage, and encoded.
const COPIES: usize = 3;

/// How lines are written.
#[derive(Debug)]
pub(super) struct Form {
    pub(super) format: LineFormat,
    /// The labels of every line. An empty value stands for the field with the label's name.
    pub(super) labels: BTreeMap<String, String>,
    /// The value of the label `job` for lines that have no other label. Without any label, Loki
    /// would refuse them.
    pub(super) job: String,
    pub(super) maps: MapFiles,
}

/// The body of a request. Each signal is parsed only when its line is written, because parsed JSON
/// takes up to sixteen times the memory of its text.
#[derive(Deserialize)]
pub(super) struct Payload<'b> {
    #[serde(borrow)]
    logs: Option<Vec<&'b RawValue>>,
    exceptions: Option<Vec<&'b RawValue>>,
    measurements: Option<Vec<&'b RawValue>>,
    events: Option<Vec<&'b RawValue>>,
    traces: Option<&'b RawValue>,
    meta: Option<Object>,
}

impl<'b> Payload<'b> {
    /// Parses a body.
    pub(super) fn parse(body: &'b [u8]) -> Result<Self, Refusal> {
        serde_json::from_slice(body).map_err(|error| malformed(&error))
    }

    /// Returns what the SDK knows of the application, such as its `name`.
    pub(super) fn app(&self, name: &str) -> String {
        let app = self
            .meta
            .as_ref()
            .and_then(|meta| meta.get("app")?.as_object());
        app.map(|app| text(app, name).into_owned())
            .unwrap_or_default()
    }

    /// Returns the signals by kind, in the order in which their lines are written.
    fn signals(&self) -> [(Kind, &[&'b RawValue]); 4] {
        [
            (Kind::Log, self.logs.as_deref().unwrap_or_default()),
            (
                Kind::Exception,
                self.exceptions.as_deref().unwrap_or_default(),
            ),
            (
                Kind::Measurement,
                self.measurements.as_deref().unwrap_or_default(),
            ),
            (Kind::Event, self.events.as_deref().unwrap_or_default()),
        ]
    }

    /// Returns the number of signals of each kind.
    pub(super) fn counts(&self) -> [u64; 4] {
        self.signals().map(|(_, signals)| signals.len() as u64)
    }

    /// Writes a line for each signal. All lines together have at most `bytes_max` bytes: every line
    /// repeats what the signals share, so a small body could become many times as large.
    pub(super) fn streams(
        &self,
        form: &Form,
        bytes_max: usize,
        memory: &mut Reservation,
    ) -> Result<Vec<LogStream>, Refusal> {
        let nothing = Object::new();
        let shared = shared_fields(self.meta.as_ref().unwrap_or(&nothing));
        let release = self.app("release");
        let mut streams: Vec<LogStream> = Vec::new();
        let mut places = HashMap::new();
        let mut bytes = 0;
        for (kind, signals) in self.signals() {
            for signal in signals {
                let signal: Object =
                    serde_json::from_str(signal.get()).map_err(|error| malformed(&error))?;
                let own = kind.fields(&signal, &form.maps, &release);
                let line = Line {
                    own: &own,
                    shared: &shared,
                };
                let text = line.write(form.format);
                bytes += text.len();
                if bytes > bytes_max {
                    let reason =
                        format!("the lines of the request have more than {bytes_max} bytes");
                    return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason));
                }
                let labels = form.labels_of(&line);
                memory.add((text.len() + labels.as_ref().packed().len()) * COPIES)?;
                let place = *places.entry(labels.clone()).or_insert_with(|| {
                    streams.push(LogStream {
                        labels,
                        entries: Vec::new(),
                    });
                    streams.len() - 1
                });
                streams[place].entries.push(LogEntry::new(0, text));
            }
        }
        Ok(streams)
    }

    /// Returns the spans, if there are any. In protobuf they have at most `bytes_max` bytes.
    pub(super) fn spans(&self, bytes_max: usize) -> Result<Option<OtlpBatch>, Refusal> {
        let Some(traces) = self.traces else {
            return Ok(None);
        };
        let batch = otlp_from_json(Signal::Traces, traces.get().as_bytes(), bytes_max);
        let batch = batch
            .map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, format!("traces: {error}")))?;
        Ok((batch.items > 0).then_some(batch))
    }
}

impl Form {
    fn labels_of(&self, line: &Line<'_>) -> Labels {
        let of = |(name, value): (&String, &String)| {
            let value = if value.is_empty() {
                line.text(name)?
            } else {
                value.clone()
            };
            Some((name.clone(), value))
        };
        let labels: Vec<_> = self.labels.iter().filter_map(of).collect();
        if labels.is_empty() {
            Labels::new([("job", self.job.as_str())])
        } else {
            Labels::new(labels)
        }
    }
}

fn malformed(error: &serde_json::Error) -> Refusal {
    Refusal::new(
        StatusCode::BAD_REQUEST,
        format!("the body is no payload of the Faro SDK: {error}"),
    )
}
