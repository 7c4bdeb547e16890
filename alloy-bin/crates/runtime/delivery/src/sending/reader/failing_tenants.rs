//! Notices that the records of a failing tenant are about to stop the other tenants, and lets its lanes set them aside.
//! Until then they stay in the log, where they have a copy and an order across members.

use alloy_wal::Position;

use super::Reader;
use crate::sending::routes::Tenant;
use crate::wal::endpoint_log::{EndpointLog, WINDOW};
use crate::wal::record;

/// The records behind the oldest one from which it is in the way. The last quarter of the window is the time for the move.
const RECORDS_MAX: u64 = WINDOW / 4 * 3;
/// The limit for an adopted log, in records that the endpoint's own log has got since. Other members hold newer records
/// for it, and may get more than this one.
const RECORDS_SINCE_ADOPTION_MAX: u64 = WINDOW / 2;
/// The part of its limit that a log may keep on the disk. The data that is set aside takes up to half of it.
const LIMIT_PART: u64 = 3;

impl Reader {
    /// Checks whose records are in the way. `next` is the first position that is not read.
    pub(super) async fn check_failing_tenants(&mut self, next: Position) {
        let log = self.log.clone();
        let delivery = &log.delivery;
        let mut in_the_way = delivery
            .files
            .as_ref()
            .map_or_else(Vec::new, |files| files.in_the_way());
        if self.is_nearly_stopped(next)
            && let Some(tenant) = self.oldest_tenant().await
        {
            let is_full = log.endpoint_log.refusal().borrow().is_some();
            in_the_way.push((tenant, is_full || !log.endpoint_log.is_in_window(next)));
        }
        self.is_watching = log.is_adopted || !in_the_way.is_empty();
        if in_the_way
            .iter()
            .any(|(tenant, _)| delivery.is_stuck(tenant))
        {
            // Any other failing tenant would be in the way next.
            let failing = self.tenants.keys().filter(|one| delivery.is_stuck(one));
            let ends = failing.map(|tenant| (tenant.clone(), next)).collect();
            delivery.set_aside_before.send_replace(ends);
        }
        if !log.is_adopted {
            let stops_others = |(tenant, has_stopped): &(Tenant, bool)| {
                *has_stopped && delivery.may_fail_alone(tenant)
            };
            let first = in_the_way.into_iter().find(stops_others);
            log.endpoint_status()
                .set_first_tenant(first.map(|(tenant, _)| tenant));
        }
    }

    /// Returns true if the oldest record will soon keep later ones from being sent or stored.
    fn is_nearly_stopped(&self, next: Position) -> bool {
        let own = self.log.set_aside().own();
        let since_adoption = own.written_end().saturating_sub(self.log.own_end_at_first);
        next.saturating_sub(self.log.endpoint_log.next_to_send(0)) >= RECORDS_MAX
            || self.log.is_adopted && since_adoption >= RECORDS_SINCE_ADOPTION_MAX
            || keeps_much_disk(own)
    }

    /// Returns the tenant of the oldest undelivered record, if there is one.
    async fn oldest_tenant(&mut self) -> Option<Tenant> {
        let log = &self.log.endpoint_log;
        let oldest = log.next_to_send(0);
        self.oldest.take_if(|(position, _)| *position != oldest);
        if self.oldest.is_none() && oldest < log.written_end() {
            let payload = log.payload(oldest).await.ok()?;
            self.oldest = Some((oldest, record::flow(&payload)?.tenant));
        }
        self.oldest.as_ref().map(|(_, tenant)| tenant.clone())
    }
}

fn keeps_much_disk(log: &EndpointLog) -> bool {
    let state = log.state();
    state.lag_bytes > state.limit_bytes / LIMIT_PART
}
