//! Notes the slots of a tick: for the targets' next owners, for a restart, and for the pages that show targets.

use std::sync::{Arc, Mutex, Weak};

use super::copies::Copies;
use super::updates::{Current, lock};
use super::{Scraper, encode, fallback};
use crate::SlotFile;
use crate::target::TakenSlot;
use alloy_ownership::{Fact, FinishedWork, Keeper};
use alloy_system::{Account, Attempts, SCRAPES};

/// The places at which a component notes its slots.
pub(super) struct TakenSlots {
    keeper: Keeper,
    file: Arc<SlotFile>,
    copies: Option<Arc<Copies>>,
    account: Account,
    current: Weak<Mutex<Current>>,
}

impl TakenSlots {
    pub(super) fn new(scraper: &Scraper) -> Self {
        TakenSlots {
            keeper: scraper.shard.keeper(),
            file: scraper.slots.clone(),
            copies: scraper.copies.clone(),
            account: scraper.account.clone(),
            current: Arc::downgrade(&scraper.current),
        }
    }

    pub(super) fn note(&self, mut slots: Vec<TakenSlot<'_>>) {
        let succeeded = slots.iter().filter(|slot| slot.outcome.error.is_none());
        let attempts = Attempts {
            succeeded: succeeded.count() as u64,
            tried: slots.len() as u64,
        };
        self.account.counts().add_attempts(SCRAPES, attempts);
        self.keeper
            .note_finished(slots.iter_mut().map(finished_work).collect());
        if slots.iter().any(|slot| slot.is_refused) {
            self.keeper.report_refusal();
        }
        for slot in &slots {
            if let Some(copies) = &self.copies {
                copies.note(slot);
            }
            if let Some(attempt) = fallback::attempt(slot.failures)
                && !slot.is_refused
                && self.falls_back()
            {
                fallback::ask(&self.keeper, slot.spec, attempt);
            }
        }
        let entries = slots.iter().map(|slot| (slot.spec.key, slot.slot_ms));
        if let Err(error) = self.file.note_all(entries) {
            tracing::debug!(%error, "cannot note a slot; a restart will wait for the target's next one");
        }
    }

    fn falls_back(&self) -> bool {
        let current = self.current.upgrade();
        current.is_some_and(|current| lock(&current).fallback.is_some())
    }
}

/// Describes a slot for the cluster, and takes its error.
fn finished_work(slot: &mut TakenSlot<'_>) -> FinishedWork {
    let outcome = &mut slot.outcome;
    FinishedWork {
        key: slot.spec.key,
        state: encode(slot.slot_ms, &[]),
        samples: outcome.samples + slot.settings.own_series().len(),
        interval: slot.settings.interval,
        fact: Fact {
            samples_sent: Some(outcome.samples_sent),
            last_ms: slot.slot_ms,
            error: outcome.error.take(),
            duration_ms: Some(outcome.duration.as_millis() as u64),
            samples: Some(outcome.samples as u64),
            seconds: 0,
        },
    }
}
