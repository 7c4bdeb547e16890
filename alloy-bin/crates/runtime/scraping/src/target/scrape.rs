//! One slot of a target, from the request until it is clear that this member may write the result.
//!
//! A scrape begins in a tick, which reads its page if it comes soon and is small. Otherwise the scrape goes on alone, and
//! only then does it have timers.

use std::pin::Pin;
use std::time::{Duration, Instant};

use futures_util::future::MaybeDone;
use tokio_util::sync::CancellationToken;

use super::Target;
use super::scraped::{Reply, Scraped, Slot};
use crate::fetch::{Fetched, in_time};
use crate::page::Counts;
use crate::schedule::Clocks;
use crate::shared_target::{Discard, SharedTarget};
use alloy_formats::telemetry::Work;
use alloy_system::BoxFuture;

/// The longest time that a running scrape continues when its target has to stop. If the scrape is
/// cut off, the next owner repeats it, so this time is short compared to the deadline of the
/// handover.
pub(super) const STOP_PATIENCE: Duration = Duration::from_secs(1);

/// A scrape that has begun.
pub(crate) struct Scrape {
    slot: Slot,
    started: Instant,
    answer: MaybeDone<BoxFuture<'static, Answer>>,
}

/// The page or the error, with the time that the request has taken.
type Answer = (anyhow::Result<Fetched>, Duration);

impl Scrape {
    /// Begins the due slot. The request is sent by the first call of [`Scrape::receive`]. The error has the target if no slot
    /// may begin now.
    pub(crate) fn begin(mut target: Box<Target>, now: Clocks) -> Result<Self, Box<Target>> {
        let Some(due) = target.begin_slot(now) else {
            return Err(target);
        };
        target.scraper.receivers_need_types = target.receivers.needs_types();
        let mut work = Work::begin("scrape");
        work.set("url.full", &target.scraper.spec.name);
        let request = target.scraper.request.clone();
        let sending = async move {
            let sent = Instant::now();
            (request.send().await, sent.elapsed())
        };
        Ok(Scrape {
            slot: Slot {
                slot_ms: due.slot_ms,
                stamp: target.slots.stamp(due.time_ms, target.earliest_ms),
                work,
                target,
            },
            started: Instant::now(),
            answer: MaybeDone::Future(Box::pin(sending)),
        })
    }

    /// Waits for the page, without a timeout. Cancelling this is safe, and another task may continue.
    pub(crate) async fn receive(&mut self) {
        (&mut self.answer).await;
    }

    /// Reads the page if it has come, its samples take at most `bytes_max` of memory, and this member may write them at
    /// once. Otherwise the scrape stays as it is.
    pub(crate) fn read_small(&mut self, bytes_max: usize) -> Option<Reply> {
        let MaybeDone::Done((Ok(fetched), duration)) = &self.answer else {
            return None;
        };
        let (scraper, time_ms) = (&mut self.slot.target.scraper, self.slot.stamp.time_ms);
        let (reading, mut counts) = (Instant::now(), Counts::default());
        let page = scraper.read_small(fetched, time_ms, &mut counts, bytes_max)?;
        if let Some(shared) = &mut scraper.shared
            && !shared.accept_usual_success(self.started)
        {
            return None;
        }
        Some(Reply {
            page: Ok(page),
            counts,
            duration: *duration + reading.elapsed(),
        })
    }

    /// Completes the scrape with the result of [`Scrape::read_small`].
    pub(crate) fn complete(self, reply: Reply) -> Scraped {
        Scraped::new(self.slot, reply)
    }

    /// Completes the scrape, however long that takes. The error has the target if the result must not be written.
    pub(crate) async fn complete_alone(mut self) -> Result<Scraped, Box<Target>> {
        let stop = self.slot.target.stop.clone();
        // IMPORTANT: a stop ends only this part. Once the receivers may have the samples, the slot has to count as taken.
        let checked = tokio::select! {
            biased;
            checked = self.checked_reply() => checked,
            () = cut_off(&stop) => Err(Discard::Repeat),
        };
        match checked {
            Ok(reply) => Ok(self.complete(reply)),
            Err(Discard::Repeat) => Err(self.slot.target),
            Err(Discard::Skip) => {
                self.slot.target.skip_slot(self.slot.slot_ms);
                Err(self.slot.target)
            }
        }
    }

    /// Returns the page or the failure, unless this member must not write it.
    async fn checked_reply(&mut self) -> Result<Reply, Discard> {
        let shared = self.slot.target.scraper.shared.as_deref();
        let reply = match shared.map(SharedTarget::reconnected) {
            Some(reconnected) => tokio::select! {
                reply = self.reply() => reply,
                () = reconnected => return Err(Discard::Skip),
            },
            None => self.reply().await,
        };
        let (scraper, started) = (&mut self.slot.target.scraper, self.started);
        let is_failing = scraper.is_failing();
        match (&mut scraper.shared, &reply.page) {
            (Some(shared), Ok(_)) => shared.check_success(started)?,
            (Some(shared), Err(_)) if is_failing => shared.check_repeated_failure(started)?,
            (Some(shared), Err(_)) => shared.check_first_failure(started).await?,
            (None, _) => {}
        }
        Ok(reply)
    }

    /// Waits for the page until the timeout, and reads it.
    async fn reply(&mut self) -> Reply {
        let (fetched, duration) = self.take_answer().await;
        let (reading, mut counts) = (Instant::now(), Counts::default());
        let Slot { target, stamp, .. } = &self.slot;
        let page = match fetched {
            Ok(fetched) => {
                let scraper = &target.scraper;
                scraper.read(&fetched, stamp.time_ms, &mut counts).await
            }
            Err(error) => Err(error),
        };
        Reply {
            page,
            counts,
            duration: duration + reading.elapsed(),
        }
    }

    async fn take_answer(&mut self) -> Answer {
        let limits = &self.slot.target.settings().limits;
        if let Err(error) = in_time(limits, self.started.elapsed(), &mut self.answer).await {
            // This closes the connection.
            self.answer = MaybeDone::Gone;
            return (Err(error), self.started.elapsed());
        }
        let answer = Pin::new(&mut self.answer).take_output();
        answer.expect("the wait has ended")
    }
}

/// Waits until a running scrape has to end because its target is stopped.
async fn cut_off(stop: &CancellationToken) {
    stop.cancelled().await;
    tokio::time::sleep(STOP_PATIENCE).await;
}
