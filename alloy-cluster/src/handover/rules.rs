//! The rules by which a node distributes keys: its sharder and its options. Claims are accompanied
//! by a hash of them, because members with different rules leave some keys to nobody and work on
//! others together.
//!
//! Members of version 1 (`membership/wire/versions.rs`) neither send nor receive this hash.

use twox_hash::XxHash3_64;

use super::types::{HandoverOptions, Trust};
use crate::membership::{Member, Node, Phase, View};
use crate::sharding::{Key, Rank, Sharder};

/// Number of keys and members for which the ranks of a sharder are compared. Two different sharders
/// agree on all of them with a probability of less than 10^-50.
const KEYS: Key = 64;
const MEMBERS: u8 = 8;

/// The hashes of a sharder and of the options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rules {
    pub(super) sharder: u64,
    pub(super) options: u64,
    /// The mode of a pipeline. It is 0 for other handovers.
    pub(super) mode: u8,
    /// True if the member tells a leader when it [can lead](super::consent). Workers of the previous release do not, so
    /// members may differ in this.
    pub(super) answers_leaders: bool,
}

impl Rules {
    pub(super) fn of(sharder: &dyn Sharder, options: &HandoverOptions) -> Self {
        Rules {
            sharder: hash_of_ranks(sharder),
            options: hash_of_options(options),
            mode: 0,
            answers_leaders: false,
        }
    }

    /// Returns true unless the rules are known to differ.
    pub(super) fn agree_with(self, other: Rules) -> bool {
        (self.sharder, self.options) == (other.sharder, other.options)
            && (self.mode == other.mode || self.mode == 0 || other.mode == 0)
    }
}

/// Returns a hash of what the sharder does. A sharder gives the same ranks on every machine (line 1
/// of its contract), so the hash is the same, too.
fn hash_of_ranks(sharder: &dyn Sharder) -> u64 {
    let member = |index: u8| {
        let address = ([192, 0, 2, index], 1).into();
        let node = Node {
            name: format!("member-{index}").into(),
            address,
            incarnation: 1,
        };
        let zone = format!("zone-{}", index % 3).as_str().into();
        let weight = 50 * (1 + u16::from(index % 4));
        Member {
            phase: Phase::Active,
            zone,
            weight,
            ..Member::new(node)
        }
    };
    let view = View::new(1, (0..MEMBERS).map(member).collect());
    let mut bytes = Vec::new();
    let mut rank = Rank::new();
    for key in 0..KEYS {
        sharder.rank(key, &view, usize::from(MEMBERS), &mut rank);
        for index in &rank {
            bytes.extend_from_slice(&(*index as u64).to_le_bytes());
        }
    }
    XxHash3_64::oneshot(&bytes)
}

/// Returns a hash of the options that differ from their defaults. Thus a later version can have
/// further options.
fn hash_of_options(options: &HandoverOptions) -> u64 {
    let values = |options: &HandoverOptions| {
        let HandoverOptions {
            claim_timeout,
            claim_patience,
            resend_interval,
            replicate_interval,
            trust,
            unclaimed_after,
            forget_after,
            unknown_keys_max,
        } = options;
        let trust = match trust {
            Trust::Copy => 0,
            Trust::Members => 1,
        };
        let times = [
            claim_timeout,
            claim_patience,
            resend_interval,
            replicate_interval,
            unclaimed_after,
            forget_after,
        ];
        times
            .into_iter()
            .map(|time| time.as_nanos())
            .chain([trust, *unknown_keys_max as u128])
            .collect::<Vec<_>>()
    };
    let mut bytes = Vec::new();
    let defaults = values(&HandoverOptions::default());
    for (index, (value, default)) in values(options).into_iter().zip(defaults).enumerate() {
        if value != default {
            bytes.extend_from_slice(&(index as u64).to_le_bytes());
            bytes.extend_from_slice(&value.to_le_bytes());
        }
    }
    XxHash3_64::oneshot(&bytes)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sharding::{Rendezvous, Ring};

    /// The hashes of the released sharder and of the default options never change.
    #[test]
    fn only_different_rules_have_different_hashes() {
        let defaults = HandoverOptions::default();
        let rules = Rules::of(&Rendezvous, &defaults);
        let released = Rules {
            sharder: 10_797_011_991_075_648_073,
            options: 3_244_421_341_483_603_138,
            mode: 0,
            answers_leaders: false,
        };
        assert_eq!(rules, released);
        let in_mode = |mode| Rules { mode, ..rules };
        assert!(in_mode(1).agree_with(released) && released.agree_with(in_mode(1)));
        assert!(in_mode(1).agree_with(in_mode(1)) && !in_mode(1).agree_with(in_mode(2)));
        let ring = Rules::of(&Ring::new(), &defaults);
        assert_eq!(
            (ring.options, ring.sharder == rules.sharder),
            (rules.options, false)
        );
        for other in [
            HandoverOptions {
                trust: Trust::Members,
                ..HandoverOptions::default()
            },
            HandoverOptions {
                claim_timeout: Duration::from_secs(6),
                ..HandoverOptions::default()
            },
        ] {
            let other = Rules::of(&Rendezvous, &other);
            assert_eq!(
                (other.sharder, other.options == rules.options),
                (rules.sharder, false)
            );
        }
    }
}
