//! `discovery.relabel`: rewrites the labels of targets, or drops them.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{
    Component, Context, Derived, ExportType, Exports, SharedTarget, TargetList, export, long_work,
    read_label_set,
};
use alloy_config::{Body, Capsule, Decode, Pairs, Texts};
use alloy_relabel::{LabelSet, Rules};

/// The arguments of the block.
pub struct Arguments {
    targets: TargetList,
    rules: Rules,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            targets: body.required("targets"),
            rules: Rules::read_for_targets(body, "rule"),
        }
    }
}

/// The `discovery.relabel` component.
pub struct Relabel {
    exports: Exports,
    done: Mutex<Done>,
}

/// The result of the last update.
#[derive(Default)]
struct Done {
    /// The exported rules. They are exported again only when they change, so that their users are
    /// notified only then.
    rules: Arc<Rules>,
    /// The result of the rules for each target.
    outputs: Derived<Option<SharedTarget>>,
}

#[async_trait]
impl Component for Relabel {
    const NAME: &'static str = "discovery.relabel";
    const EXPORTS: &'static [ExportType] =
        &[("output", export::targets), ("rules", Rules::placeholder)];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let relabel = Relabel {
            exports: context.exports,
            done: Mutex::default(),
        };
        relabel
            .exports
            .set("rules", Capsule::new(Arc::new(Rules::default())).into());
        relabel.update(arguments)?;
        Ok(relabel)
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let Arguments { targets, rules } = arguments;
        let mut done = self.done.lock().unwrap_or_else(PoisonError::into_inner);
        if *done.rules != rules {
            *done = Done {
                rules: Arc::new(rules),
                ..Done::default()
            };
            self.exports
                .set("rules", Capsule::new(done.rules.clone()).into());
        }
        let Done { rules, outputs } = &mut *done;
        long_work(|| {
            outputs.update(targets.objects(), |target| relabel(rules, target));
            let entries = outputs.entries().iter();
            let kept: TargetList = entries.filter_map(|(_, output)| output.as_ref()).collect();
            self.exports.set("output", kept.into());
        });
        Ok(())
    }

    fn relabeled(&self) -> Option<(Vec<SharedTarget>, Rules)> {
        let done = self.done.lock().unwrap_or_else(PoisonError::into_inner);
        let inputs = done
            .outputs
            .entries()
            .iter()
            .map(|(input, _)| input.clone());
        Some((inputs.collect(), (*done.rules).clone()))
    }
}

/// Applies the rules to a target. Returns `None` if they drop it, or leave no label.
fn relabel(rules: &Rules, input: &SharedTarget) -> Option<SharedTarget> {
    let is_kept = input.read(|pairs| {
        let mut labels = LabelSet::new(pairs.iter().copied());
        rules.apply(&mut labels) && !labels.into_pairs().is_empty()
    });
    is_kept.then(|| {
        SharedTarget::computed(Relabeled {
            input: input.clone(),
            rules: rules.clone(),
        })
    })
}

/// A target that the rules keep. They are applied again when its labels are read, which happens about twice in its life.
struct Relabeled {
    input: SharedTarget,
    rules: Rules,
}

impl Texts for Relabeled {
    fn compute(&self, take: &mut dyn FnMut(&Pairs<'_>)) {
        self.input.read(|pairs| {
            let mut labels = LabelSet::new(pairs.iter().copied());
            self.rules.apply(&mut labels);
            read_label_set(labels, take);
        });
    }
}
