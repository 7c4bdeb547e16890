//! Clusters on a simulated network in virtual time: no sockets, no sleeps, every run the same for its seed.

mod affinities;
mod attachments;
mod backlogs;
mod balance;
mod bounded;
mod eligibility;
mod foca_refuted_suspicion;
mod handover;
mod health;
mod interruptions;
mod invariants;
mod isolation;
mod leaders;
mod loans;
mod names;
mod saved;
mod scale;
mod sealed;
mod sharders;
mod successors;
mod swim;
mod zones;
