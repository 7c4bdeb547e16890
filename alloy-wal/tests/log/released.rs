//! The examples of version 0.1.0, and the programs of its README and guide. They use only what the docs of the last release show,
//! so they compile and run as they are.
#![allow(dead_code)]

mod durable_queue_tokio;
mod guide;
mod own_storage;
mod readme;
mod threads_no_tokio;
mod wal_only;
