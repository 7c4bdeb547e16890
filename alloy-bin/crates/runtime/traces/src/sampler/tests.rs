//! Traces that arrive in parts, limits, late spans, and traces that move to another member.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::moving::read_moved;
use crate::policy::Rule;
use crate::policy::tests::spans;

mod returns;

const WAIT: Duration = Duration::from_secs(10);

fn limits() -> Limits {
    Limits {
        wait: WAIT,
        wait_after_root: None,
        traces_max: 100,
        bytes_max: 1 << 20,
        trace_bytes_max: None,
        takes_first: false,
        sampled_max: 100,
        not_sampled_max: 100,
    }
}

fn policy(name: &str, rule: Rule, drops: bool) -> Policy {
    Policy {
        name: name.to_owned(),
        rule,
        drops,
    }
}

/// Samples traces with an error.
fn failed() -> Vec<Policy> {
    vec![policy("failed", Rule::StatusCode(vec![2]), false)]
}

/// Returns a span of a trace.
fn span(trace: u8, fields: &str) -> OtlpBatch {
    let spans = spans(&[&format!(r#""parentSpanId":"0101010101010101",{fields}"#)]);
    let mut body = spans.body.to_vec();
    let id = 1_u128.to_be_bytes();
    let at = body
        .windows(16)
        .position(|window| window == id)
        .expect("the ID is there");
    body[at + 15] = trace;
    OtlpBatch::new(Signal::Traces, body.into(), 1)
}

const FINE: &str = r#""name":"fine""#;
const FAILED: &str = r#""name":"failed","status":{"code":2}"#;

struct World {
    sampler: TailSampler,
    start: Instant,
}

impl World {
    fn new(limits: Limits, policies: Vec<Policy>) -> Self {
        World {
            sampler: TailSampler::new(limits, policies),
            start: Instant::now(),
        }
    }

    fn add(&mut self, second: u64, spans: &OtlpBatch) {
        let now = self.start + Duration::from_secs(second);
        assert!(
            self.sampler
                .make_room(now, spans.body.len(), &mut |_, _, _| ())
        );
        self.sampler.add(now, spans, &Record::default());
    }

    /// Returns the number of spans that are passed on at this time.
    fn passed(&mut self, second: u64) -> u32 {
        let now = self.start + Duration::from_secs(second);
        while self.sampler.decide(now, 1, &mut |_, _, _| ()) {}
        let mut spans = 0;
        while let Some((next, _)) = self.sampler.take_sampled() {
            spans += next.items;
            assert_eq!(
                alloy_otlp_core::check_otlp(Signal::Traces, next.body.clone())
                    .unwrap()
                    .items,
                next.items
            );
            self.sampler.sent(next.body.len());
        }
        spans
    }
}

#[test]
fn a_trace_is_decided_when_its_time_has_come() {
    let mut world = World::new(limits(), failed());
    world.add(0, &span(1, FINE));
    world.add(1, &span(2, FINE));
    world.add(5, &span(1, FAILED));
    assert_eq!(
        [world.passed(9), world.passed(10), world.passed(11)],
        [0, 2, 0]
    );
    assert_eq!(world.sampler.load(), (0, 0), "nothing stays in memory");
    // Spans that come later follow the decision.
    world.add(12, &span(1, FINE));
    world.add(12, &span(2, FAILED));
    assert_eq!(world.passed(12), 1);
    let metrics = world.sampler.figures();
    assert_eq!(
        (metrics.decisions, metrics.late_spans, metrics.traces),
        ([1, 1, 0], [1, 1], 2)
    );
}

#[test]
fn a_root_can_shorten_the_time() {
    let mut world = World::new(
        Limits {
            wait_after_root: Some(Duration::from_secs(2)),
            ..limits()
        },
        failed(),
    );
    world.add(0, &span(1, FAILED));
    world.add(3, &span(2, FAILED));
    // A span of trace 1 without a parent.
    let root = spans(&[FINE]);
    world.add(4, &root);
    assert_eq!(
        [
            world.passed(5),
            world.passed(6),
            world.passed(12),
            world.passed(13)
        ],
        [0, 2, 0, 1]
    );
}

#[test]
fn a_drop_policy_wins_and_the_first_match_can_be_enough() {
    let all = || {
        vec![
            policy("all", Rule::Always, false),
            policy("few", Rule::Spans(crate::Limit::new(1, Some(1))), false),
            policy("never", Rule::StatusCode(vec![2]), true),
        ]
    };
    let mut world = World::new(limits(), all());
    world.add(0, &span(1, FAILED));
    world.add(0, &span(2, FINE));
    assert_eq!(world.passed(10), 1);
    assert_eq!(world.sampler.figures().decisions, [1, 0, 1]);
    let asked = |world: &World| {
        let metrics = world.sampler.policy_figures();
        metrics
            .map(|(name, metrics)| (name.to_owned(), metrics.decisions.iter().sum()))
            .collect::<Vec<(String, u64)>>()
    };
    let names = |counts: [u64; 3]| {
        ["never", "all", "few"]
            .iter()
            .map(|name| (*name).to_owned())
            .zip(counts)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        asked(&world),
        names([2, 1, 1]),
        "a policy that counts sees every trace"
    );
    let mut world = World::new(
        Limits {
            takes_first: true,
            ..limits()
        },
        all(),
    );
    world.add(0, &span(2, FINE));
    assert_eq!(world.passed(10), 1);
    assert_eq!(asked(&world), names([1, 1, 0]));
}

#[test]
fn at_a_limit_the_oldest_traces_are_decided_early() {
    let mut world = World::new(
        Limits {
            traces_max: 2,
            ..limits()
        },
        failed(),
    );
    world.add(0, &span(1, FAILED));
    world.add(1, &span(2, FINE));
    world.add(2, &span(3, FINE));
    assert_eq!((world.passed(2), world.sampler.load().0), (1, 2));
    assert_eq!(world.sampler.figures().early, [1, 0]);

    let bytes = span(1, FAILED).body.len() + TRACE_BYTES;
    let mut world = World::new(
        Limits {
            bytes_max: 3 * bytes,
            ..limits()
        },
        failed(),
    );
    (1..=3).for_each(|trace| world.add(0, &span(trace, FAILED)));
    // The first trace is decided, but its spans are still there, because nobody has taken them.
    let now = world.start;
    assert!(!world.sampler.make_room(now, 3 * bytes, &mut |_, _, _| ()));
    assert!(world.passed(0) > 0);
    assert!(world.sampler.make_room(now, bytes, &mut |_, _, _| ()));
    assert!(world.sampler.figures().early[1] > 0);
}

#[test]
fn a_trace_that_is_too_large_is_left_out() {
    let bytes = span(1, FAILED).body.len();
    let mut world = World::new(
        Limits {
            trace_bytes_max: Some(2 * bytes),
            ..limits()
        },
        failed(),
    );
    (0..4).for_each(|second| world.add(second, &span(1, FAILED)));
    assert_eq!((world.passed(20), world.sampler.load()), (0, (0, 0)));
    let metrics = world.sampler.figures();
    assert_eq!(
        (
            metrics.too_large,
            metrics.left_out_spans,
            metrics.late_spans[1]
        ),
        (1, 3, 1)
    );
}

#[test]
fn traces_and_decisions_move_to_their_owner() {
    let mut one = World::new(limits(), failed());
    let mut other = World::new(limits(), failed());
    other.start = one.start;
    for trace in 1..=4 {
        one.add(0, &span(trace, if trace % 2 == 0 { FAILED } else { FINE }));
    }
    assert_eq!(one.passed(10), 2);
    (5..=8).for_each(|trace| one.add(12, &span(trace, FINE)));
    // The new owner has spans before it gets those of the old one, and before it knows of the decisions.
    [(1, FINE), (2, FAILED), (6, FAILED)]
        .iter()
        .for_each(|(trace, kind)| other.add(15, &span(*trace, kind)));
    let now = one.start + Duration::from_secs(15);
    let moving = one
        .sampler
        .take_moving(now, |id| (id.0[15] != 5).then_some(0));
    assert_eq!(one.sampler.load().0, 1, "one trace stays");
    for moving in moving {
        assert_eq!(moving.member, 0);
        other.sampler.adopt(
            now,
            read_moved(&moving.content.into()).unwrap(),
            &Record::default(),
        );
    }
    assert_eq!(
        other.passed(15),
        1,
        "the spans of trace 2 follow its decision"
    );
    assert_eq!(other.passed(21), 0);
    assert_eq!(
        other.passed(22),
        2,
        "trace 6 is whole, and has not begun anew"
    );
    assert_eq!((one.passed(30), other.passed(30)), (0, 0));
    other.add(31, &span(4, FINE));
    assert_eq!(other.passed(31), 1, "it is known that trace 4 was sampled");
    let moved = |world: &World| world.sampler.figures().moved;
    assert_eq!((moved(&one), moved(&other)), ([3, 0], [0, 3]));
}

#[test]
fn a_broken_message_of_another_member_is_an_error() {
    let mut one = World::new(limits(), failed());
    one.add(0, &span(1, FAILED));
    let moving = one.sampler.take_moving(one.start, |_| Some(0));
    let whole = &moving[0].content;
    for length in 1..whole.len() {
        let cut = Bytes::copy_from_slice(&whole[..length]);
        assert!(read_moved(&cut).is_err(), "{length}");
    }
    let mut unknown = whole.clone();
    unknown[0] = 9;
    assert!(read_moved(&unknown.into()).is_err());
}

#[test]
fn at_the_end_everything_is_decided_or_dropped() {
    for (drops, expected) in [(false, 1), (true, 0)] {
        let mut world = World::new(limits(), failed());
        world.add(0, &span(1, FAILED));
        world.add(0, &span(2, FINE));
        world.sampler.finish(world.start, drops, &mut |_, _, _| ());
        assert_eq!((world.passed(0), world.sampler.load()), (expected, (0, 0)));
        assert_eq!(
            world.sampler.figures().left_out_spans,
            u64::from(2 - expected)
        );
    }
}

/// A log in memory: the records in their order, and the marks.
#[derive(Default)]
struct Log(Vec<Result<OtlpBatch, Vec<u8>>>);

impl Log {
    fn add(&mut self, world: &mut World, second: u64, spans: &OtlpBatch) {
        self.0.push(Ok(spans.clone()));
        let now = world.start + Duration::from_secs(second);
        world.sampler.add(
            now,
            spans,
            &Record {
                end: self.0.len() as u64,
                ..Record::default()
            },
        );
    }

    fn mark(&mut self, marks: Vec<u8>) {
        self.0.push(Err(marks));
    }

    /// Returns what a new agent makes of the log. All spans have arrived at the start.
    fn replay(&self) -> World {
        let mut world = World::new(limits(), failed());
        for (index, record) in self.0.iter().enumerate() {
            match record {
                Ok(spans) => {
                    let record = Record {
                        end: index as u64 + 1,
                        ..Record::default()
                    };
                    world
                        .sampler
                        .replay(world.start, world.start, spans, &record);
                }
                Err(marks) => world.sampler.replay_marks(marks),
            }
        }
        world.sampler.replayed(world.start, Duration::from_secs(2));
        world
    }
}

#[test]
fn a_killed_agent_finds_what_is_not_done_and_nothing_else() {
    let mut log = Log::default();
    let mut world = World::new(limits(), failed());
    // Trace 1 is sampled and passed on, trace 2 is not sampled, trace 3 is under decision.
    let two = [span(1, FAILED).body, span(2, FINE).body].concat();
    log.add(
        &mut world,
        0,
        &OtlpBatch::new(Signal::Traces, two.into(), 2),
    );
    log.add(&mut world, 5, &span(3, FAILED));
    let now = world.start + WAIT;
    while world.sampler.decide(now, 1, &mut |_, _, _| ()) {}
    let (next, kept) = world.sampler.take_sampled().unwrap();
    assert_eq!(next.items, 1);
    // Killed before the mark is written, the agent sends the spans again. It never loses them.
    let mut again = log.replay();
    assert_eq!((again.sampler.load().0, again.passed(10)), (3, 2));

    // A span that comes while the message is on its way is not in the message.
    log.add(&mut world, 11, &span(1, FINE));
    log.mark(kept.marks);
    log.mark(world.sampler.take_marks());
    let mut again = log.replay();
    assert_eq!(again.sampler.load().0, 1, "trace 3 is under decision");
    assert_eq!(
        [again.passed(0), again.passed(9), again.passed(10)],
        [1, 0, 1],
        "the late span, and then trace 3"
    );
    again.add(11, &span(2, FAILED));
    assert_eq!(
        again.passed(30),
        0,
        "it is known that trace 2 was not sampled"
    );

    let (late, kept) = world.sampler.take_sampled().unwrap();
    assert_eq!(late.items, 1);
    log.mark(kept.marks);
    assert_eq!(log.replay().passed(0), 0);
}

#[test]
fn old_traces_from_the_log_are_not_decided_at_once() {
    let mut world = World::new(limits(), failed());
    let now = world.start + Duration::from_secs(60);
    world
        .sampler
        .replay(now, world.start, &span(1, FAILED), &Record::default());
    assert_eq!(world.sampler.replayed(now, Duration::from_secs(5)), 1);
    assert_eq!([world.passed(64), world.passed(65)], [0, 1]);
}

#[test]
fn spans_that_moved_or_that_the_log_refused_are_not_kept() {
    let mut log = Log::default();
    let mut world = World::new(limits(), failed());
    log.add(&mut world, 0, &span(1, FAILED));
    log.add(&mut world, 0, &span(2, FAILED));
    let mut moving = world
        .sampler
        .take_moving(world.start, |id| (id.0[15] == 1).then_some(0));
    let moved = moving.remove(0);
    log.mark(moved.kept.marks.clone());
    assert_eq!(log.replay().sampler.load().0, 1);
    // The other member has refused the trace.
    world.sampler.put_back(world.start, moved);
    assert_eq!(world.sampler.load().0, 2);
    assert_eq!((world.sampler.load().0, world.passed(10)), (2, 2));
    assert_eq!(world.sampler.load(), (0, 0));
}

#[test]
fn a_trace_is_not_decided_while_some_of_its_spans_are_in_transit() {
    for is_taken in [false, true] {
        let mut log = Log::default();
        let mut world = World::new(limits(), failed());
        log.add(&mut world, 0, &span(1, FAILED));
        let moving = world
            .sampler
            .take_moving(world.start, |_| Some(0))
            .remove(0);
        log.add(&mut world, 1, &span(1, FINE));
        assert_eq!(world.passed(20), 0);
        log.mark(world.sampler.take_marks());
        assert_eq!(
            log.replay().passed(60),
            2,
            "a killed agent finds both spans"
        );
        if is_taken {
            drop(moving);
        } else {
            world.sampler.put_back(world.start, moving);
        }
        assert_eq!(world.passed(21), if is_taken { 0 } else { 2 });
        assert_eq!(world.sampler.load(), (0, 0));
    }
}

#[test]
fn the_log_needs_a_record_until_all_of_its_traces_are_done() {
    let mut world = World::new(limits(), failed());
    let record = Record::default();
    world.sampler.add(world.start, &span(1, FAILED), &record);
    world.sampler.add(
        world.start + Duration::from_secs(5),
        &span(2, FINE),
        &record,
    );
    let holders = |record: &Record| Arc::strong_count(&record.hold) - 1;
    assert_eq!(holders(&record), 2);
    while world
        .sampler
        .decide(world.start + WAIT, 1, &mut |_, _, _| ())
    {}
    assert_eq!(holders(&record), 2, "nobody has taken trace 1");
    let taken = world.sampler.take_sampled();
    assert_eq!(holders(&record), 2);
    drop(taken);
    assert_eq!(holders(&record), 1);
    assert_eq!((world.passed(15), holders(&record)), (0, 0));
}
