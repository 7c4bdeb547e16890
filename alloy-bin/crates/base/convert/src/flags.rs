//! The command line of the other program, as `--extra-args` gives it.

use crate::findings::{Findings, Level};
use crate::output::{Block, Expression};
use crate::variables::seems_to_have_variable;
use crate::yaml::Place;
use crate::{Format, vmagent};

/// The flags of one program.
struct Known {
    /// The flags that are converted.
    converted: &'static [&'static str],
    /// The beginnings of flags that change no data: those of the old program's storage, server and output.
    ignored: &'static [&'static str],
}

const PROMETHEUS: Known = Known {
    converted: &[
        "agent",
        "config.file",
        "enable-feature",
        "log.format",
        "log.level",
    ],
    ignored: &[
        "alertmanager.",
        "auto-",
        "config.",
        "query.",
        "rules.",
        "storage.",
        "web.",
    ],
};

const PROMTAIL: Known = Known {
    converted: &[
        "client.external-labels",
        "client.tenant-id",
        "client.url",
        "config.expand-env",
        "config.file",
        "log.format",
        "log.level",
        "positions.file",
    ],
    ignored: &["log-config-", "positions.", "print-config-", "server."],
};

/// `vmagent/flags.rs` has the other flags that are converted.
const VMAGENT: Known = Known {
    converted: &["promscrape.config"],
    ignored: &[
        "enableTCP6",
        "envflag.",
        "http",
        "logger",
        "memory.",
        "promscrape.cluster.",
        "promscrape.config.",
        "promscrape.disableKeepAlive",
        "promscrape.discovery.",
        "promscrape.dropOriginalLabels",
        "promscrape.maxDroppedTargets",
        "promscrape.noStaleMarkers",
        "promscrape.streamParse",
        "promscrape.suppress",
        "remoteWrite.flushInterval",
        "remoteWrite.force",
        "remoteWrite.maxBlockSize",
        "remoteWrite.maxDiskUsagePerURL",
        "remoteWrite.maxRowsPerBlock",
        "remoteWrite.queues",
        "remoteWrite.retry",
        "remoteWrite.showURL",
        "remoteWrite.tmpDataPath",
        "remoteWrite.vmProto",
    ],
};

/// The names and values of the converted flags, in their order.
pub(crate) struct Flags(Vec<(String, String)>);

impl Flags {
    /// Reads `-name=value`, `-name value` and `-name`, with one or two dashes.
    pub(crate) fn parse(line: &str, format: Format, findings: &Findings) -> Flags {
        let known = match format {
            Format::Prometheus => PROMETHEUS,
            Format::Promtail => PROMTAIL,
            Format::Vmagent => VMAGENT,
        };
        let is_vmagent = format == Format::Vmagent;
        let mut flags = Vec::new();
        let mut words = words(line).into_iter().peekable();
        while let Some(word) = words.next() {
            let flag = word.trim_start_matches(['-', '"', '\'']);
            let (name, value) = flag.split_once('=').unwrap_or_else(|| {
                let value = words.next_if(|next| !next.starts_with('-'));
                (flag, value.unwrap_or("true"))
            });
            if known.converted.contains(&name) || is_vmagent && vmagent::is_converted_flag(name) {
                flags.push((name.to_owned(), value.trim_matches(['"', '\'']).to_owned()));
            } else if known.ignored.iter().any(|start| name.starts_with(start))
                || is_vmagent && name.ends_with("CheckInterval")
            {
                let message = format!("the extra argument {name:?} has no effect here");
                let hint = "`alloy run --help` lists the flags for the storage and the HTTP server";
                findings.add(Level::Warning, Place::START, &message, hint);
            } else {
                let message = format!("the extra argument {name:?} cannot be converted");
                let hint = "write the setting into the file, or remove the flag";
                findings.add(Level::LeftOut, Place::START, &message, hint);
            }
        }
        Flags(flags)
    }

    /// Adds `-config.expand-env` if a URL has a variable, because Promtail cannot use such a file without it.
    pub(crate) fn infer_expansion(&mut self, original: &str, findings: &Findings) {
        if self.value("config.expand-env").is_some() {
            return;
        }
        for (line, text) in (1..).zip(original.lines()) {
            let setting = text.trim_start_matches([' ', '-']);
            let url = setting.strip_prefix("url:").unwrap_or_default();
            if seems_to_have_variable(url.split(" #").next().unwrap_or_default()) {
                let column = text.len() - setting.len();
                let message =
                    "this URL has a variable, so the file is read as with -config.expand-env=true";
                let hint = "add that flag to the extra arguments to confirm it";
                findings.add(
                    Level::Warning,
                    Place {
                        file: 0,
                        line,
                        column,
                    },
                    message,
                    hint,
                );
                return self
                    .0
                    .push(("config.expand-env".to_owned(), "true".to_owned()));
            }
        }
    }

    /// Returns the last value of a flag.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().rfind(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the elements of a flag that is a list with commas, and may be repeated.
    pub(crate) fn list(&self, name: &str) -> Vec<&str> {
        let flags = self.0.iter().filter(|(known, _)| known == name);
        flags.flat_map(|(_, value)| value.split(',')).collect()
    }

    pub(crate) fn expands_variables(&self) -> bool {
        let value = self.value("config.expand-env").unwrap_or_default();
        matches!(value.to_ascii_lowercase().as_str(), "true" | "t" | "1")
    }

    /// Sets the arguments of the block `logging` that the flags give.
    pub(crate) fn set_logging(&self, logging: &mut Block) {
        for (flag, name) in [("log.level", "level"), ("log.format", "format")] {
            if let Some(value) = self.value(flag) {
                logging.set(name, Expression::text(value));
            }
        }
    }
}

/// Splits a line at the spaces that are not between quotes.
fn words(line: &str) -> Vec<&str> {
    let (mut words, mut start, mut quote) = (Vec::new(), 0, None);
    for (at, c) in line.char_indices() {
        let opens = at == start || line[..at].ends_with('=');
        match quote {
            Some(open) if c == open => quote = None,
            None if matches!(c, '"' | '\'') && opens && line[at + 1..].contains(c) => {
                quote = Some(c)
            }
            None if c.is_whitespace() => {
                words.push(&line[start..at]);
                start = at + c.len_utf8();
            }
            _ => {}
        }
    }
    words.push(&line[start..]);
    words.retain(|word| !word.is_empty());
    words
}
