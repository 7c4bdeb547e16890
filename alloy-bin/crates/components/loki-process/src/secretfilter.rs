//! `loki.secretfilter`: replaces secrets in log lines.

mod gitleaks;
mod rules;
mod values;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use async_trait::async_trait;
use regex::Regex;
use sha1::{Digest, Sha1};
use tokio_util::sync::CancellationToken;

use self::rules::Rules;
use alloy_component::{
    Component, ConsumeError, Consumer, Context, Current, ExportType, Fanout, LogsReceiver,
    Unfinished, export,
};
use alloy_config::{Body, Decode, Value, ignore_with_warning};
use alloy_formats::telemetry::{
    Collect, LogBatch, LogEntry, LogStream, Page, metrics, write_metrics,
};
use alloy_formats::utf8;
use alloy_go_compat::regex::go_regex;
use alloy_system::Flow;

/// The length from which on `partial_mask` shows a part of a secret.
const SHOWN_FROM: usize = 6;

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<LogsReceiver>,
    settings: Settings,
}

struct Settings {
    redact_with: String,
    /// The share of a secret that is replaced if `redact_with` is empty, in percent.
    redact_percent: usize,
    /// The number of characters that stay in front of the replacement.
    shown: usize,
    origin_label: String,
    /// The share of the lines that are searched.
    rate: f64,
    allowed: Vec<Regex>,
    /// The path of a file with rules, or an empty text.
    gitleaks_config: String,
    types: Vec<String>,
    finds_generic: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        const LINEAR: &str = "the time for a line grows only with its length";
        ignore_with_warning(
            body,
            &[
                ("drop_on_timeout", LINEAR),
                ("label_timed_out", LINEAR),
                ("processing_timeout", LINEAR),
            ],
        );
        alloy_config::always(
            body,
            "enable_entropy",
            true,
            "the rule generic-api-key always checks it",
        );
        let gitleaks_config: String = body.optional("gitleaks_config", String::new());
        let rate = body.optional("rate", 1.0);
        if !(0.0..=1.0).contains(&rate) {
            body.error_at("rate", "must be from 0 to 1");
        }
        let percent: u64 = body.optional("redact_percent", 100);
        let texts: Vec<String> = body.optional("allowlist", Vec::new());
        let mut allowed = Vec::new();
        for text in texts {
            match go_regex(&text) {
                Ok(regex) => allowed.push(regex),
                Err(error) => body.error_at("allowlist", error),
            }
        }
        let types: Vec<String> = body.optional("types", Vec::new());
        for unknown in types
            .iter()
            .filter(|name| gitleaks_config.is_empty() && !rules::is_type(name))
        {
            body.error_at("types", format!("no rule begins with {unknown:?}"));
        }
        let settings = Settings {
            redact_with: body.optional("redact_with", String::new()),
            // As in Alloy, other numbers stand for the default.
            redact_percent: if (1..=100).contains(&percent) {
                percent as usize
            } else {
                100
            },
            shown: body.optional("partial_mask", 0),
            origin_label: body.optional("origin_label", String::new()),
            rate,
            allowed,
            gitleaks_config,
            types,
            finds_generic: body.optional("include_generic", true),
        };
        Arguments {
            forward_to: body.required("forward_to"),
            settings,
        }
    }
}

/// The `loki.secretfilter` component.
pub struct SecretFilter(Arc<Receiver>);

metrics! {
    /// The receiver that the component exports. It stays the same when the arguments change.
    struct Receiver {
        now: Current<ActiveSettings>,
        /// The number of replaced secrets by rule and origin.
        redacted: Mutex<Counts>,
        /// Total number of entries that were not searched because of rate.
        bypassed: AtomicU64 = counter("loki_secretfilter_entries_bypassed_total"),
    }
}

struct ActiveSettings {
    settings: Settings,
    rules: Rules,
    next: Fanout<LogBatch>,
}

type Counts = BTreeMap<(Arc<str>, String), u64>;

impl Settings {
    fn wants(&self, rule: &str) -> bool {
        let is_chosen = self.types.is_empty()
            || self
                .types
                .iter()
                .any(|name| rule.starts_with(name.as_str()));
        is_chosen && (rule != rules::GENERIC || self.finds_generic)
    }

    /// Returns true if the line is searched. The answer for a line is always the same, because a batch may come
    /// again.
    fn is_sampled(&self, entry: &LogEntry) -> bool {
        let hash = twox_hash::XxHash64::oneshot(entry.timestamp_ns as u64, &entry.line);
        self.rate >= 1.0 || (hash as f64) < self.rate * u64::MAX as f64
    }

