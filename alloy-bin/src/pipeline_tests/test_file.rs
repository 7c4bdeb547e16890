//! The meaning of a test file: its tests with their inputs and expectations.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use alloy_component::Target;
use alloy_config::Value;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream, SampleBatch};

use super::execution::Batch;
use super::otlp;
use super::record::{Clock, Kind, Record};
use super::text_file::TextFile;
use super::yaml::{self, Content, Error, Fields, Node};
use crate::offline::{Mapping, PathMap};
use alloy_relabel::Selector;

/// The most lines of one input. Each line is kept once for each stage.
const LINES_MAX: usize = 100_000;

const FILE_KEYS: [&str; 7] = [
    "config", "env", "map", "time", "hostname", "partial", "tests",
];
const TEST_KEYS: [&str; 4] = ["name", "env", "input", "expect"];
const INPUT_DATA: [&str; 6] = ["targets", "page", "samples", "lines", "otlp", "exports"];

pub(super) struct TestFile {
    pub(super) tests: Vec<Test>,
}

pub(super) struct Test {
    pub(super) name: String,
    pub(super) setting: Setting,
    pub(super) inputs: Vec<Input>,
    pub(super) expectations: Vec<Expectation>,
}

/// A configuration, and the machine on which it seems to run.
#[derive(Clone)]
pub(super) struct Setting {
    pub(super) config: PathBuf,
    /// The variables, if they are not those of the process.
    pub(super) env: Option<BTreeMap<String, String>>,
    pub(super) paths: PathMap,
    pub(super) hostname: String,
    pub(super) clock: Clock,
}

/// Data for one component.
pub(super) struct Input {
    /// The position for messages, as `FILE:LINE`.
    pub(super) place: String,
    pub(super) to: String,
    pub(super) data: Data,
}

pub(super) enum Data {
    Targets(Vec<Target>),
    /// The answer of all targets of a scrape, or of the selected ones.
    Page(String, Option<Selector>),
    Batches(Vec<Batch>),
    /// The lines that each selected target of a source has.
    LinesOfTargets(Batch, Selector),
    Exports(Vec<(String, Value)>),
}

/// All records of one kind that must arrive at a component.
pub(super) struct Expectation {
    pub(super) at: String,
    pub(super) kind: Kind,
    pub(super) select: Option<Selector>,
    /// The index of the endpoint of a `prometheus.remote_write`.
    pub(super) endpoint: Option<usize>,
    pub(super) records: Vec<Record>,
    /// True if the records name only the parts that matter.
    pub(super) is_partial: bool,
    /// The key above the records.
    pub(super) key: Node,
}

impl TestFile {
    /// Reads the text of the file at `path`. `mappings` are those of the command line.
    pub(super) fn parse(text: &str, path: &Path, mappings: &[Mapping]) -> Result<Self, Error> {
        let root = yaml::parse(text)?;
        let fields = root.fields(&FILE_KEYS)?;
        let folder = path.parent().unwrap_or(Path::new(""));
        let mut paths = PathMap(mappings.to_vec());
        for (from, to) in fields.texts("map")? {
            let to = Path::new(".").join(folder).join(to);
            paths.0.push(Mapping { from, to });
        }
        let clock = match fields.get("time") {
            Some(time) => Clock::parse(time.text()?).map_err(|reason| time.error(reason))?,
            None => Clock::default(),
        };
        let hostname = fields.get("hostname").map_or(Ok("localhost"), Node::text)?;
        let setting = Setting {
            config: folder.join(fields.required("config")?.text()?),
            env: Some(fields.texts("env")?),
            paths,
            hostname: hostname.to_owned(),
            clock,
        };
        let reader = Reader {
            path,
            folder,
            setting,
            is_partial: partial(&fields)?.unwrap_or(false),
        };
        let mut tests = Vec::new();
        for test in not_empty(fields.required("tests")?)? {
            tests.push(reader.test(test)?);
        }
        Ok(TestFile { tests })
    }
}

