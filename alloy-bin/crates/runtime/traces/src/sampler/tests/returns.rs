//! Members that come back after a failure or a restart.

use super::*;

/// Returns a span with an ID of its own.
fn numbered(trace: u8, number: u64, fields: &str) -> OtlpBatch {
    span(trace, &format!(r#""spanId":"{number:016x}",{fields}"#))
}

/// Moves all traces and decisions.
fn hand_over(from: &mut World, to: &mut World, second: u64) {
    let now = to.start + Duration::from_secs(second);
    for moving in from.sampler.take_moving(now, |_| Some(0)) {
        to.sampler.adopt(
            now,
            read_moved(&moving.content.into()).unwrap(),
            &Record::default(),
        );
    }
}

/// Returns a member with the failed span of trace 1, and its substitute with another span, which came at second 3.
fn owner_and_substitute() -> (World, World) {
    let (mut owner, mut substitute) = (
        World::new(limits(), failed()),
        World::new(limits(), failed()),
    );
    substitute.start = owner.start;
    owner.add(0, &numbered(1, 1, FAILED));
    substitute.add(3, &numbered(1, 2, FINE));
    (owner, substitute)
}

#[test]
fn a_decision_that_was_made_without_some_spans_does_not_drop_them() {
    for owner_gets_the_trace in [true, false] {
        let (mut owner, mut substitute) = owner_and_substitute();
        assert_eq!((substitute.passed(20), substitute.sampler.load().0), (0, 0));
        if owner_gets_the_trace {
            hand_over(&mut substitute, &mut owner, 30);
        } else {
            hand_over(&mut owner, &mut substitute, 30);
        }
        assert_eq!(
            (owner.passed(30) + substitute.passed(30)),
            1,
            "{owner_gets_the_trace}"
        );
    }
}

#[test]
fn a_trace_of_a_failed_member_waits_a_minute_for_it_unless_it_is_sampled() {
    for (returns_at, expected) in [(Some(50), 2), (None, 0)] {
        let (mut owner, mut substitute) = owner_and_substitute();
        substitute.sampler.handle_failure(
            owner.start + Duration::from_secs(2),
            Box::new(|id| id.0[15] != 2),
        );
        // Trace 2 had another owner, trace 3 is sampled, and trace 4 has begun long after the failure.
        substitute.add(3, &span(2, FINE));
        substitute.add(3, &span(3, FAILED));
        substitute.add(13, &span(4, FINE));
        assert_eq!(
            (
                substitute.passed(13),
                substitute.passed(40),
                substitute.sampler.load().0
            ),
            (1, 0, 1)
        );
        if let Some(second) = returns_at {
            hand_over(&mut substitute, &mut owner, second);
            assert_eq!(owner.passed(second), expected);
        }
        assert_eq!(
            (substitute.passed(62), substitute.sampler.load()),
            (0, (0, 0))
        );
    }
}

#[test]
fn a_span_that_two_members_have_taken_is_passed_on_once() {
    let (mut owner, mut substitute) = owner_and_substitute();
    substitute.add(3, &numbered(1, 1, FAILED));
    hand_over(&mut substitute, &mut owner, 6);
    assert_eq!((owner.passed(10), owner.sampler.load()), (2, (0, 0)));
}

#[test]
fn a_new_span_does_not_end_a_postponement() {
    let (mut owner, _) = owner_and_substitute();
    owner
        .sampler
        .postpone(owner.start + Duration::from_secs(40));
    owner.add(20, &span(1, FINE));
    owner.add(20, &span(2, FAILED));
    assert_eq!(
        [29, 30, 39, 40].map(|second| owner.passed(second)),
        [0, 1, 0, 2]
    );
}

#[test]
fn traces_are_whole_over_a_restart_wherever_their_failed_span_is() {
    let (mut log, mut world) = (Log::default(), World::new(limits(), failed()));
    log.add(&mut world, 0, &span(1, FAILED));
    log.add(&mut world, 0, &span(2, FINE));
    world.sampler.decide_sampled(world.start, &mut |_, _, _| ());
    log.mark(world.sampler.sampled_marks());
    let (passed, kept) = world.sampler.take_sampled().unwrap();
    assert_eq!(passed.items, 1, "the agent may not come back");
    // The log has released the record of trace 1, and its mark.
    drop(kept);
    log.0.drain(..1);

    let mut again = log.replay();
    again.add(1, &span(1, FINE));
    assert_eq!(again.passed(1), 1);
    again.add(1, &span(2, FAILED));
    assert_eq!(again.passed(10), 2);
}
