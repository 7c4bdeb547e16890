//! `cargo bench -p benches --bench wal -- [append] [replay] [storages] [sustained] [--rounds N] [--only COLUMN] [--gib N] [--directory DIR]`
//!
//! Prints tables, which docs/benchmarks.md summarizes. Without a name it measures everything.

fn main() {
    benches::wal::run(&[]);
}
