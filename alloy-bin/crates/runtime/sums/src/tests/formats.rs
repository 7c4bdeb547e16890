//! The bytes of version 1 of a state and of the file `sums`, which every later version has to read.

use crate::buckets::Buckets;
use crate::kinds::{Addition, Kind};
use crate::state::{Last, SeriesState, State};
use crate::state_file::{self, States};

const STATE: &[u8] = b"\x01\x01\x09\0\0\0\0\0\0\0\x01\0\0\0a\
    \x07\0\0\0\0\0\0\0\x27\x05\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x40";

fn state(is_native_histogram: bool, last: Last) -> State {
    let series = SeriesState {
        is_sent: true,
        are_sums_sent: true,
        kind: Some(Kind {
            addition: Addition::Increases,
            is_native_histogram,
        }),
        last: Some((5, last)),
    };
    State {
        part: "a".to_owned(),
        time_ms: 9,
        has_dropped: true,
        series: [(7, series)].into_iter().collect(),
    }
}

#[test]
fn a_state_keeps_its_bytes() {
    assert_eq!(state(false, Last::Number(2.0)).encode(), STATE);
    assert_eq!(State::decode(STATE), Some(state(false, Last::Number(2.0))));
}

#[test]
fn a_state_that_is_cut_off_is_refused() {
    let sides = [vec![(-2, 1.0), (9, 4.0)], vec![(1, 2.0)]];
    let buckets = Buckets {
        schema: 3,
        zero_threshold: 0.1,
        zero_count: 1.0,
        sum: 2.0,
        sides,
    };
    let whole = state(true, Last::Histogram(Box::new(buckets)));
    let bytes = whole.encode();
    for end in 0..bytes.len() {
        assert!(
            State::decode(&bytes[..end]).is_none_or(|state| state.series.is_empty()),
            "{end}"
        );
    }
    assert_eq!(State::decode(&bytes), Some(whole));
}

#[test]
fn the_file_keeps_its_bytes_and_shows_any_damage() {
    let folder = tempfile::tempdir().unwrap();
    let (path, states) = (
        folder.path().join("sums"),
        States::from([(3, b"ab".to_vec())]),
    );
    let content = b"ALLOYSUM\x01\x03\0\0\0\0\0\0\0\x02\0\0\0ab";
    let bytes = [&content[..], &crc32fast::hash(content).to_le_bytes()].concat();
    state_file::write(folder.path(), &states).unwrap();
    assert_eq!(std::fs::read(&path).unwrap(), bytes);
    assert_eq!(state_file::read(folder.path()).unwrap(), states);
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1;
        std::fs::write(&path, damaged).unwrap();
        assert!(state_file::read(folder.path()).is_err(), "{at}");
    }
    state_file::write(folder.path(), &States::new()).unwrap();
    assert!(!path.exists());
}
