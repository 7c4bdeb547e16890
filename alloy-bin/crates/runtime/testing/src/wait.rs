//! Waiting until something holds. Each function panics after [`PATIENCE`] with the description `what`, and with the
//! last lines that `agents` have logged.

use std::time::Duration;

use tokio::time::Instant;

use crate::process::Process;

/// The time after which a test has hung. It is no measure of speed.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Blocks the thread until the condition holds.
#[track_caller]
pub fn until<'a>(
    what: &str,
    agents: impl IntoIterator<Item = &'a Process>,
    mut holds: impl FnMut() -> bool,
) {
    let started = std::time::Instant::now();
    while !holds() {
        if started.elapsed() > PATIENCE {
            give_up(what, agents);
        }
        std::thread::sleep(pause(started.elapsed()));
    }
}

/// Waits until the condition holds, and lets other tasks run meanwhile.
pub async fn until_async<'a>(
    what: &str,
    agents: impl IntoIterator<Item = &'a Process>,
    mut holds: impl FnMut() -> bool,
) {
    let started = Instant::now();
    while !holds() {
        if started.elapsed() > PATIENCE {
            give_up(what, agents);
        }
        tokio::time::sleep(pause(started.elapsed())).await;
    }
}

/// Repeats the attempt until it has a result.
pub async fn eventually<T>(what: &str, attempt: impl AsyncFn() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = attempt().await {
            return found;
        }
        if started.elapsed() > PATIENCE {
            give_up(what, []);
        }
        tokio::time::sleep(pause(started.elapsed())).await;
    }
}

/// A long wait checks less often, because many conditions ask an agent over HTTP.
fn pause(waited: Duration) -> Duration {
    (waited / 20).clamp(Duration::from_millis(5), Duration::from_millis(50))
}

#[track_caller]
fn give_up<'a>(what: &str, agents: impl IntoIterator<Item = &'a Process>) -> ! {
    let logs: Vec<String> = agents
        .into_iter()
        .map(|agent| agent.last_words(30))
        .collect();
    panic!("not within {PATIENCE:?}: {what}\n{}", logs.join("\n---\n"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "not within 60s: the sun sets")]
    async fn a_wait_in_vain_fails_with_its_description() {
        until_async("the sun sets", [], || false).await;
    }
}
