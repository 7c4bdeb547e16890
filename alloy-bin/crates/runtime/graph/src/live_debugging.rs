//! Live debugging of a component: what it receives, and otherwise what it sends or finds.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alloy_component::{Item, SharedTarget, Watcher, has_receiver};
use alloy_config::{FromValue, Value, shown_label};
use alloy_relabel::Rules;

use super::live::Live;

/// The interval at which a watched list of targets is compared with the last one.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Shows a watcher the component's data. Returns false if it has none to show.
pub(super) fn watch(live: &Arc<Live>, watcher: Watcher) -> bool {
    let Err(watcher) = live.watch(watcher) else {
        return true;
    };
    let exports = live.context.exports.value();
    if has_receiver(&exports) {
        let live = Arc::downgrade(live);
        let rules = move || {
            Arc::<Rules>::from_value(&export(&live.upgrade()?.context.exports.value(), "rules")?)
                .ok()
        };
        return alloy_component::watch(&exports, watcher.with_rules(rules));
    }
    if export(&exports, "targets").is_none() && live.relabeled().is_none() {
        return false;
    }
    alloy_system::spawn(follow_targets(Arc::downgrade(live), watcher));
    true
}

fn export(exports: &Value, name: &str) -> Option<Value> {
    let Value::Object(fields) = exports else {
        return None;
    };
    fields.get(name).cloned()
}

/// Shows the targets, and shows them again after each change.
async fn follow_targets(live: Weak<Live>, watcher: Watcher) {
    let mut shown: Option<(Vec<SharedTarget>, Option<Rules>)> = None;
    while !watcher.is_gone() {
        let Some(now) = live.upgrade().map(|live| targets(&live)) else {
            return;
        };
        let is_same = shown.as_ref().is_some_and(|(targets, _)| *targets == now.0);
        if !is_same {
            for target in &now.0 {
                watcher.offer(|| item(target, now.1.as_ref()));
            }
            shown = Some(now);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Returns the targets that the component relabels, with its rules, or those that it exports.
fn targets(live: &Live) -> (Vec<SharedTarget>, Option<Rules>) {
    if let Some((targets, rules)) = live.relabeled() {
        return (targets, Some(rules));
    }
    let found = export(&live.context.exports.value(), "targets");
    let targets = found.and_then(|targets| Vec::<SharedTarget>::from_value(&targets).ok());
    (targets.unwrap_or_default(), None)
}

fn item(target: &SharedTarget, rules: Option<&Rules>) -> Item {
    let target = target.target();
    let pairs = || {
        target
            .0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    };
    let labels: Vec<String> = pairs()
        .map(|(name, value)| format!("{name}={:?}", shown_label(name, value)))
        .collect();
    let item = Item::new(
        "target",
        None,
        format!("{{{}}}", labels.join(", ")),
        String::new(),
    );
    match rules {
        Some(rules) => item.relabeled(rules, pairs()),
        None => item,
    }
}
