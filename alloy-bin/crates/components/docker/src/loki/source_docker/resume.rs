//! Finds the request that continues a log. Usually it names the time of the position. That is not enough if the clock was
//! set back, or if the engine's file is damaged.

use tokio::time::timeout;

use super::follow::{End, Follower, PATIENCE};
use super::pieces::{Pieces, StreamItem};
use super::stream::Stream;
use alloy_component::log_source::is_set_back;
use alloy_docker_client::Problem;
use alloy_system::now_ns;

/// The most lines after a damaged place that are found.
const TAIL_MAX: u32 = 1 << 24;

/// The result of a search in a log.
#[derive(PartialEq)]
enum Search {
    Found,
    NotFound,
    /// The engine has met a damaged place first.
    Damaged,
}

impl Follower {
    /// Returns the parameters that select the lines from the position on.
    pub(super) async fn resume(
        &mut self,
        has_terminal: bool,
        follows: bool,
    ) -> Result<String, Problem> {
        if let Some(position) = self.position
            && is_set_back(position.last_ns, position.max_ns, now_ns())
            && self
                .search(&self.since(), has_terminal, |time_ns| {
                    time_ns == position.last_ns
                })
                .await?
                == Search::NotFound
        {
            // The last line that was read is rotated away, so all that are left are new, however old they look.
            self.position = None;
        }
        let since = self.since();
        if !self.is_damaged {
            return Ok(since);
        }
        match self.lines_after_damage(has_terminal).await? {
            // Lines that are written between the search and the request would be missed.
            Some(0) if follows => Err(Problem::Log(
                "its file ends with a damaged place".to_owned(),
            )),
            Some(lines) => Ok(format!("{since}&tail={lines}")),
            None => {
                self.is_damaged = false;
                Ok(since)
            }
        }
    }

    fn since(&self) -> String {
        self.position
            .map(|position| format!("&since={}", position.since()))
            .unwrap_or_default()
    }

    /// Returns the largest number of last lines that the engine can read up to a new line, or to the end. `None` means
    /// that it can read the whole log.
    async fn lines_after_damage(&self, has_terminal: bool) -> Result<Option<u32>, Problem> {
        let read_ns = self.position.map_or(i64::MIN, |position| position.max_ns);
        let (mut readable, mut damaged) = (0, None);
        loop {
            let lines = match damaged {
                None if readable >= TAIL_MAX => return Ok(None),
                None => (readable * 8).max(1),
                Some(damaged) if damaged - readable == 1 => return Ok(Some(readable)),
                Some(damaged) => u32::midpoint(readable, damaged),
            };
            let parameters = format!("{}&tail={lines}", self.since());
            match self
                .search(&parameters, has_terminal, |time_ns| time_ns > read_ns)
                .await?
            {
                Search::Damaged => damaged = Some(lines),
                Search::Found | Search::NotFound => readable = lines,
            }
        }
    }

    /// Reads the log up to the first piece with a wanted time, without delivering anything.
    async fn search(
        &self,
        parameters: &str,
        has_terminal: bool,
        is_wanted: impl Fn(i64) -> bool,
    ) -> Result<Search, Problem> {
        let too_late = || self.engine.too_late(PATIENCE);
        let response = self.open(parameters, false).await?.ok_or_else(too_late)?;
        let (mut stream, mut pieces) =
            (Stream::new(response.into_body()), Pieces::new(has_terminal));
        loop {
            let is_finished = stream.end == Some(End::Finished);
            match pieces
                .next()
                .map(|item| item.or_else(|| is_finished.then(|| pieces.finish()).flatten()))
            {
                Ok(Some(StreamItem::Piece(piece))) if is_wanted(piece.time_ns) => {
                    return Ok(Search::Found);
                }
                Ok(Some(_)) => {}
                Ok(None) if is_finished => return Ok(Search::NotFound),
                Ok(None) if stream.end.is_some() => {
                    return Err(Problem::NoAnswer(
                        "the answer of the engine has broken off".to_owned(),
                    ));
                }
                Ok(None) => {
                    timeout(PATIENCE, stream.wait())
                        .await
                        .map_err(|_| too_late())?;
                    pieces.push(&std::mem::take(&mut stream.received), now_ns());
                }
                Err(_) => return Ok(Search::Damaged),
            }
        }
    }
}