    /// Returns the line without its secrets, or `None` if it has none. `found` is called for each secret.
    fn redact(
        &self,
        rules: &Rules,
        line: &str,
        mut found: impl FnMut(&Arc<str>),
    ) -> Option<String> {
        let (mut redacted, mut from) = (String::new(), 0);
        for finding in rules.find(line) {
            let secret = &line[finding.at.clone()];
            if self.allowed.iter().any(|regex| regex.is_match(secret)) {
                continue;
            }
            redacted.push_str(&line[from..finding.at.start]);
            redacted.push_str(&self.replacement(finding.rule, secret));
            from = finding.at.end;
            found(finding.rule);
        }
        (from > 0).then(|| redacted + &line[from..])
    }

    fn replacement(&self, rule: &str, secret: &str) -> String {
        let first = |count: usize| secret.chars().take(count).collect::<String>();
        if !self.redact_with.is_empty() {
            let hash = || hex::encode(Sha1::digest(secret));
            let text = self.redact_with.replace("$SECRET_NAME", rule);
            let text = if text.contains("$SECRET_HASH") {
                text.replace("$SECRET_HASH", &hash())
            } else {
                text
            };
            // The rest must stay too long to guess.
            let length = secret.chars().count();
            return first(if length < SHOWN_FROM {
                0
            } else {
                self.shown.min(length / 2)
            }) + &text;
        }
        match self.redact_percent {
            100 => "REDACTED".to_owned(),
            percent => first(secret.chars().count() * (100 - percent) / 100) + "...",
        }
    }
}

impl ActiveSettings {
    fn new(
        Arguments {
            forward_to,
            settings,
        }: Arguments,
    ) -> anyhow::Result<Self> {
        let mut rules = match settings.gitleaks_config.as_str() {
            "" => rules::built_in(),
            path => gitleaks::read(path.as_ref()).context("gitleaks_config")?,
        };
        for name in &settings.types {
            anyhow::ensure!(
                rules.iter().any(|rule| rule.name.starts_with(name)),
                "types: no rule begins with {name:?}"
            );
        }
        rules.retain(|rule| settings.wants(&rule.name));
        Ok(ActiveSettings {
            settings,
            rules: Rules::new(rules)?,
            next: Fanout::new(forward_to),
        })
    }

    /// Returns the batch without secrets, and the number of those that were found. Streams and entries stay in
    /// their places.
    fn redact(&self, batch: &LogBatch) -> (LogBatch, Counts, u64) {
        let (mut counts, mut bypassed) = (Counts::new(), 0);
        let streams = batch.streams.iter().map(|stream| {
            let origin = stream
                .labels
                .get(&self.settings.origin_label)
                .unwrap_or_default();
            let entries = stream.entries.iter().map(|entry| {
                if !self.settings.is_sampled(entry) {
                    bypassed += 1;
                    return entry.clone();
                }
                let count = |rule: &Arc<str>| {
                    *counts.entry((rule.clone(), origin.to_owned())).or_default() += 1
                };
                match self
                    .settings
                    .redact(&self.rules, &utf8::lossy(&entry.line), count)
                {
                    Some(line) => LogEntry {
                        line: line.into(),
                        ..entry.clone()
                    },
                    None => entry.clone(),
                }
            });
            LogStream {
                labels: stream.labels.clone(),
                entries: entries.collect(),
            }
        });
        (batch.with_streams(streams.collect()), counts, bypassed)
    }
}

#[async_trait]
impl Component for SecretFilter {
    const NAME: &'static str = "loki.secretfilter";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::logs_receiver)];
    const FLOW: Flow = Flow::Filters;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let now = ActiveSettings::new(arguments)?;
        let receiver = Arc::new(Receiver {
            now: Current::new(now),
            redacted: Mutex::default(),
            bypassed: AtomicU64::new(0),
        });
        context
            .exports
            .set("receiver", Value::from(receiver.clone() as LogsReceiver));
        Ok(SecretFilter(receiver))
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let now = ActiveSettings::new(arguments)?;
        self.0.now.set(now);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.0.collect(page);
        let redacted = self
            .0
            .redacted
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        write_metrics! { page,
            /// Secrets that were found in lines and hidden.
            counter("loki_secretfilter_secrets_redacted_total") = redacted.values().sum::<u64>(),
        }
        for ((rule, origin), count) in &*redacted {
            write_metrics! { page,
                /// Number of secrets redacted, by rule and by the value of origin_label.
                counter("loki_secretfilter_secrets_redacted_by_category_total", rule = &**rule, origin = &**origin) =
                    count,
            }
        }
    }
}

