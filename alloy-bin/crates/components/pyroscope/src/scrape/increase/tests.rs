//! Profiles of a program, one after the other, and what is added in between.

use alloy_formats::{delimited, put_bytes, put_varint};

use super::*;

fn memory() -> Reservation {
    alloy_system::memory::Budget::shared().reservation()
}

const COUNTED: &[&str] = &["alloc_objects", "alloc_space"];
const TYPES: [&str; 3] = ["alloc_objects", "alloc_space", "inuse_space"];

/// Samples: the functions of the stack, and the values.
type Samples<'s> = &'s [(&'s [&'s str], [i64; 3])];

/// Encodes a profile. The numbers of locations and functions begin at `first`, because they differ
/// from profile to profile.
fn profile(samples: Samples, first: u64, time_ns: u64) -> Bytes {
    let mut texts = vec![""];
    let mut place = |text| {
        texts
            .iter()
            .position(|known| *known == text)
            .unwrap_or_else(|| {
                texts.push(text);
                texts.len() - 1
            }) as u64
    };
    let mut out = Vec::new();
    for name in TYPES {
        put_bytes(
            &mut out,
            delimited(1),
            &numbers(&[(1, place(name)), (2, place("unit"))]),
        );
    }
    let mut names: Vec<&str> = samples
        .iter()
        .flat_map(|(stack, _)| *stack)
        .copied()
        .collect();
    names.sort_unstable();
    names.dedup();
    let number = |name: &str| {
        first
            + names
                .iter()
                .position(|known| *known == name)
                .expect("known") as u64
    };
    for (stack, values) in samples {
        let packed = |values: &mut dyn Iterator<Item = u64>| {
            let mut packed = Vec::new();
            values.for_each(|value| put_varint(&mut packed, value));
            packed
        };
        let mut sample = Vec::new();
        put_bytes(
            &mut sample,
            delimited(1),
            &packed(&mut stack.iter().map(|name| number(name))),
        );
        put_bytes(
            &mut sample,
            delimited(2),
            &packed(&mut values.iter().map(|value| *value as u64)),
        );
        put_bytes(
            &mut sample,
            delimited(3),
            &numbers(&[(1, place("bytes")), (3, 16)]),
        );
        put_bytes(&mut out, delimited(2), &sample);
    }
    for name in &names {
        let mut location = numbers(&[(1, number(name)), (3, 4096)]);
        put_bytes(
            &mut location,
            delimited(4),
            &numbers(&[(1, number(name)), (2, 7)]),
        );
        put_bytes(&mut out, delimited(4), &location);
        put_bytes(
            &mut out,
            delimited(5),
            &numbers(&[(1, number(name)), (2, place(name))]),
        );
    }
    texts
        .iter()
        .for_each(|text| put_bytes(&mut out, delimited(6), text.as_bytes()));
    out.extend(numbers(&[(9, time_ns)]));
    out.into()
}

fn numbers(fields: &[(u8, u64)]) -> Vec<u8> {
    let mut out = Vec::new();
    for (field, value) in fields {
        out.push(field << 3);
        put_varint(&mut out, *value);
    }
    out
}

/// The functions of a stack, and its values.
type Read = (Vec<String>, Vec<i64>);

