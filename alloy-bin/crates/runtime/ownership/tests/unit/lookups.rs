//! Tests of lookups between members that pass their messages directly, in virtual time.

use alloy_cluster::handovers::Version;

use super::*;
use crate::intents::{Inherited, Intents, Lineage};

/// All keys are of one file.
const SOURCE: u64 = 77;

struct Node {
    lookups: Lookups,
    targets: BTreeMap<u64, Target>,
    saved: SavedStates,
    running: BTreeSet<u64>,
    is_silent: bool,
}

struct World {
    now: Instant,
    nodes: Vec<Node>,
}

fn labels(text: &str) -> Labels {
    Labels::new(text.split(',').filter_map(|pair| pair.split_once('=')))
}

fn name(node: usize) -> NodeName {
    node.to_string().into()
}

/// Returns the state of a key that continues `from` at that time, and has delivered all lines up to `position`.
fn read(key: u64, text: &str, from: Option<&Bytes>, time_ns: i64, position: &'static str) -> Bytes {
    let mut intents = Intents::default();
    intents.begin(
        Lineage::new(key, SOURCE, Some(labels(text))),
        from,
        0,
        time_ns,
    );
    intents.handle_accepted_position(key, position.into(), time_ns - 1, Some((0, time_ns)));
    intents.handle_accepted_position(key, position.into(), time_ns, None);
    intents.end(key).unwrap()
}

impl World {
    /// Creates members with these keys and labels.
    fn new(seed: u64, members: &[&[(u64, &str)]]) -> Self {
        let target = |(key, text): &(u64, &str)| {
            (
                *key,
                Target {
                    source: SOURCE,
                    labels: Some(labels(text)),
                },
            )
        };
        let node = |(index, targets): (u64, &&[(u64, &str)])| Node {
            lookups: Lookups::new((seed * 10 + index) << 32),
            targets: targets.iter().map(target).collect(),
            saved: SavedStates::default(),
            running: BTreeSet::new(),
            is_silent: false,
        };
        World {
            now: Instant::now(),
            nodes: (0..).zip(members).map(node).collect(),
        }
    }

    fn save(&mut self, node: usize, key: u64, term: u64, state: &Bytes) {
        let record = Record {
            key,
            version: Version { term, sequence: 1 },
            state: state.clone(),
        };
        self.nodes[node].saved.put(self.now, record);
    }

    fn start(&mut self, node: usize, key: u64, state: Option<&Bytes>) {
        self.nodes[node].running.insert(key);
        self.nodes[node]
            .lookups
            .handle_start(self.now, key, SOURCE, state.cloned(), Origin::Fresh);
    }

