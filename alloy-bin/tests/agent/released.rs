//! Programs that were written against a release keep compiling. This file is the test: it has nothing to run.
#![allow(warnings, clippy::all)]

/// Every public path of the agent's crates, with the signatures, fields, variants and traits of the items.
#[rustfmt::skip]
#[path = "../fixtures/api/20f842f.rs"]
mod release_20f842f;

/// The uses that version 0.2.0 has added, also those of both libraries.
#[rustfmt::skip]
#[path = "../fixtures/api/0.2.0.rs"]
mod release_0_2_0;

/// The uses that version 0.3.0 has added.
#[rustfmt::skip]
#[path = "../fixtures/api/0.3.0.rs"]
mod release_0_3_0;

/// The uses that version 0.4.0 has added.
#[rustfmt::skip]
#[path = "../fixtures/api/0.4.0.rs"]
mod release_0_4_0;

/// The uses that version 0.5.0 has added to the libraries. The agent's crates have documented no new item.
#[rustfmt::skip]
#[path = "../fixtures/api/0.5.0.rs"]
mod release_0_5_0;

/// The uses that 8605ee4 allowed and 20f842f did not. The changelog lists those that cannot be restored.
mod release_8605ee4 {
    use std::time::Duration;

    use alloy_bin::kubernetes::Role;
    use alloy_bin::outbox::{LogState, Outbox};
    use alloy_bin::telemetry::Page;
    use tokio_util::sync::CancellationToken;

    const _: fn(&LogState, &mut Page, &[(&str, &str)]) = LogState::collect;
    const _: fn(Role) -> &'static [Role] = Role::selectable;

    async fn run(outbox: &Outbox, stop: CancellationToken, flush: Duration) {
        outbox.run(stop, flush).await;
    }
}
