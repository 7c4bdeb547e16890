//! The agents: processes on loopback, each with its own storage.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use anyhow::Context;
use serde_json::Value;

use crate::world::{FILES, TARGETS, World};

/// The agents by name. Dropping it kills them.
pub(crate) struct Cluster {
    agents: BTreeMap<&'static str, Process>,
    addresses: BTreeMap<&'static str, SocketAddr>,
    folder: PathBuf,
}

impl Cluster {
    /// Starts this program as an agent of each name.
    pub(crate) fn start(
        names: &[&'static str],
        folder: &Path,
        world: &World,
    ) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find this program's file")?;
        let config = folder.join("config.alloy");
        std::fs::write(&config, configuration(world)).context("cannot write the configuration")?;
        let addresses = free_addresses(names.len())?;
        let mut agents = BTreeMap::new();
        for (name, address) in names.iter().copied().zip(addresses.iter().copied()) {
            let flags = Flags {
                config: config.clone(),
                folder: folder.to_owned(),
                name,
                address,
                join: &addresses,
            };
            agents.insert(name, Process::start(Start::new(program.clone(), &flags))?);
        }
        Ok(Cluster {
            agents,
            addresses: names.iter().copied().zip(addresses).collect(),
            folder: folder.to_owned(),
        })
    }

    pub(crate) fn agent(&mut self, name: &str) -> &mut Process {
        self.agents
            .get_mut(name)
            .expect("the steps name only agents that were started")
    }

    /// Prints the address of each agent's pages.
    pub(crate) fn print_pages(&self) {
        for (name, address) in &self.addresses {
            println!("  {name}  http://{address}/");
        }
    }

    /// Prints what a person needs to work with the running agents.
    pub(crate) fn print_processes(&self) {
        println!(
            "Their configuration, logs and WALs are in {}.",
            self.folder.display()
        );
        let carl = self.agents["carl"].id();
        println!("To watch a takeover, open anna's page /ownership and run: kill -9 {carl}");
    }

    pub(crate) fn remove_storage(&self, name: &str) -> anyhow::Result<()> {
        std::fs::remove_dir_all(self.folder.join(name)).context("cannot remove an agent's folder")
    }

    /// Returns each agent's numbers of targets and files, if these members work and together have all.
    pub(crate) fn shares(&self, members: &[&str]) -> Option<BTreeMap<String, (usize, usize)>> {
        let (mut shares, mut targets, mut files) = (BTreeMap::new(), 0, 0);
        for name in members {
            let share = self.share(name).filter(|share| share.0 > 0)?;
            targets += share.0;
            files += share.1;
            shares.insert((*name).to_owned(), share);
        }
        (targets == TARGETS && files == FILES).then_some(shares)
    }

    /// Returns the numbers of targets and files that an agent works on, if it runs.
    fn share(&self, name: &str) -> Option<(usize, usize)> {
        let answer = self.agents[name].get("/api/v0/cluster/ownership").ok()?;
        let list: Value = serde_json::from_str(&answer).ok()?;
        let own = list["keys"]
            .as_array()?
            .iter()
            .filter(|key| key["here"] == "acting");
        let (targets, files): (Vec<_>, Vec<_>) =
            own.partition(|key| key["component"] == "prometheus.scrape.demo");
        Some((targets.len(), files.len()))
    }

    /// The end of each agent's output, for a run that failed.
    pub(crate) fn last_words(&self) -> String {
        let agents = self.agents.iter();
        let texts =
            agents.map(|(name, agent)| format!("--- the log of {name}\n{}", agent.last_words(12)));
        texts.collect::<Vec<_>>().join("\n")
    }
}

/// Everything but the interval has its default value.
fn configuration(world: &World) -> String {
    format!(
        r#"prometheus.scrape "demo" {{
  targets         = {targets}
  forward_to      = [prometheus.remote_write.demo.receiver]
  scrape_interval = "{interval}s"
  scrape_timeout  = "{interval}s"
  clustering {{ enabled = true }}
}}

prometheus.remote_write "demo" {{
  endpoint {{ url = {write_url:?} }}
}}

local.file_match "demo" {{
  path_targets = [{{ "__path__" = {logs:?}, "job" = "demo" }}]
}}

loki.source.file "demo" {{
  targets    = local.file_match.demo.targets
  forward_to = [loki.write.demo.receiver]
  clustering {{ enabled = true }}
}}

loki.write "demo" {{
  endpoint {{ url = {push_url:?} }}
}}
"#,
        targets = world.targets.to_configuration(),
        interval = crate::INTERVAL.as_secs(),
        write_url = world.receiver.write_url(),
        logs = world.logs.join("*.log"),
        push_url = world.receiver.push_url(),
    )
}
