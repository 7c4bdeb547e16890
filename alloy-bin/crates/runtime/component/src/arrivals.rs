//! Tells a source how many items of a batch are left after the components that filter it.

use std::cell::Cell;

use alloy_system::Flow;

tokio::task_local! {
    static ARRIVED: Cell<u64>;
}

/// Runs `work`, in which one batch is passed on. The result has the items on the branch that has kept the most.
pub(crate) async fn counting<E>(work: impl Future<Output = Result<(), E>>) -> Result<u64, E> {
    let counted = async { work.await.map(|()| ARRIVED.with(Cell::get)) };
    ARRIVED.scope(Cell::new(0), counted).await
}

/// Notes that a component with this flow gets items. They have arrived unless it only filters them or passes them on.
pub(crate) fn note(flow: Flow, items: u64) {
    if !matches!(flow, Flow::Filters | Flow::Passes) {
        // Most sources do not count.
        let _ = ARRIVED.try_with(|arrived| arrived.set(arrived.get().max(items)));
    }
}
