//! Builds single components without an agent. They have no cluster and no storage.

use std::sync::Arc;

use alloy_component::{Context, Exports, Health, Registration, Removal, Running};
use alloy_config::syntax::Diagnostics;
use alloy_ownership::{ClusterFlags, Ownership, StartOptions};
use alloy_system::Account;
use tokio::runtime::Runtime;

use super::bound_block::BoundBlock;

/// The services that components get.
pub(crate) struct Builder {
    pub(crate) runtime: Runtime,
    ownership: Ownership,
}

/// A component that has not been started.
pub(crate) struct Built {
    #[cfg_attr(not(feature = "pipeline_tests"), expect(dead_code))]
    pub(crate) running: Arc<dyn Running>,
    pub(crate) context: Context,
}

impl Builder {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        // Without a cluster, the address is only a name.
        let (flags, address) = (ClusterFlags::default(), ([127, 0, 0, 1], 12345).into());
        let joined = runtime.block_on(alloy_ownership::start(StartOptions::new(
            &flags,
            "localhost",
            address,
        )))?;
        Ok(Builder {
            runtime,
            ownership: joined.ownership,
        })
    }

    /// Builds a component with the code that the agent uses. The caller must know that it opens no connection.
    pub(crate) fn build(
        &self,
        id: &str,
        registration: Registration,
        block: &BoundBlock,
    ) -> Result<Built, Diagnostics> {
        let id: Arc<str> = id.into();
        let account = Account::new(id.clone(), registration.flow());
        let context = Context {
            // Nothing can be created below a device.
            storage: "/dev/null".into(),
            ownership: self.ownership.clone(),
            exports: Exports::new(id.clone(), Arc::default()),
            health: Health::of(account.clone()),
            removal: Removal::default(),
            id,
        };
        let _inside = self.runtime.enter();
        let build = || (registration.build)(&block.block, &block.scope, context.clone());
        Ok(Built {
            running: account.enter(build)?,
            context,
        })
    }
}
