//! The pages of the last release beside this version: what they show keeps working. `.ci/run` takes them from git, and
//! `examples/src/lib.rs` runs their programs.

use std::path::Path;

use tidy::{pages_in, report};

use super::{check_arguments, check_commands, check_configurations, run_marked_commands};

/// Parts of the findings that are known. Each needs its step in `docs/guides/upgrade.md`.
const ANNOUNCED: &[&str] = &[];

#[test]
#[ignore = "needs the pages of the last release in ALLOY_TEST_RELEASED_DOCS"]
fn the_pages_of_the_released_agent_still_work() {
    let folder = std::env::var_os("ALLOY_TEST_RELEASED_DOCS").expect("it is set");
    let pages = pages_in(Path::new(&folder));
    let mut findings = check_arguments(&pages);
    // New arguments and components break nothing.
    findings
        .retain(|finding| finding.contains("does not read") || finding.contains("reads no block"));
    findings.extend(check_configurations(&pages));
    findings.extend(check_commands(&pages));
    findings.extend(run_marked_commands(&pages));
    let is_announced = |finding: &String| ANNOUNCED.iter().any(|part| finding.contains(part));
    findings.retain(|finding| !is_announced(finding));
    report(&findings);
}