    fn with<T>(&mut self, node: usize, work: impl FnOnce(&mut Lookups, &Member<'_>) -> T) -> T {
        let Node {
            lookups,
            targets,
            saved,
            running,
            ..
        } = &mut self.nodes[node];
        work(
            lookups,
            &Member {
                targets,
                saved,
                is_running: &|key| running.contains(&key),
            },
        )
    }

    /// Runs for that time. Returns the keys that have started, each with its position.
    fn run(&mut self, millis: u64) -> Vec<(u64, String)> {
        let (mut started, count) = (Vec::new(), self.nodes.len());
        for _ in 0..millis / 10 {
            self.now += Duration::from_millis(10);
            let (now, mut messages) = (self.now, Vec::new());
            for node in 0..count {
                let others: Vec<NodeName> = (0..count)
                    .filter(|other| *other != node)
                    .map(name)
                    .collect();
                self.with(node, |lookups, member| {
                    lookups.advance(now, member, &others)
                });
                let lookups = &mut self.nodes[node].lookups;
                messages.extend(
                    std::iter::from_fn(|| lookups.poll_message()).map(|message| (node, message)),
                );
                while let Some(Turn::Start { key, state, .. }) = lookups.poll_turn() {
                    let position = state
                        .and_then(|state| Inherited::decode(&state).custody)
                        .unwrap_or_default();
                    started.push((key, String::from_utf8(position.to_vec()).unwrap()));
                }
            }
            for (from, (to, message)) in messages {
                let to: usize = to.as_str().parse().unwrap();
                if !self.nodes[to].is_silent {
                    self.with(to, |lookups, member| {
                        lookups.handle_message(member, &name(from), &message)
                    });
                }
            }
        }
        started.sort();
        started
    }
}

#[track_caller]
fn check(started: Vec<(u64, String)>, expected: &[(u64, &str)]) {
    let started: Vec<(u64, &str)> = started
        .iter()
        .map(|(key, position)| (*key, position.as_str()))
        .collect();
    assert_eq!(started, expected);
}

#[test]
fn new_labels_wait_for_the_reader_of_the_old_ones_and_continue_where_it_stopped() {
    let mut world = World::new(0, &[&[(1, "job=a")], &[(2, "job=b")], &[(1, "job=a")]]);
    world.start(0, 1, None);
    check(world.run(100), &[(1, "")]);
    world.save(2, 1, 1, &read(1, "job=a", None, 10, "early"));
    world.start(1, 2, None);
    check(world.run(20_000), &[]);
    world.save(0, 1, 2, &read(1, "job=a", None, 20, "last"));
    world.nodes[0].running.clear();
    check(world.run(3000), &[(2, "last")]);
    // A member that still has the old labels gets the old key from the handover.
    world.start(2, 1, None);
    check(world.run(20_000), &[]);
    assert!(
        world.nodes[2].lookups.handle_stop(1),
        "the component has never seen it"
    );
    assert_eq!(world.nodes[2].lookups.poll_deadline(), None);
}

#[test]
fn of_members_that_start_one_file_under_different_labels_at_once_only_one_reads_it() {
    for seed in 0..20 {
        let mut world = World::new(seed, &[&[(1, "job=a")], &[(2, "job=b")], &[(3, "job=c")]]);
        (0..3).for_each(|node| world.start(node, node as u64 + 1, None));
        assert_eq!(world.run(10_000).len(), 1, "seed {seed}");
    }
}

#[test]
fn two_label_sets_of_a_file_are_read_side_by_side_and_each_keeps_its_position() {
    let new: &[(u64, &str)] = &[(3, "env=2,job=a"), (4, "env=2,job=b")];
    let mut world = World::new(0, &[new, new]);
    world.save(0, 1, 1, &read(1, "env=1,job=a", None, 10, "of a"));
    world.save(1, 2, 1, &read(2, "env=1,job=b", None, 20, "of b"));
    world.start(1, 3, None);
    world.start(0, 4, None);
    check(world.run(10_000), &[(3, "of a"), (4, "of b")]);

    // A label set is added on one member after the other.
    let mut world = World::new(0, &[&[(1, "job=a")], &[(1, "job=a"), (2, "job=b")]]);
    world.save(1, 1, 1, &read(1, "job=a", None, 10, "of a"));
    world.start(1, 2, None);
    check(world.run(100), &[(2, "")]);
    world.start(0, 1, None);
    check(world.run(100), &[(1, "of a")]);
}

#[test]
fn labels_that_come_back_continue_where_the_labels_in_between_stopped() {
    let mut world = World::new(0, &[&[(1, "job=a")], &[(1, "job=a")]]);
    let first = read(1, "job=a", None, 10, "first");
    let second = read(2, "job=b", Some(&first), 20, "second");
    world.save(0, 2, 1, &second);
    world.save(1, 3, 1, &read(3, "job=c", Some(&second), 30, "third"));
    // This was a second label set of the file, with a position of its own.
    world.save(1, 4, 1, &read(4, "job=d", None, 40, "other"));
    world.start(0, 1, Some(&first));
    check(world.run(100), &[(1, "third")]);
}

#[test]
fn labels_that_come_back_after_many_others_continue_where_the_last_ones_stopped() {
    let mut world = World::new(0, &[&[(1, "job=a")]]);
    let first = read(1, "job=a", None, 10, "first");
    let mut state = first.clone();
    for key in 2..=20 {
        let position = if key == 20 { "last" } else { "earlier" };
        state = read(key, "job=b", Some(&state), 10 * key as i64, position);
        world.save(0, key, 1, &state);
    }
    world.start(0, 1, Some(&first));
    check(world.run(100), &[(1, "last")]);
}

#[test]
fn the_state_under_which_more_was_delivered_wins_against_a_higher_version() {
    let mut world = World::new(0, &[&[(1, "job=a")], &[(1, "job=a")]]);
    let stale = read(1, "job=a", None, 10, "stale");
    world.save(1, 1, 2, &read(1, "job=a", Some(&stale), 20, "further"));
    // A member that was cut off has taken over the key with its old copy.
    world.save(1, 1, 3, &stale);
    world.start(0, 1, Some(&stale));
    check(world.run(100), &[(1, "further")]);

    // A start without a state does not replace a saved state, however much it has delivered.
    world.save(1, 1, 4, &read(1, "job=a", None, 30, "from the end"));
    world.start(0, 1, Some(&stale));
    check(world.run(100), &[(1, "stale")]);
}

#[test]
fn a_late_acknowledgement_does_not_hide_the_batches_of_the_next_owner() {
    let mut world = World::new(0, &[&[(1, "job=a")]]);
    let (mut stalled, mut next) = (Intents::default(), Intents::default());
    stalled.begin(Lineage::new(1, SOURCE, None), None, 0, 1);
    stalled.handle_accepted_position(1, "in flight".into(), 9, Some((0, 10)));
    next.begin(
        Lineage::new(1, SOURCE, None),
        stalled.state(1).as_ref(),
        0,
        2,
    );
    // The first owner continues after a stall, and learns that its batch was delivered.
    stalled.handle_accepted_position(1, "delivered".into(), 10, None);
    world.save(0, 1, 1, &stalled.end(1).unwrap());
    let handed = next.end(1).unwrap();
    world.start(0, 1, Some(&handed));
    check(world.run(100), &[(1, "in flight")]);
}

#[test]
fn an_earlier_copy_of_a_state_does_not_hide_the_batches_that_were_announced_since() {
    let mut world = World::new(0, &[&[(1, "job=a")]]);
    let mut intents = Intents::default();
    intents.begin(Lineage::new(1, SOURCE, None), None, 0, 1);
    intents.handle_accepted_position(1, "earlier".into(), 5, None);
    let earlier = intents.state(1).unwrap();
    intents.handle_accepted_position(1, "announced".into(), 5, Some((0, 10)));
    world.save(0, 1, 1, &intents.state(1).unwrap());
    world.save(0, 1, 1, &earlier);
    world.start(0, 1, Some(&earlier));
    check(world.run(100), &[(1, "announced")]);
}

#[test]
fn a_question_is_repeated_and_a_silent_member_delays_a_start_for_a_limited_time() {
    let mut world = World::new(0, &[&[(1, "job=a"), (2, "job=b")], &[]]);
    world.save(1, 1, 1, &read(1, "job=a", None, 10, "saved"));
    world.nodes[1].is_silent = true;
    world.start(0, 1, None);
    check(world.run(4000), &[]);
    world.nodes[1].is_silent = false;
    check(world.run(500), &[(1, "saved")]);
    world.nodes[1].is_silent = true;
    world.start(0, 2, None);
    check(world.run(5100), &[(2, "")]);
}

#[test]
fn states_are_kept_for_a_day_after_their_keys_were_targets() {
    let mut world = World::new(0, &[&[]]);
    (1..3).for_each(|key| world.save(0, key, 1, &read(key, "job=a", None, 10, "saved")));
    let saved = &mut world.nodes[0].saved;
    for (hours, left) in [(23, &[1, 2][..]), (25, &[2]), (46, &[2]), (48, &[])] {
        saved.expire(world.now + Duration::from_secs(hours * 3600), |key| {
            key == 2 && hours == 23
        });
        assert_eq!(
            saved
                .of_source(SOURCE)
                .map(|record| record.key)
                .collect::<Vec<_>>(),
            left,
            "{hours} h"
        );
    }
    assert_eq!(saved.bytes(), 0);
}

#[test]
fn a_message_that_is_cut_is_refused_or_has_fewer_entries() {
    let record = Record {
        key: 2,
        version: Version {
            term: 3,
            sequence: 4,
        },
        state: "state".into(),
    };
    let findings = vec![
        (1, Finding::AskAgain),
        (1, Finding::IsRead(5)),
        (6, Finding::State(record)),
    ];
    let questions = [
        None,
        Some(Progress {
            delivered_ns: -7,
            announced_ns: 8,
        }),
    ]
    .map(|progress| Question {
        key: 1,
        source: 2,
        progress,
    })
    .to_vec();
    for message in [
        Message::Answer { round: 9, findings },
        Message::Questions {
            round: 9,
            questions,
            components: vec![5, 6],
        },
    ] {
        let bytes = message.encode();
        assert_eq!(Message::decode(&bytes), Some(message));
        for end in 0..bytes.len() {
            assert!(
                Message::decode(&bytes[..end]).is_none_or(|cut| cut.encode() == bytes[..end]),
                "{end}"
            );
        }
    }
}

#[test]
fn a_state_that_is_further_outlasts_several_states_of_a_later_term() {
    let mut world = World::new(0, &[&[(1, "job=a")]]);
    let common = read(1, "job=a", None, 10, "common");
    let behind = read(1, "job=a", Some(&common), 20, "behind");
    world.save(0, 1, 1, &read(1, "job=a", Some(&common), 30, "further"));
    for sequence in 1..=2 {
        let record = Record {
            key: 1,
            version: Version { term: 2, sequence },
            state: behind.clone(),
        };
        world.nodes[0].saved.put(world.now, record);
    }
    world.start(0, 1, Some(&behind));
    check(world.run(100), &[(1, "further")]);
}

/// Returns the position at which key 1 starts with its `own` state, or `None` if it waits. The members that lack its
/// component report the `former` states, each with true if they read the file.
fn start_after(own: Option<&Bytes>, former: &[(bool, &Bytes)]) -> Option<Option<Bytes>> {
    let mut world = World::new(0, &[&[(1, "job=a")]]);
    world.nodes[0].lookups.is_behind = Some(|one, other| one < other);
    world.start(0, 1, own);
    let finding = |(is_read, state): &(bool, &Bytes)| Finding::Former {
        is_read: *is_read,
        record: Record {
            key: 1,
            version: Version::default(),
            state: Bytes::clone(state),
        },
    };
    let findings = former.iter().map(finding).collect();
    let (state, _) = world.with(0, |lookups, member| lookups.conclude(1, findings, member))?;
    Some(state.and_then(|state| Inherited::decode(&state).custody))
}

#[test]
fn file_continues_where_its_component_has_stopped_under_another_name() {
    let at = |position: &'static str| Some(Some(Bytes::from(position)));
    let first = read(1, "job=a", None, 10, "1");
    let later = read(1, "job=a", Some(&first), 20, "2");
    let beside = read(1, "job=a", None, 5, "3");
    assert_eq!(start_after(None, &[]), Some(None));
    assert_eq!(
        start_after(None, &[(false, &later), (false, &first)]),
        at("2")
    );
    assert_eq!(start_after(Some(&first), &[(false, &later)]), at("2"));
    assert_eq!(start_after(Some(&later), &[(false, &first)]), at("2"));
    assert_eq!(start_after(None, &[(true, &first)]), None);
    assert_eq!(start_after(Some(&first), &[(true, &later)]), None);
    // A component that reads the file beside this one neither delays it nor makes it skip lines.
    assert_eq!(start_after(Some(&first), &[(true, &beside)]), at("1"));
    // Of two components, the one that is behind counts.
    assert_eq!(
        start_after(None, &[(false, &beside), (false, &later)]),
        at("2")
    );
}
