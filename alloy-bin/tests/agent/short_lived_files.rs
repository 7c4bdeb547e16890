//! Every component with globs finds a new file through a watch on its folder, long before its next periodic search.
#![cfg(feature = "otelcol")]

use std::fs;

use alloy_bin::testing::Receiver;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until;

/// `LOGS` stands for a folder that does not exist at first, and `; ` ends a line.
const CONFIGURATION: &str = r#"
local.file_match "all" {; path_targets = [{"__path__" = "LOGS/*/*.match"}]; sync_period = "1h"; }
loki.source.file "matched" {; targets = local.file_match.all.targets; forward_to = [loki.write.all.receiver]; }
loki.source.file "own" {; targets = [{"__path__" = "LOGS/*/*.own"}]; forward_to = [loki.write.all.receiver]; file_match {; enabled = true; sync_period = "1h"; }; }
otelcol.receiver.filelog "all" {; include = ["LOGS/*/*.filelog"]; poll_interval = "1h"; output { logs = [otelcol.exporter.loki.all.input] }; }
otelcol.exporter.loki "all" { forward_to = [loki.write.all.receiver] }
loki.write "all" {; endpoint {; url = "URL"; batch_wait = "100ms"; }; }
"#;

#[tokio::test(flavor = "multi_thread")]
async fn new_files_in_new_folders_are_read_before_the_next_search() {
    let folder = tempfile::tempdir().expect("a folder");
    let receiver = Receiver::start().await.expect("a free port");
    let flags = Flags {
        config: folder.path().join("config.alloy"),
        folder: folder.path().to_owned(),
        name: "one",
        address: free_addresses(1).expect("a free port")[0],
        join: &[],
    };
    let logs = folder.path().join("logs");
    let text = CONFIGURATION.replace("LOGS", &logs.display().to_string());
    let text = text.replace("URL", &receiver.push_url());
    fs::write(&flags.config, text.replace("; ", "\n")).expect("a writable folder");
    let start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
    let agent = Process::start(start).expect("it starts");
    until("it is ready", [&agent], || agent.is_ready());
    for job in ["first", "second"] {
        fs::create_dir_all(logs.join(job)).expect("a writable folder");
        for kind in ["match", "own", "filelog"] {
            let (new, line) = (logs.join(job).join("new"), format!("line of {job} {kind}"));
            fs::write(&new, format!("{line}\n")).expect("a writable folder");
            fs::rename(&new, new.with_extension(kind)).expect("a writable folder");
            until(&format!("the {line} arrives"), [&agent], || {
                receiver.inspect(|recorded| {
                    let mut arrivals = recorded.streams.values().flat_map(|one| &one.arrivals);
                    arrivals.any(|arrival| arrival.line.contains(&line))
                })
            });
        }
        fs::remove_dir_all(&logs).expect("a writable folder");
    }
}