/// Reads a profile back: the stacks, the duration, and the number of functions.
fn read(profile: &Bytes) -> (Vec<Read>, u64, usize) {
    let profile =
        Profile::decode(plain(profile, &mut memory()).expect("it is sound")).expect("it is sound");
    let mut stacks = Vec::new();
    for sample in &profile.sample {
        let mut names = Vec::new();
        for id in &sample.location_id {
            let location = profile
                .location
                .iter()
                .find(|location| location.id == *id)
                .expect("it is there");
            let function = profile
                .function
                .iter()
                .find(|function| function.id == location.line[0].function_id);
            names.push(
                String::from_utf8_lossy(profile.text(function.expect("it is there").name))
                    .into_owned(),
            );
        }
        assert_eq!(
            (profile.text(sample.label[0].key), sample.label[0].num),
            (&b"bytes"[..], 16)
        );
        stacks.push((names, sample.value.clone()));
    }
    let types: Vec<&[u8]> = profile
        .sample_type
        .iter()
        .map(|of| profile.text(of.r#type))
        .collect();
    assert_eq!(types, TYPES.map(str::as_bytes));
    // The types, their unit, the label and the functions: all other texts are empty.
    let texts = profile
        .string_table
        .iter()
        .filter(|text| !text.is_empty())
        .count();
    assert_eq!(texts, TYPES.len() + 2 + profile.function.len());
    (
        stacks,
        profile.duration_nanos as u64,
        profile.function.len(),
    )
}

#[test]
fn only_the_increase_of_counted_values_is_left() {
    let mut increase = Increase::new(COUNTED);
    let mut next = |samples: Samples, first, time_ns| {
        let increased = increase
            .since_last(&profile(samples, first, time_ns), &mut memory())
            .expect("it is sound");
        increased.map(|profile| read(&profile))
    };
    let stack = |names: &[&str], values: [i64; 3]| {
        (
            names
                .iter()
                .map(|name| (*name).to_owned())
                .collect::<Vec<_>>(),
            values.to_vec(),
        )
    };
    let before: Samples = &[
        (&["a", "b"], [5, 50, 10]),
        (&["a"], [1, 10, 0]),
        (&["c"], [2, 20, 0]),
    ];
    assert_eq!(
        next(before, 1, 100),
        None,
        "nothing is known of the time before"
    );
    // `c` has not changed, and the others have other numbers than before.
    let now: Samples = &[
        (&["a"], [4, 40, 0]),
        (&["c"], [2, 20, 0]),
        (&["a", "b"], [5, 50, 30]),
        (&["d"], [1, 8, 8]),
    ];
    let expected = vec![
        stack(&["a"], [3, 30, 0]),
        stack(&["a", "b"], [0, 0, 30]),
        stack(&["d"], [1, 8, 8]),
    ];
    assert_eq!(next(now, 9, 350), Some((expected, 250, 3)));
    assert_eq!(
        next(now, 1, 400).map(|(stacks, ..)| stacks.len()),
        Some(2),
        "two stacks are in use"
    );
}

#[test]
fn a_program_that_was_restarted_counts_from_zero() {
    let mut increase = Increase::new(COUNTED);
    let mut next = |values| {
        let profile = profile(&[(&["a"], values)], 1, 1);
        let increased = increase
            .since_last(&profile, &mut memory())
            .expect("it is sound");
        increased.map(|profile| read(&profile).0[0].1.clone())
    };
    assert_eq!(next([9, 90, 0]), None);
    assert_eq!(next([2, 20, 5]), Some(vec![2, 20, 5]));
    assert_eq!(next([2, 20, 0]), None);
    assert_eq!(next([3, 21, 0]), Some(vec![1, 1, 0]));
}

#[test]
fn samples_of_one_stack_are_added_up() {
    let mut increase = Increase::new(COUNTED);
    let twice: Samples = &[(&["a"], [1, 10, 1]), (&["a"], [2, 20, 2])];
    assert!(
        increase
            .since_last(&profile(&[(&["a"], [1, 1, 1])], 1, 1), &mut memory())
            .expect("it is sound")
            .is_none()
    );
    let increased = increase
        .since_last(&profile(twice, 1, 1), &mut memory())
        .expect("it is sound")
        .expect("it has grown");
    assert_eq!(read(&increased).0, [(vec!["a".to_owned()], vec![2, 29, 3])]);
}

#[test]
fn damaged_profiles_are_errors() {
    let whole = profile(&[(&["a"], [1, 10, 1])], 1, 1);
    let mut increase = Increase::new(COUNTED);
    for end in 1..whole.len() {
        // A cut between two fields may leave a sound profile.
        let _ = increase.since_last(&whole.slice(..end), &mut memory());
    }
    assert!(
        increase
            .since_last(&whole.slice(..whole.len() - 1), &mut memory())
            .is_err()
    );
    assert!(
        increase
            .since_last(&Bytes::from_static(b"\x1f\x8bno gzip"), &mut memory())
            .is_err()
    );
}
