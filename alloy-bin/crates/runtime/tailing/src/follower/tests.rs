//! Tests of the lines that a follower returns, however the file grows.

use proptest::prelude::*;

use super::*;
use crate::Identity;

/// Adds the input in pieces of these sizes (repeated), accepts each chunk, and returns all lines.
fn follow(input: &[u8], sizes: &[usize], limits: Limits) -> Vec<String> {
    let mut follower = Follower::new(limits, Encoding::Marked, Position::default());
    let mut lines = Vec::new();
    let mut size = 0;
    let mut sizes = sizes.iter().cycle();
    while size < input.len() {
        size = input
            .len()
            .min(size + sizes.next().copied().unwrap_or(1).max(1));
        assert_eq!(follower.handle_size(size as u64), Growth::Continues);
        drain(&mut follower, &input[..size], &mut lines);
    }
    while let Some(range) = follower.poll_rest() {
        let bytes = Bytes::copy_from_slice(&input[range.start as usize..range.end as usize]);
        if let Some(chunk) = follower.handle_read(&bytes, Ending::Final, 0) {
            accept(&mut follower, chunk, input, &mut lines);
        }
    }
    lines
}

fn drain(follower: &mut Follower, input: &[u8], lines: &mut Vec<String>) {
    while let Some(range) = follower.poll_read() {
        let bytes = Bytes::copy_from_slice(&input[range.start as usize..range.end as usize]);
        if let Some(chunk) = follower.handle_read(&bytes, Ending::Open, 0) {
            accept(follower, chunk, input, lines);
        } else if let Some(hole) = follower.poll_hole() {
            let behind = input[hole as usize..].iter().position(|byte| *byte != 0);
            follower.handle_hole(behind.map(|behind| hole + behind as u64));
        }
    }
}

fn accept(follower: &mut Follower, chunk: Chunk, head: &[u8], lines: &mut Vec<String>) {
    assert_eq!(follower.position().offset, chunk.from);
    lines.extend(
        chunk
            .lines
            .iter()
            .map(|line| String::from_utf8(line.to_vec()).expect("UTF-8")),
    );
    follower.handle_accepted(&chunk, head);
    assert!(follower.position().is_sound());
}

#[test]
fn lines_are_split_as_people_see_them() {
    let check = |input: &[u8], expected: &[&str]| {
        for size in [1, 2, 3, 7, 1000] {
            assert_eq!(
                follow(input, &[size], Limits::new(8, 16)),
                expected,
                "in pieces of {size}"
            );
        }
    };
    check(b"", &[]);
    check(b"a\nb\n", &["a", "b"]);
    check(b"a\n\nb", &["a", "", "b"]);
    check(b"a\r\nb\rc\r\n", &["a", "b\rc"]);
    check(b"\xef\xbb\xbfa\nb\n", &["a", "b"]);
    check(b"\xef\xbb\xbf\n", &[""]);
    check(b"\xff\xfe\nok\n", &["\u{fffd}\u{fffd}", "ok"]);
    check(b"12345678\n", &["12345678"]);
    check(b"123456789\nb\n", &["12345678", "9", "b"]);
    check(b"1234567\xc3\xa9\nb\n", &["1234567", "\u{e9}", "b"]);
    check(b"1234567\r\n", &["1234567"]);
    check(b"aaaaaaaabbbbbbbbc", &["aaaaaaaa", "bbbbbbbb", "c"]);
}

#[test]
fn a_partial_line_waits_and_is_not_read_again_before_the_file_grows() {
    let mut follower = Follower::new(Limits::default(), Encoding::Marked, Position::default());
    follower.handle_size(3);
    assert_eq!(follower.poll_read(), Some(0..3));
    assert_eq!(
        follower.handle_read(&Bytes::from_static(b"abc"), Ending::Open, 5),
        None
    );
    follower.handle_size(3);
    assert_eq!(follower.poll_read(), None);
    follower.handle_size(5);
    assert_eq!(follower.poll_read(), Some(0..5));
}

#[test]
fn a_chunk_comes_again_with_the_same_timestamps_until_it_is_accepted() {
    let mut follower = Follower::new(
        Limits::default(),
        Encoding::Marked,
        Position {
            last_ns: 99,
            ..Position::default()
        },
    );
    follower.handle_size(4);
    let bytes = Bytes::from_static(b"a\nb\n");
    let first = follower
        .handle_read(&bytes, Ending::Open, 7)
        .expect("two lines");
    assert_eq!(first.base_ns, 100);
    // Another node reads the file later, when it is longer, and gets the same batch.
    let mut other = Follower::new(Limits::default(), Encoding::Marked, follower.position());
    other.handle_size(6);
    assert_eq!(other.poll_read(), Some(0..4));
    assert_eq!(
        other.handle_read(&bytes, Ending::Open, 500),
        Some(first.clone())
    );
    other.handle_accepted(&first, b"a\nb\nc\n");
    assert_eq!(other.poll_read(), Some(4..6));
    assert_eq!(other.position().last_ns, 101);
    assert_eq!(other.position().fingerprint, Fingerprint::of(b"a\nb\n"));
}

#[test]
fn a_shorter_or_rewritten_file_is_read_from_its_beginning() {
    let position = Position {
        identity: Identity {
            device: 1,
            inode: 2,
        },
        fingerprint: Fingerprint::of(b"old\n"),
        preceding: None,
        offset: 4,
        last_ns: 50,
        intent: Some(Intent { to: 8, base_ns: 51 }),
    };
    let beginning = Position::beginning(position.identity, 50);

    let mut shorter = Follower::new(Limits::default(), Encoding::Marked, position);
    assert_eq!(shorter.handle_size(3), Growth::Truncated);
    assert_eq!(shorter.position(), beginning);
    assert_eq!(shorter.poll_read(), Some(0..3));

    let mut rewritten = Follower::new(Limits::default(), Encoding::Marked, position);
    assert_eq!(rewritten.handle_size(9), Growth::Continues);
    assert_eq!(rewritten.handle_head(b"new\nlines"), Growth::Truncated);
    assert_eq!(
        rewritten.position(),
        Position {
            fingerprint: Fingerprint::of(b"new\nlines"),
            ..beginning
        }
    );
    assert_eq!(rewritten.poll_read(), Some(0..9));
}

#[test]
fn an_intent_that_no_longer_fits_the_file_is_forgotten() {
    let position = Position {
        offset: 4,
        intent: Some(Intent { to: 8, base_ns: 1 }),
        ..Position::default()
    };
    let mut follower = Follower::new(Limits::default(), Encoding::Marked, position);
    follower.handle_size(6);
    assert_eq!(follower.poll_read(), Some(4..6));
    assert_eq!(follower.position().intent, None);
}

/// Returns a single byte or a hole.
fn piece() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        8 => Just(b"a".to_vec()),
        4 => Just(b"\n".to_vec()),
        2 => Just(b"\r".to_vec()),
        2 => (0u8..=255).prop_map(|byte| vec![byte]),
        1 => (1usize..100).prop_map(|bytes| vec![0; bytes]),
    ]
}

proptest! {
    #[test]
    fn any_chunking_gives_the_same_lines(
        pieces in proptest::collection::vec(piece(), 0..400),
        sizes in proptest::collection::vec(1usize..40, 1..20),
        line_bytes_max in 8usize..40,
        block_bytes in 1usize..80,
    ) {
        let input = pieces.concat();
        let whole = follow(&input, &[input.len()], Limits::new(line_bytes_max, 1000));
        prop_assert_eq!(follow(&input, &sizes, Limits::new(line_bytes_max, block_bytes)), whole);
    }
}
