//! The logs of a member that leaves: it sends what it can, and hands the rest to members that stay.
//!
//! A record is acknowledged here only when another member has synced it, and all members know that it is there.

use std::collections::VecDeque;
use std::time::Duration;

use alloy_wal::{Item, Position, Record};
use tokio::time::{Instant, timeout_at};

use super::logs::Logs;
use super::parcel::Parcel;
use crate::sending::sender::Sender;
use crate::{Clear, Piece};
use alloy_formats::telemetry::random;
use alloy_ownership::{Destination, REQUEST_BYTES_MAX, Relay};

/// The size at which a parcel is complete. Each one waits for a sync.
const PARCEL_BYTES: usize = 4 << 20;
/// The interval at which a leaving member checks whether sending is still of use.
const SEND_INTERVAL: Duration = Duration::from_millis(500);
/// The time for the hand-over if the other components have used up the deadline.
const HAND_OVER_TIME_MIN: Duration = Duration::from_secs(3);
/// The wait after all members have refused a parcel.
const REFUSED_WAIT: Duration = Duration::from_millis(500);
/// The longest time that a log waits to learn which of its lines of shared files other members read again.
const CLEARANCE_PATIENCE: Duration = Duration::from_secs(1);

/// The end of the logs of one endpoint.
pub(crate) struct Leaving<'a> {
    pub(crate) logs: &'a Logs,
    pub(crate) destination: &'a Destination,
    pub(crate) relay: &'a Relay,
    pub(crate) member: String,
    pub(crate) deadline: Instant,
}

impl Leaving<'_> {
    /// Waits while the logs are sent. If another member can take them, this ends when the endpoint fails, and after
    /// `patience` or half of the time at the latest. Otherwise it ends when nothing was delivered for `patience`.
    pub(crate) async fn send(&self, patience: Duration) {
        let began = Instant::now();
        let hand_over_at = began + patience.min(self.deadline.saturating_duration_since(began) / 2);
        let mut records = self.logs.state().lag_records;
        let mut give_up_at = began + patience;
        while records > 0 {
            self.logs.flush(SEND_INTERVAL).await;
            let now = Instant::now();
            let left = self.logs.state().lag_records;
            if left < records {
                give_up_at = give_up_at.max(self.deadline.min(now + patience));
            }
            records = left;
            let is_over = match self.destination.staying_members().is_empty() {
                true => now >= give_up_at.min(self.deadline.max(began + HAND_OVER_TIME_MIN)),
                false => now >= hand_over_at || self.logs.own.endpoint_status().is_away(),
            };
            if is_over {
                return;
            }
        }
    }

    /// Hands the undelivered records to other members, until none stays or the time is over.
    pub(crate) async fn hand_over(&self) {
        let deadline = self.deadline.max(Instant::now() + HAND_OVER_TIME_MIN);
        for log in self
            .logs
            .all()
            .iter()
            .rev()
            .filter(|log| !log.endpoint_log.is_empty())
        {
            let mut transfer = Transfer::new(self, log);
            if timeout_at(deadline, transfer.run()).await.is_err() && transfer.refusal.is_empty() {
                transfer.refusal = "the time is over (--cluster.leave-timeout)".to_owned();
            }
            let Transfer {
                handed: records,
                adopter,
                refusal: reason,
                ..
            } = transfer;
            let endpoint = log.name();
            let left = log.endpoint_log.state().lag_records;
            if records > 0 {
                tracing::info!(
                    endpoint,
                    records,
                    member = adopter,
                    "handed undelivered data to another member"
                );
            }
            if left > 0 {
                tracing::warn!(
                    endpoint,
                    records = left,
                    reason,
                    "no other member has taken the undelivered data"
                );
            }
        }
    }
}

/// The hand-over of one log.
struct Transfer<'a> {
    leaving: &'a Leaving<'a>,
    log: &'a Sender,
    id: u64,
    /// The records that are read and in no parcel yet, and the position after them.
    read: VecDeque<Record>,
    next: Position,
    /// The member that has taken the last parcel.
    adopter: Option<String>,
    handed: u64,
    /// The reason why the last parcel was not taken.
    refusal: String,
    clearance_deadline: Instant,
}

