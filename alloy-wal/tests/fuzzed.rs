//! Runs the checks of the fuzz targets on their seeds, which include inputs that once caused a
//! failure, and on seeded random inputs.

use std::fs;
use std::path::Path;

use self::backend::Backend;

#[path = "common/backend.rs"]
mod backend;
#[path = "../../fuzz/checks/wal_directory.rs"]
mod wal_directory;
#[path = "../../fuzz/checks/wal_operations/mod.rs"]
mod wal_operations;

fn replay(target: &str, check: fn(&[u8])) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../fuzz/seeds")
        .join(target);
    let seeds: Vec<_> = fs::read_dir(folder)
        .expect("seeds")
        .map(|entry| entry.expect("readable").path())
        .collect();
    assert!(!seeds.is_empty());
    for seed in seeds {
        println!("{}", seed.display());
        check(&fs::read(seed).expect("readable"));
    }
}

#[test]
fn seeds_of_directories() {
    replay("wal_directory", wal_directory::check);
}

#[test]
fn seeds_of_operations() {
    replay("wal_operations", |input| {
        for &backend in Backend::all() {
            wal_operations::check_on(backend, input);
        }
    });
}

/// Each input has about 70 calls, and several of them are stops with damage.
#[test]
fn random_calls_crashes_and_damage_keep_every_promise() {
    for seed in 0..250_u64 {
        println!("seed {seed}");
        let mut state = seed;
        let random = |_| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 56) as u8
        };
        let input: Vec<u8> = (0..150 + seed % 32).map(random).collect();
        wal_operations::check(&input);
    }
}
