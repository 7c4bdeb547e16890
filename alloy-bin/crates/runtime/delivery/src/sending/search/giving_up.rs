//! Treats a lasting failure as a refusal, at a configured retry limit or after `alloy tools set-aside skip`. An outage
//! must drop nothing, so the endpoint has to take other data between two failures of the request. Only `--force`
//! needs no such proof.

use std::collections::HashSet;

use super::items::Order;
use super::{Cause, Group, Part, Search};
use crate::sending::delivery::{Closing, Failure, Sent};

/// The most unsettled items of a search that takes in later records. Each takes 48 bytes.
const ITEMS_MAX: usize = 32_768;
/// The most items that are tested at once after a command. Their distances double, so they span [`ITEMS_MAX`].
const TESTS_MAX: usize = 17;
/// The failures in a row at which a half counts as refused. With one, halving would go on down to good items if more
/// than half of all requests fail by chance.
const FAILURES_OF_HALF: u8 = 3;

impl Search<'_> {
    /// Returns true if the failure of the part counts as a refusal.
    pub(super) fn counts_as_refusal(&self, part: &Part, failure: &Failure) -> bool {
        let delivery = self.delivery;
        let has_taken_since = |time| delivery.has_taken_since(failure, time);
        let fails_alone = self.tries.last_failure().is_some_and(has_taken_since);
        part.failures.is_some() && failure.may_be_content()
            || fails_alone && delivery.is_to_give_up(self.tries, failure)
    }

    /// Gives up the whole part. The lane still counts as failing, so its next request needs only one try.
    pub(super) async fn give_up_by_force(&mut self, part: &Part, failure: &Failure) {
        let request = self.items.request(&part.ids);
        self.delivery.give_up(&request, &failure.to_refusal()).await;
        self.items.settle(&part.ids).await;
        self.tries.forget_request();
    }

    /// Halves the part, or gives up its only item. A half is first repeated, without a back-off.
    pub(super) async fn refuse(&mut self, mut part: Part, failure: &Failure) {
        if let Some(failures) = &mut part.failures {
            *failures += 1;
            if *failures < FAILURES_OF_HALF && !self.has_failing_item {
                return self.parts.push_front(part);
            }
        }
        if part.ids.len() == 1 {
            self.has_failing_item = true;
            return self.give_up(&part.ids, &failure.to_refusal()).await;
        }
        self.split(&part, self.halves(&part.ids), Cause::Other);
        for half in self.parts.iter_mut().take(2) {
            half.failures = Some(0);
        }
    }

    /// Sends single items after a failure, because no other lane may have data. If the endpoint takes one, the request
    /// that has failed is repeated without a back-off. A new command does not wait for a back-off between the items.
    pub(super) async fn test_endpoint(&mut self) -> Result<(), Closing> {
        let skip = self.delivery.skip();
        let is_new_skip = skip.is_some_and(|skip| self.tries.is_new_skip(skip.time_ms));
        if is_new_skip {
            self.next_test = 0;
        }
        let mut tested = HashSet::new();
        loop {
            let id = self.item_for_test();
            if !tested.insert(id) {
                return Ok(());
            }
            // No other data can show that the endpoint works, and the command can mean no other item.
            let is_meant = is_new_skip && self.delivery.endpoint_log.account.unsettled() == 1;
            match self
                .delivery
                .send(self.lane, &self.items.request(&[id]))
                .await?
            {
                Sent::Taken => break self.items.settle(&[id]).await,
                Sent::Failed(failure) if is_meant && failure.may_be_content() => {
                    break self.give_up(&[id], &failure.to_refusal()).await;
                }
                _ if is_new_skip && tested.len() < TESTS_MAX => {}
                _ => return Ok(()),
            }
        }
        self.next_test = 0;
        self.tries.pause(std::time::Duration::ZERO);
        Ok(())
    }

    /// Returns the oldest item at first, and then ones that are further and further behind it.
    fn item_for_test(&mut self) -> usize {
        let mut ids = self.items_that_may_pass();
        if self.next_test >= ids.len() && self.items.unsettled().count() < ITEMS_MAX {
            let first = self.items.all.len();
            for pending in self.delivery.later_records(self.lane) {
                self.items.add(pending);
            }
            let later = Vec::from_iter(first..self.items.all.len());
            self.parts.push_back(Part::new(later, Group::Ordinary));
            ids = self.items_that_may_pass();
        }
        let index = if self.next_test < ids.len() {
            self.next_test
        } else {
            0
        };
        self.next_test = match self.items.all[ids[index]].order {
            // A point makes all earlier ones of its resource late, so it may pass only those that have failed alone.
            Order::Resource => index + 1,
            _ => (2 * index).min(ids.len() - 1).max(index + 1),
        };
        ids[index]
    }

    /// Returns the unsettled items, but only the first sample of each series of remote write.
    fn items_that_may_pass(&self) -> Vec<usize> {
        let mut series = HashSet::new();
        let may_pass = |id: &usize| {
            let item = &self.items.all[*id];
            item.order != Order::Series || series.insert(item.series)
        };
        self.items.unsettled().filter(may_pass).collect()
    }
}
