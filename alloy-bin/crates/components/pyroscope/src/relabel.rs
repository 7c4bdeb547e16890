//! `pyroscope.relabel`: rewrites the labels of profiles or drops profiles, and forwards the rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{
    Component, ConsumeError, Consumer, Context, Current, ExportType, Exports, Fanout,
    ProfilesReceiver, StageCounts, export,
};
use alloy_config::{Body, Capsule, Decode, Value};
use alloy_formats::telemetry::{Collect, Labels, Page, ProfileBatch, metrics, write_metrics};
use alloy_relabel::{Drops, LabelSet, RuleCounts, Rules};
use alloy_system::Flow;

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<ProfilesReceiver>,
    rules: Rules,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[(
                "max_cache_size",
                "profiles are few, so the rules run for each of them",
            )],
        );
        Arguments {
            forward_to: body.required("forward_to"),
            rules: Rules::read(body, "rule"),
        }
    }
}

/// The `pyroscope.relabel` component.
pub struct Relabel {
    receiver: Arc<Receiver>,
    exports: Exports,
}

metrics! {
    /// The receiver that the component exports. It stays the same when the arguments change.
    struct Receiver {
        now: Current<ActiveSettings>,
        /// Profiles that the component has got.
        processed: AtomicU64 = counter("pyroscope_relabel_profiles_processed"),
        /// Profiles that the component has passed on.
        written: AtomicU64 = counter("pyroscope_relabel_profiles_written"),
    }
}

struct ActiveSettings {
    rules: Rules,
    counts: RuleCounts,
    next: Fanout<ProfileBatch>,
}

impl ActiveSettings {
    fn new(Arguments { forward_to, rules }: Arguments) -> Self {
        ActiveSettings {
            counts: RuleCounts::new(&rules),
            rules,
            next: Fanout::new(forward_to),
        }
    }

    fn outcome(&self, labels: &Labels, drops: &mut Drops) -> Option<Labels> {
        let mut set = LabelSet::new(labels.iter());
        if let Err(rule) = self.rules.try_apply(&mut set) {
            drops.add(rule, 1);
            return None;
        }
        Some(Labels::new(set.into_pairs()))
    }
}

#[async_trait]
impl Component for Relabel {
    const NAME: &'static str = "pyroscope.relabel";
    const EXPORTS: &'static [ExportType] = &[
        ("receiver", export::profiles_receiver),
        ("rules", Rules::placeholder),
    ];
    const FLOW: Flow = Flow::Filters;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let now = ActiveSettings::new(arguments);
        let rules = Value::from(Capsule::new(Arc::new(now.rules.clone())));
        let receiver = Receiver {
            now: Current::new(now),
            processed: AtomicU64::new(0),
            written: AtomicU64::new(0),
        };
        let receiver = Arc::new(receiver);
        context.exports.set(
            "receiver",
            Value::from(receiver.clone() as ProfilesReceiver),
        );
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
        let now = ActiveSettings::new(arguments);
        if now.rules != self.receiver.now.get().rules {
            self.exports
                .set("rules", Capsule::new(Arc::new(now.rules.clone())).into());
        }
        self.receiver.now.set(now);
        Ok(())
    }

    fn stages(&self) -> Vec<StageCounts> {
        let now = self.receiver.now.get();
        StageCounts::of_rules(&now.rules, &now.counts)
    }

    fn collect(&self, page: &mut Page) {
        self.receiver.collect(page);
        let dropped = self
            .receiver
            .processed
            .load(Relaxed)
            .saturating_sub(self.receiver.written.load(Relaxed));
        write_metrics! { page,
            /// Profiles that a rule has dropped.
            counter("pyroscope_relabel_profiles_dropped") = dropped,
        }
    }
}

#[async_trait]
impl Consumer<ProfileBatch> for Receiver {
    async fn consume(&self, batch: &ProfileBatch) -> Result<(), ConsumeError> {
        let now = self.now.get();
        let mut drops = Drops::default();
        let kept = batch.relabeled(|labels| now.outcome(labels, &mut drops));
        if !kept.profiles.is_empty() {
            now.next.hand_on(&kept).await?;
        }
        now.counts.add(batch.profiles.len(), &drops);
        self.processed
            .fetch_add(batch.profiles.len() as u64, Relaxed);
        self.written.fetch_add(kept.profiles.len() as u64, Relaxed);
        Ok(())
    }

    async fn durable(&self) {
        self.now.get().next.durable().await;
    }

    async fn flush(&self) {
        self.now.get().next.flush().await;
    }
}
