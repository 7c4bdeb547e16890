//! Programs that were written against version 0.1.0 compile and run as they are: its examples, the
//! code of its README and guide, and a program that spells out the types that its users build. They
//! are never changed; a release that adds something adds a program.
#![allow(dead_code)]

mod api;
mod cluster_only;
mod guide;
mod own_transport;
mod readme;
mod sharded_worker;
