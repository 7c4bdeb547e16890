//! `prometheus.relabel`: rewrites the labels of series, or drops series, and passes the rest on.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, Exports, Fanout, MetricsReceiver,
    SeriesPath, StageCounts, export,
};
use alloy_config::{Body, Capsule, Decode, Value};
use alloy_formats::telemetry::{Collect, Labels, Page, SampleBatch, write_metrics};
use alloy_relabel::{CacheLimit, Relabeler, Rules};
use alloy_system::Flow;

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<MetricsReceiver>,
    rules: Rules,
    limit: CacheLimit,
}

/// The shortest `cache_ttl` that is allowed. A shorter time would only cause more work.
const CACHE_TTL_MIN: Duration = Duration::from_secs(5);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let forward_to = body.required("forward_to");
        let max = body.optional("max_cache_size", 100_000);
        let ttl = body.optional("cache_ttl", Duration::ZERO);
        if (max == 0) == ttl.is_zero() {
            body.error("exactly one of max_cache_size & cache_ttl must be above zero");
        } else if !ttl.is_zero() && ttl < CACHE_TTL_MIN {
            body.error_at("cache_ttl", "must be at least 5s");
        }
        let limit = if ttl.is_zero() {
            CacheLimit::Entries(max)
        } else {
            CacheLimit::Age(ttl)
        };
        Arguments {
            forward_to,
            rules: Rules::read(body, "rule"),
            limit,
        }
    }
}

/// The `prometheus.relabel` component.
pub struct Relabel {
    receiver: Arc<Receiver>,
    exports: Exports,
}

/// The receiver that the component exports. It stays the same when the arguments change.
struct Receiver {
    now: Mutex<Arc<ActiveSettings>>,
}

/// The state that belongs to the current arguments.
struct ActiveSettings {
    relabeler: Arc<Relabeler>,
    limit: CacheLimit,
    next: Fanout<SampleBatch>,
}

impl ActiveSettings {
    /// Creates the state. The cached results for series are kept as long as the rules and the limit
    /// do not change.
    fn new(arguments: Arguments, before: Option<&ActiveSettings>) -> Self {
        let Arguments {
            forward_to,
            rules,
            limit,
        } = arguments;
        let same =
            before.filter(|before| before.limit == limit && before.relabeler.rules() == &rules);
        let relabeler = same.map_or_else(
            || Arc::new(Relabeler::new(rules, Labels::new::<&str, &str>([]), limit)),
            |before| before.relabeler.clone(),
        );
        ActiveSettings {
            relabeler,
            limit,
            next: Fanout::new(forward_to),
        }
    }
}

impl Receiver {
    fn now(&self) -> Arc<ActiveSettings> {
        // A poisoned lock can be used, because the value is only ever replaced as a whole.
        self.now
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for Relabel {
    const NAME: &'static str = "prometheus.relabel";
    const EXPORTS: &'static [ExportType] = &[
        ("receiver", export::metrics_receiver),
        ("rules", Rules::placeholder),
    ];
    const FLOW: Flow = Flow::Filters;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let now = ActiveSettings::new(arguments, None);
        let rules = Value::from(Capsule::new(Arc::new(now.relabeler.rules().clone())));
        let receiver = Arc::new(Receiver {
            now: Mutex::new(Arc::new(now)),
        });
        context
            .exports
            .set("receiver", Value::from(receiver.clone() as MetricsReceiver));
        context.exports.set("rules", rules);
        Ok(Relabel {
            receiver,
            exports: context.exports,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let before = self.receiver.now();
        let now = ActiveSettings::new(arguments, Some(&before));
        if now.relabeler.rules() != before.relabeler.rules() {
            self.exports.set(
                "rules",
                Capsule::new(Arc::new(now.relabeler.rules().clone())).into(),
            );
        }
        *self
            .receiver
            .now
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(now);
        Ok(())
    }

    fn stages(&self) -> Vec<StageCounts> {
        let relabeler = &self.receiver.now().relabeler;
        StageCounts::of_rules(relabeler.rules(), &relabeler.counts)
    }

    fn collect(&self, page: &mut Page) {
        let now = self.receiver.now();
        now.relabeler.figures.collect(page);
        write_metrics! { page,
            /// Series whose new labels are in the cache.
            gauge("prometheus_relabel_cache_size") = now.relabeler.remembered(),
        }
    }
}

#[async_trait]
impl Consumer<SampleBatch> for Receiver {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.consume_several(std::slice::from_ref(batch)).await
    }

    fn takes_all_or_none(&self) -> bool {
        self.now().next.takes_all_or_none()
    }

    async fn consume_several(&self, batches: &[SampleBatch]) -> Result<(), ConsumeError> {
        let (now, time) = (self.now(), Instant::now());
        let relabel = |batch| now.relabeler.relabel_known(batch, time);
        let kept: Vec<SampleBatch> = batches
            .iter()
            .map(relabel)
            .filter(|kept| !kept.is_empty())
            .collect();
        now.next.hand_on_all(&kept).await
    }

    async fn durable(&self) {
        self.now().next.durable().await;
    }

    async fn flush(&self) {
        self.now().next.flush().await;
    }

    fn destination(&self) -> Option<String> {
        let now = self.now();
        Some(format!(
            "{}{}",
            now.relabeler.rules(),
            now.next.destination()?
        ))
    }

    fn uncopied_age(&self) -> std::time::Duration {
        self.now().next.uncopied_age()
    }

    fn needs_types(&self) -> bool {
        self.now().next.needs_types()
    }

    fn paths(&self) -> Option<Vec<SeriesPath>> {
        let now = self.now();
        let extend = |path: SeriesPath| path.after(now.relabeler.rules());
        Some(now.next.paths()?.into_iter().map(extend).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Scope, decode_block};

    fn arguments(inside: &str) -> Result<Arguments, String> {
        let mut sources = Sources::default();
        let id = sources.add(
            "main.alloy",
            format!("prometheus.relabel \"a\" {{\nforward_to = []\n{inside}\n}}"),
        );
        let (file, _) = parse(&sources, id);
        let Statement::Block(block) = &file.statements[0] else {
            panic!("it is a block")
        };
        decode_block(block, &Scope::default()).map_err(|diagnostics| diagnostics.render(&sources))
    }

    #[test]
    fn series_are_remembered_by_number_or_by_age() {
        let limit = |inside: &str| arguments(inside).map(|arguments| arguments.limit);
        assert_eq!(limit(""), Ok(CacheLimit::Entries(100_000)));
        let age = CacheLimit::Age(Duration::from_secs(60));
        assert_eq!(limit("max_cache_size = 0\ncache_ttl = \"1m\""), Ok(age));
        let one = "exactly one of max_cache_size & cache_ttl must be above zero";
        for (inside, expected) in [
            ("cache_ttl = \"1m\"", one),
            ("max_cache_size = 0", one),
            (
                "max_cache_size = 0\ncache_ttl = \"1s\"",
                "must be at least 5s",
            ),
        ] {
            assert!(limit(inside).unwrap_err().contains(expected), "{inside}");
        }
    }

    #[test]
    fn what_is_known_of_series_stays_as_long_as_the_rules_do() {
        let drop_all = "rule {\naction = \"drop\"\n}";
        let first = ActiveSettings::new(arguments(drop_all).unwrap(), None);
        let same = ActiveSettings::new(arguments(drop_all).unwrap(), Some(&first));
        assert!(Arc::ptr_eq(&first.relabeler, &same.relabeler));
        let other = ActiveSettings::new(arguments("").unwrap(), Some(&same));
        assert!(!Arc::ptr_eq(&same.relabeler, &other.relabeler));
    }
}