impl<'a> Transfer<'a> {
    fn new(leaving: &'a Leaving<'a>, log: &'a Sender) -> Self {
        Transfer {
            leaving,
            log,
            id: random(),
            read: VecDeque::new(),
            next: 0,
            adopter: None,
            handed: 0,
            refusal: String::new(),
            clearance_deadline: Instant::now() + CLEARANCE_PATIENCE,
        }
    }

    async fn run(&mut self) {
        loop {
            let (positions, parcel) = self.next_parcel().await;
            if positions.is_empty() || !self.pass_on(&parcel.encode()).await {
                return;
            }
            self.handed += positions.len() as u64;
            for (position, (_, piece)) in positions.into_iter().zip(&parcel.records) {
                self.log.finish(position, piece);
            }
            self.log.endpoint_log.note().await;
        }
    }

    /// Returns the next records with their positions. None are left if the result is empty.
    async fn next_parcel(&mut self) -> (Vec<Position>, Parcel) {
        let endpoint_log = &self.log.endpoint_log;
        let from = self.leaving.member.clone();
        let tenant = self.log.tenant().map(Into::into);
        let mut parcel = Parcel {
            log: self.id,
            from,
            tenant,
            records: Vec::new(),
        };
        let mut positions = Vec::new();
        let mut bytes = 0;
        while let Some(record) = self.next_record().await {
            let is_full = bytes + record.payload.len() > PARCEL_BYTES
                || !endpoint_log.is_in_window(record.position);
            if is_full && !positions.is_empty() {
                self.read.push_front(record);
                break;
            }
            let Some(piece) = endpoint_log.piece_with_series(&record).await else {
                continue;
            };
            if self.is_read_again(&piece).await {
                self.log.finish(record.position, &piece);
                continue;
            }
            bytes += record.payload.len().max(piece.body.len());
            positions.push(record.position);
            parcel.records.push((record.stamp_ms, piece));
        }
        (positions, parcel)
    }

    async fn next_record(&mut self) -> Option<Record> {
        let endpoint_log = &self.log.endpoint_log;
        while self.read.is_empty() {
            self.next = endpoint_log.next_to_send(self.next);
            if self.next >= endpoint_log.written_end() {
                return None;
            }
            for item in endpoint_log.read(self.next).await {
                self.next = item.next();
                match item {
                    Item::Record(record) if endpoint_log.is_delivered(record.position) => {}
                    Item::Record(record) => self.read.push_back(record),
                    Item::Gap(gap) => endpoint_log.lost(gap),
                }
            }
        }
        self.read.pop_front()
    }

    /// Returns true if the piece has lines of a shared file that its new owner reads again. If that is not known in
    /// time, the member that takes the piece decides.
    async fn is_read_again(&self, piece: &Piece) -> bool {
        let (Some(clearance), Some(origin)) = (self.log.clearance(), &piece.origin) else {
            return false;
        };
        clearance.waits(origin);
        loop {
            match clearance.try_clear(origin) {
                None if Instant::now() < self.clearance_deadline => {
                    tokio::time::sleep(CLEARANCE_PATIENCE / 20).await;
                }
                answer => return answer == Some(Clear::Drop),
            }
        }
    }

    /// Offers the parcel until a member takes it. Returns false if none can.
    async fn pass_on(&mut self, parcel: &[u8]) -> bool {
        if parcel.len() > REQUEST_BYTES_MAX {
            self.refusal = format!("a record is larger than {REQUEST_BYTES_MAX} bytes");
            return false;
        }
        loop {
            let mut members = self.leaving.destination.staying_members();
            if members.is_empty() {
                self.refusal = "no member with this endpoint stays".to_owned();
                return false;
            }
            members.sort_by_key(|member| Some(member) != self.adopter.as_ref());
            for member in members {
                match self.leaving.relay.send(&member, parcel).await {
                    Ok(()) => {
                        (self.adopter, self.refusal) = (Some(member), String::new());
                        return true;
                    }
                    Err(reason) => self.refusal = format!("{member}: {reason}"),
                }
            }
            tokio::time::sleep(REFUSED_WAIT).await;
        }
    }
}