#[async_trait]
impl Consumer<LogBatch> for Receiver {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let now = self.now.get();
        let (batch, counts, bypassed) = now.redact(batch);
        now.next.hand_on(&batch).await?;
        self.bypassed.fetch_add(bypassed, Relaxed);
        let mut redacted = self.redacted.lock().unwrap_or_else(PoisonError::into_inner);
        counts
            .into_iter()
            .for_each(|(key, count)| *redacted.entry(key).or_default() += count);
        Ok(())
    }

    fn joins(&self) -> bool {
        self.now.get().next.joins()
    }

    fn unfinished(&self, batch: &LogBatch) -> Option<Unfinished> {
        let now = self.now.get();
        now.next.unfinished(&now.redact(batch).0)
    }

    fn remembers(&self) -> bool {
        self.now.get().next.remembers()
    }

    fn remember(&self, earlier: &LogBatch) {
        let now = self.now.get();
        now.next.remember(&now.redact(earlier).0);
    }

    async fn durable(&self) {
        self.now.get().next.durable().await;
    }

    async fn flush(&self) {
        self.now.get().next.flush().await;
    }
}

#[cfg(test)]
mod tests {
    use alloy_config::decode_foreign;
    use serde_json::{Value as Json, json};

    use super::*;

    const LINE: &str = "a AKIAABCDEFGH23456789 b AKIA23456789ABCDEFGH";

    fn redacted(arguments: Json, line: &str) -> String {
        let mut fields = arguments.as_object().unwrap().clone();
        fields.insert("forward_to".to_owned(), json!([]));
        let now = ActiveSettings::new(decode_foreign(&fields, &[]).unwrap()).unwrap();
        now.settings
            .redact(&now.rules, line, |_| {})
            .unwrap_or_else(|| line.to_owned())
    }

    #[test]
    fn secrets_are_replaced_as_the_arguments_say() {
        let check =
            |arguments: Json, expected: &str| assert_eq!(redacted(arguments, LINE), expected);
        check(json!({}), "a REDACTED b REDACTED");
        check(json!({"redact_percent": 80}), "a AKIA... b AKIA...");
        check(json!({"redact_percent": 0}), "a REDACTED b REDACTED");
        check(
            json!({"redact_with": "<$SECRET_NAME>"}),
            "a <aws-access-token> b <aws-access-token>",
        );
        check(
            json!({"redact_with": "<x>", "partial_mask": 2}),
            "a AK<x> b AK<x>",
        );
        check(
            json!({"redact_with": "<x>", "allowlist": ["^AKIA2"]}),
            "a <x> b AKIA23456789ABCDEFGH",
        );
        check(
            json!({"redact_with": "<x>", "partial_mask": 30}),
            "a AKIAABCDEF<x> b AKIA234567<x>",
        );
        check(json!({"types": ["github"]}), LINE);
        check(
            json!({"rate": 0.5, "types": ["aws"]}),
            "a REDACTED b REDACTED",
        );
        let hash = redacted(
            json!({"redact_with": "$SECRET_HASH"}),
            "AKIAABCDEFGH23456789",
        );
        assert_eq!(hash, hex::encode(Sha1::digest("AKIAABCDEFGH23456789")));
    }

    #[test]
    fn secrets_are_counted_by_rule_and_origin_and_the_rate_decides_by_line() {
        let arguments = json!({"forward_to": [], "origin_label": "job", "rate": 0.5});
        let now = ActiveSettings::new(decode_foreign(arguments.as_object().unwrap(), &[]).unwrap())
            .unwrap();
        let entries: Vec<LogEntry> = (0..1000).map(|time| LogEntry::new(time, LINE)).collect();
        let labels = alloy_formats::telemetry::Labels::new([("job", "shop")]);
        let batch = LogBatch {
            streams: vec![LogStream { labels, entries }],
            ..LogBatch::default()
        };
        let (first, counts, bypassed) = now.redact(&batch);
        assert!((400..600).contains(&bypassed), "{bypassed}");
        assert_eq!(
            counts,
            Counts::from([(
                ("aws-access-token".into(), "shop".to_owned()),
                2 * (1000 - bypassed)
            )])
        );
        let lines = |batch: &LogBatch| {
            batch.streams[0]
                .entries
                .iter()
                .map(|entry| entry.line.clone())
                .collect::<Vec<_>>()
        };
        assert_eq!(lines(&first), lines(&now.redact(&batch).0));
    }
}
