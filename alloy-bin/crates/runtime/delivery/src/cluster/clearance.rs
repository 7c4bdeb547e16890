//! The question whether this node may send a record whose lines another node may send too.

use std::fmt::Debug;

use async_trait::async_trait;

use alloy_formats::telemetry::Origin;

/// Knows which node is responsible for the lines of shared files. Each endpoint has its own
/// instance. It is never asked about records without an origin.
///
/// # Contract
/// 1. `accepted` is called before a record goes into the log; `withdrawn` is called if the record
///    is not stored after all.
/// 2. `waits` is called when the record is among the next to be sent, also for records from an
///    earlier run of the agent.
/// 3. `try_clear` or `clear` is called before each try of a request. The answer changes if the
///    file gets another owner in the meantime. After 3 s, `clear` may be cancelled and called again.
/// 4. `delivered` is called once there is nothing more to do for the record: it was taken,
///    permanently refused, or dropped.
#[async_trait]
pub trait Clearance: Debug + Send + Sync + 'static {
    /// Called when the record is about to go into the log.
    fn accepted(&self, origin: &Origin);

    /// Called when the log has refused the record.
    fn withdrawn(&self, origin: &Origin);

    /// Called when the record will be sent soon.
    fn waits(&self, origin: &Origin);

    /// Decides whether the record may be sent. `None`: the answer is not known yet.
    fn try_clear(&self, origin: &Origin) -> Option<Clear>;

    /// Waits until the answer is known, but not forever.
    async fn clear(&self, origin: &Origin) -> Clear;

    /// Called when there is nothing more to do for the record.
    fn delivered(&self, origin: &Origin);
}

/// The answer of a [`Clearance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clear {
    /// This node has to send the record.
    Send,
    /// Another node sends these lines, so the record is dropped here.
    Drop,
}
