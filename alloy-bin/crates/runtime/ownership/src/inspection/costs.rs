//! Asks other members for the costs of their keys.
//!
//! ```text
//! question: | 0 | id (u64) | all keys, or only these: key (u64) ...
//! answer:   | 1 | id (u64) | hash of the component (u64) | key (u64) | cost (f64) ...
//! ```
//! The answers are only shown to users; no decision depends on them.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use alloy_cluster::network::Incoming;
use alloy_cluster::ownership::MemberLoad;
use alloy_cluster::{Key, NodeName, StableKey};
use bytes::{Buf, BufMut};

use super::insight::{Explanation, Filter};
use crate::service::Ownership;

/// The longest wait for the answers.
const PATIENCE: Duration = Duration::from_secs(2);
/// The channel for questions about costs.
pub(crate) const COSTS: &str = "#costs";

/// The costs in samples per second, by the hash of the component's name and the key.
pub(crate) type Costs = HashMap<(u64, u64), f64>;

impl Ownership {
    /// Does the same as [`Ownership::explain`], and adds the costs of the keys, which their owners are asked for.
    pub async fn explain_with_costs(&self, filter: &Filter) -> Vec<Explanation> {
        let mut explained = self.explain(filter);
        let key_of =
            |explained: &Explanation| u64::from_str_radix(&explained.owned.key, 16).unwrap_or(0);
        let owners: BTreeSet<NodeName> = explained
            .iter()
            .filter_map(|one| Some(one.owned.owner.as_deref()?.into()))
            .collect();
        let costs = self
            .ask_for_costs(owners, explained.iter().map(key_of).collect())
            .await;
        let loads = self.member_loads();
        for one in &mut explained {
            let cost = costs.get(&(Key::of(&one.owned.component), key_of(one)));
            let load = loads
                .iter()
                .find(|load| Some(load.name.as_str()) == one.owned.owner.as_deref());
            if let (
                Some(cost),
                Some(MemberLoad {
                    name,
                    per_second,
                    relative,
                    ..
                }),
            ) = (cost, load)
            {
                one.because.push(format!(
                    "it costs {cost:.1} samples per second; {name} has {per_second:.0}, which is {relative:.2} times its even share"
                ));
            }
        }
        explained
    }

    /// Returns the costs of these keys on these members, or of all their keys if `keys` is empty. The costs on members that
    /// do not answer are missing.
    pub(crate) async fn ask_for_costs(
        &self,
        members: BTreeSet<NodeName>,
        keys: BTreeSet<u64>,
    ) -> Costs {
        let mut costs = self.own_costs(&keys);
        let view = self.member().view();
        let me = self.member().name();
        let others: Vec<&NodeName> = members
            .iter()
            .filter(|name| *name != me && view.is_admitted(name))
            .collect();
        let question = |id| {
            let mut question = vec![0];
            question.put_u64_le(id);
            keys.iter().for_each(|key| question.put_u64_le(*key));
            question.into()
        };
        let answers = self
            .member()
            .ask_members(&others, COSTS, PATIENCE, question)
            .await;
        for entry in answers
            .values()
            .flat_map(|answer| answer.as_chunks::<24>().0)
        {
            let mut entry = entry.as_slice();
            costs.insert((entry.get_u64_le(), entry.get_u64_le()), entry.get_f64_le());
        }
        costs
    }

    /// Handles a question or an answer of another member.
    pub(crate) fn deliver_costs(&self, message: &Incoming) {
        let mut bytes = message.payload.clone();
        let (Ok(kind), Ok(id)) = (bytes.try_get_u8(), bytes.try_get_u64_le()) else {
            return;
        };
        if kind == 0 {
            let keys = bytes.as_chunks().0.iter().copied();
            let keys = keys.map(u64::from_le_bytes).collect();
            let mut answer = vec![1];
            answer.put_u64_le(id);
            for ((component, key), cost) in self.own_costs(&keys) {
                [component, key, cost.to_bits()]
                    .into_iter()
                    .for_each(|number| answer.put_u64_le(number));
            }
            self.member().send(&message.from, COSTS, answer.into());
        } else if kind == 1 {
            self.member().handle_answer(id, &message.from, bytes);
        }
    }

    fn own_costs(&self, keys: &BTreeSet<u64>) -> Costs {
        let mut costs = Costs::new();
        for core in self.shards().clustered() {
            let component = Key::of(&*core.component);
            let inner = core.lock();
            let wanted = inner
                .handover
                .costs()
                .filter(|(key, _)| keys.is_empty() || keys.contains(key));
            costs.extend(wanted.map(|(key, cost)| ((component, key), cost)));
        }
        costs
    }
}
