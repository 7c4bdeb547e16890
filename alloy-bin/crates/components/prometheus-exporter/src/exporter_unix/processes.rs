//! The collector `processes`: how many processes and threads there are, by state.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use rustix::io::Errno;

use super::host::{Host, gauge, malformed, numbered, parse, read, required};
use alloy_formats::telemetry::Page;

pub(super) fn processes(host: &Host, page: &mut Page) -> io::Result<()> {
    let (mut processes, mut threads) = (0, 0);
    let (mut states, mut thread_states) = (BTreeMap::new(), BTreeMap::new());
    for (id, folder) in numbered(&host.proc(""), "")? {
        let Some(process) = present(Stat::read(&folder))? else {
            continue;
        };
        processes += 1;
        threads += process.threads;
        let Some(tasks) = present(numbered(&folder.join("task"), ""))? else {
            continue;
        };
        for (task, folder) in tasks {
            // The first thread has the ID of its process.
            let state = if task == id {
                Some(process.state)
            } else {
                present(Stat::read(&folder))?.map(|it| it.state)
            };
            if let Some(state) = state {
                *thread_states.entry(state).or_insert(0) += 1;
            }
        }
        *states.entry(process.state).or_insert(0) += 1;
    }
    gauge("node_processes_threads", "Threads of all processes.").put(page, &[], f64::from(threads));
    let limit = required(&host.proc("sys/kernel/threads-max"))?;
    gauge(
        "node_processes_max_threads",
        "Threads that the kernel allows.",
    )
    .put(page, &[], limit);
    for (name, help, label, counts) in [
        (
            "node_processes_state",
            "Processes, by state.",
            "state",
            states,
        ),
        (
            "node_processes_threads_state",
            "Threads, by state.",
            "thread_state",
            thread_states,
        ),
    ] {
        for (state, count) in counts {
            gauge(name, help).put(
                page,
                &[(label, state.encode_utf8(&mut [0; 4]))],
                f64::from(count),
            );
        }
    }
    gauge("node_processes_pids", "Process IDs in use.").put(page, &[], f64::from(processes));
    let limit = required(&host.proc("sys/kernel/pid_max"))?;
    gauge(
        "node_processes_max_processes",
        "Process IDs that the kernel allows.",
    )
    .put(page, &[], limit);
    Ok(())
}

/// The part of a file `stat` that is counted.
struct Stat {
    state: char,
    threads: u32,
}

impl Stat {
    fn read(folder: &Path) -> io::Result<Self> {
        let text = read(&folder.join("stat"))?;
        // The name of the program is in parentheses, and may itself contain some.
        let mut fields = text
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_ascii_whitespace();
        let state = fields
            .next()
            .and_then(|state| state.chars().next())
            .ok_or_else(|| malformed(&text))?;
        // The state is field 3, and the number of threads is field 20.
        let threads = parse(fields.nth(16).ok_or_else(|| malformed(&text))?)?;
        Ok(Stat { state, threads })
    }
}

/// Returns `None` if the process has ended since its folder was found.
fn present<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(error)
            if error.kind() == ErrorKind::NotFound
                || Errno::from_io_error(&error) == Some(Errno::SRCH) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