/// Returns a batch with one stream. The lines are a nanosecond apart, from `first_ns` on, as those of a file.
pub(super) fn batch_of_lines(
    lines: &[&str],
    [labels, metadata]: [&BTreeMap<String, String>; 2],
    first_ns: i64,
) -> Result<Batch, String> {
    if lines.len() > LINES_MAX {
        return Err(format!("more than {LINES_MAX} lines"));
    }
    let metadata = (!metadata.is_empty()).then(|| Labels::new(metadata));
    let entries = lines
        .iter()
        .zip(first_ns..)
        .map(|(line, timestamp_ns)| LogEntry {
            timestamp_ns,
            line: (*line).to_owned().into(),
            metadata: metadata.clone(),
        });
    let labels = Labels::new(labels);
    Ok(Batch::Lines(LogBatch {
        lane: labels.as_ref().fingerprint(),
        streams: vec![LogStream {
            labels,
            entries: entries.collect(),
        }],
        taken_ns: first_ns,
        origin: None,
    }))
}

/// The values that all tests of a file share.
struct Reader<'a> {
    path: &'a Path,
    folder: &'a Path,
    setting: Setting,
    is_partial: bool,
}

impl Reader<'_> {
    fn test(&self, node: &Node) -> Result<Test, Error> {
        let fields = node.fields(&TEST_KEYS)?;
        let mut test = Test {
            name: fields.required("name")?.text()?.to_owned(),
            setting: self.setting.clone(),
            inputs: Vec::new(),
            expectations: Vec::new(),
        };
        let env = test.setting.env.get_or_insert_default();
        env.extend(fields.texts("env")?);
        for input in fields.get("input").map_or(Ok(&[][..]), Node::list)? {
            test.inputs.push(self.input(input)?);
        }
        for expectation in not_empty(fields.required("expect")?)? {
            test.expectations.push(self.expectation(expectation)?);
        }
        Ok(test)
    }

    fn input(&self, node: &Node) -> Result<Input, Error> {
        let keys = [&["to", "labels", "metadata", "select"], &INPUT_DATA[..]].concat();
        let fields = node.fields(&keys)?;
        let (key, value) = fields.one_of(&INPUT_DATA)?;
        let name = key.text()?;
        if name != "lines" {
            fields.refuse(&["labels", "metadata"], name)?;
        }
        if name != "page" && name != "lines" {
            fields.refuse(&["select"], name)?;
        }
        let data = match name {
            "targets" => {
                let records = self.whole_records(Kind::Target, value)?;
                Data::Targets(records.into_iter().map(|one| Target(one.labels)).collect())
            }
            "page" => Data::Page(self.text(value)?, selector(&fields)?),
            "samples" => Data::Batches(vec![self.samples(value)?]),
            "lines" => match (self.lines(value, &fields)?, selector(&fields)?) {
                (lines, Some(select)) => Data::LinesOfTargets(lines, select),
                (lines, None) => Data::Batches(vec![lines]),
            },
            "otlp" => {
                let json = match &*value.content {
                    Content::Map(_) if file_name(value).is_none() => {
                        otlp::json_of(value)?.to_string()
                    }
                    _ => self.text(value)?,
                };
                Data::Batches(otlp::batches(&json).map_err(|reason| key.error(reason))?)
            }
            _ => Data::Exports(self.exports(value)?),
        };
        Ok(Input {
            place: format!("{}:{}", self.path.display(), node.line),
            to: fields.required("to")?.text()?.to_owned(),
            data,
        })
    }

    fn expectation(&self, node: &Node) -> Result<Expectation, Error> {
        let kinds = Kind::ALL.map(Kind::key);
        let fields =
            node.fields(&[&["at", "select", "endpoint", "partial"], &kinds[..]].concat())?;
        let (key, value) = fields.one_of(&kinds)?;
        let kind = Kind::ALL
            .into_iter()
            .find(|kind| key.text() == Ok(kind.key()));
        let kind = kind.expect("the key is one of these");
        let endpoint = fields.get("endpoint").map(|number| {
            let index = number
                .text()?
                .parse::<usize>()
                .ok()
                .and_then(|n| n.checked_sub(1));
            index.ok_or_else(|| number.error("expected the number of an endpoint, from 1"))
        });
        let is_partial = partial(&fields)?.unwrap_or(self.is_partial);
        let records = match is_partial {
            true => self.records(kind, value)?,
            false => self.whole_records(kind, value)?,
        };
        Ok(Expectation {
            at: fields.required("at")?.text()?.to_owned(),
            kind,
            select: selector(&fields)?,
            endpoint: endpoint.transpose()?,
            records,
            is_partial,
            key: key.clone(),
        })
    }

    /// Reads records that have all their labels, so that an empty one means nothing.
    fn whole_records(&self, kind: Kind, node: &Node) -> Result<Vec<Record>, Error> {
        let mut records = self.records(kind, node)?;
        records.iter_mut().for_each(Record::remove_empty_labels);
        Ok(records)
    }

    /// Reads a text with a record in each line, or a list of records. A target may also be a map.
    fn records(&self, kind: Kind, node: &Node) -> Result<Vec<Record>, Error> {
        let elements = match &*node.content {
            Content::List(elements) => elements,
            _ => std::slice::from_ref(node),
        };
        let mut records = Vec::new();
        for element in elements {
            if kind == Kind::Target && matches!(&*element.content, Content::Map(_)) {
                let mut target = Record::target(BTreeMap::new());
                target.labels = element.texts()?;
                records.push(target);
                continue;
            }
            for (index, line) in element.text()?.lines().enumerate() {
                if line.trim().is_empty() || line.trim().starts_with('#') {
                    continue;
                }
                let record = Record::parse(kind, line, self.setting.clock);
                records.push(record.map_err(|reason| {
                    let mut place = element.clone();
                    if let Content::Block(_) = &*element.content {
                        place.line += index;
                    }
                    place.error(format!("{reason}; the form is {}", kind.example()))
                })?);
            }
        }
        Ok(records)
    }

    fn samples(&self, node: &Node) -> Result<Batch, Error> {
        let mut batch = SampleBatch::new(0);
        for record in self.whole_records(Kind::Sample, node)? {
            let value = record.value.parse();
            let value = value.map_err(|_| node.error("native histograms cannot be an input"))?;
            let time_ms = record.time_ns.unwrap_or(self.setting.clock.ns()) / 1_000_000;
            batch.push(Labels::new(&record.labels).iter(), time_ms, value);
        }
        Ok(Batch::Samples(batch))
    }

    fn lines(&self, node: &Node, fields: &Fields<'_>) -> Result<Batch, Error> {
        let text;
        let lines: Vec<&str> = match &*node.content {
            Content::List(lines) => lines.iter().map(Node::text).collect::<Result<_, _>>()?,
            _ => {
                text = self.text(node)?;
                text.lines().collect()
            }
        };
        let (labels, metadata) = (fields.texts("labels")?, fields.texts("metadata")?);
        batch_of_lines(&lines, [&labels, &metadata], self.setting.clock.ns())
            .map_err(|reason| node.error(reason))
    }

    fn exports(&self, node: &Node) -> Result<Vec<(String, Value)>, Error> {
        let mut exports = Vec::new();
        for (name, value) in node.pairs()? {
            let value = match &*value.content {
                Content::Map(_) if file_name(value).is_none() => {
                    let texts = value.texts()?.into_iter();
                    Value::object(texts.map(|(name, text)| (name, text.into())))
                }
                _ => self.text(value)?.into(),
            };
            exports.push((name.text()?.to_owned(), value));
        }
        Ok(exports)
    }

    /// Returns a text, or that of the file in `{file: PATH}`.
    fn text(&self, node: &Node) -> Result<String, Error> {
        let Some(name) = file_name(node) else {
            return node.text().map(str::to_owned);
        };
        match TextFile::read(&self.folder.join(name)) {
            Ok(file) => Ok(file.text().to_owned()),
            Err(error) => Err(node.error(format!("{error:#}"))),
        }
    }
}

fn file_name(node: &Node) -> Option<&str> {
    match node.pairs() {
        Ok([(key, name)]) if key.text() == Ok("file") => name.text().ok(),
        _ => None,
    }
}

fn selector(fields: &Fields<'_>) -> Result<Option<Selector>, Error> {
    let parse = |node: &Node| {
        node.text()?
            .parse()
            .map_err(|reason: String| node.error(reason))
    };
    fields.get("select").map(parse).transpose()
}

fn partial(fields: &Fields<'_>) -> Result<Option<bool>, Error> {
    let parse = |node: &Node| {
        let text = node.text()?.to_ascii_lowercase();
        text.parse()
            .map_err(|_| node.error("expected true or false"))
    };
    fields.get("partial").map(parse).transpose()
}

/// Returns the elements of a list without which nothing would be tested.
fn not_empty(node: &Node) -> Result<&[Node], Error> {
    match node.list()? {
        [] => Err(node.error("the list is empty, so nothing is tested")),
        elements => Ok(elements),
    }
}
