//! Programs that were written against version 0.1.0 compile and run as they are: its examples, the
//! code of its README and guide, and a program that spells out every type that it could. They are
//! never changed; a release that adds something adds a program.
#![allow(dead_code)]

mod api;
mod durable_queue_tokio;
mod guide;
mod own_storage;
mod readme;
mod threads_no_tokio;
mod wal_only;
