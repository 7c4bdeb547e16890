//! `checks/wal_operations/mod.rs` says what must hold.
#![no_main]

#[path = "../../alloy-wal/tests/common/backend.rs"]
mod backend;
#[path = "../checks/wal_operations/mod.rs"]
mod wal_operations;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| wal_operations::check(bytes));
