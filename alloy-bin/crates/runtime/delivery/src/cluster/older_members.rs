//! Logs from and to members of version 0.2.0, which know no copies. A leaving member sends its records in requests, and
//! acknowledges each when the other member has synced it, and all members know that it is there.

use std::collections::VecDeque;

use alloy_wal::{Item, Position, Record};
use anyhow::{Context as _, bail, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::time::{Instant, timeout, timeout_at};

use super::leaving::Leaving;
use super::logs::Logs;
use super::reading::is_read_again;
use super::record_batch::RecordBatch;
use crate::sending::sender::Sender;
use alloy_cluster::delivery::{CopyName, LogName};
use alloy_cluster::timeouts::{CONFIRM_TIMEOUT, DISK_TIMEOUT, RETRY_INTERVAL};
use alloy_formats::telemetry::random;
use alloy_ownership::{REQUEST_BYTES_MAX, Recipient};

/// The size at which a batch is complete. Each one waits for a sync.
const BATCH_BYTES: usize = 4 << 20;
/// The most adopted logs of an endpoint. Each has a thread, at least one segment, and 4 MiB in flight.
const ADOPTED_MAX: usize = 32;

/// Hands the undelivered records to older members. Returns the reason if some are left.
pub(super) async fn hand_over(leaving: &Leaving<'_>, deadline: Instant) -> Option<String> {
    let mut refusal = None;
    for log in leaving.logs.all().iter().rev() {
        let mut transfer = Transfer::new(leaving, log);
        // The caller finds the records that are left.
        let _ = timeout_at(deadline, transfer.run()).await;
        refusal = Some(transfer.refusal)
            .filter(|text| !text.is_empty())
            .or(refusal);
    }
    refusal
}

#[async_trait]
impl Recipient for Logs {
    async fn receive(&self, content: Bytes) -> Result<(), String> {
        let batch = RecordBatch::decode(content).ok_or("it cannot read the records")?;
        adopt(self, batch)
            .await
            .map_err(|error| format!("{error:#}"))
    }
}

/// Stores the records of a leaving member. When this returns, they are synced, and newer records of their lanes wait for
/// them on all members.
async fn adopt(logs: &Logs, batch: RecordBatch) -> anyhow::Result<()> {
    let is_running = logs.is_running.lock().await;
    let link = logs.link.get();
    let link = link.filter(|link| *is_running && link.lock().takes_logs());
    let link = link.context("its component is not running")?;
    let name = CopyName::without_original(batch.log);
    let known = logs.find(LogName::Adopted(name));
    check_room(logs, &batch, known.is_none())?;
    let log = match known {
        Some(log) => log,
        None => {
            let log = logs
                .open_adopted(name, logs.own.options.log.segment_bytes)
                .await?;
            tracing::info!(
                endpoint = log.name(),
                member = batch.from,
                "adopting the WAL of a member that leaves"
            );
            log
        }
    };
    let records = batch.records_for(logs.own.tenant());
    let accepted = log.endpoint_log.accept_stamped(&records).await;
    let open = log.endpoint_log.for_dispatcher();
    link.input(|dispatcher, _| dispatcher.handle_adopted(name, Some(open)));
    accepted?;
    let synced = timeout(DISK_TIMEOUT, log.endpoint_log.durable()).await;
    synced.context("its disk does not sync")?;
    link.announce().await;
    Ok(())
}

fn check_room(logs: &Logs, batch: &RecordBatch, is_new: bool) -> anyhow::Result<()> {
    if let Some(trouble) = logs.own.endpoint_log.disk_trouble().borrow().as_ref() {
        bail!("its WAL cannot be written: {trouble}");
    }
    ensure!(
        !is_new || logs.adopted().len() < ADOPTED_MAX,
        "it has adopted {ADOPTED_MAX} WALs already"
    );
    let state = logs.state();
    let needed = batch.bytes() + u64::from(is_new) * logs.own.options.log.segment_bytes;
    // A tenth stays for the member's own data.
    ensure!(
        state.disk_bytes + needed <= state.limit_bytes / 10 * 9,
        "its WAL has no room"
    );
    Ok(())
}

/// The hand-over of one log.
struct Transfer<'a> {
    leaving: &'a Leaving<'a>,
    log: &'a Sender,
    id: u64,
    /// The records that are read and in no batch yet, and the position after them.
    read: VecDeque<Record>,
    next: Position,
    /// The member that has taken the last batch.
    adopter: Option<String>,
    /// The reason why the last batch was not taken.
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
            refusal: String::new(),
            clearance_deadline: Instant::now() + CONFIRM_TIMEOUT,
        }
    }

    async fn run(&mut self) {
        loop {
            let (positions, batch) = self.next_batch().await;
            if positions.is_empty() || !self.pass_on(&batch.encode()).await {
                return;
            }
            for (position, (_, piece)) in positions.into_iter().zip(&batch.records) {
                self.log.finish(position, piece);
            }
            self.log.endpoint_log.note().await;
        }
    }

    /// Returns the next records with their positions. None are left if the result is empty.
    async fn next_batch(&mut self) -> (Vec<Position>, RecordBatch) {
        let endpoint_log = &self.log.endpoint_log;
        let from = self.leaving.member.clone();
        let tenant = self.log.tenant().map(Into::into);
        let mut batch = RecordBatch {
            log: self.id,
            from,
            tenant,
            records: Vec::new(),
        };
        let mut positions = Vec::new();
        let mut bytes = 0;
        while let Some(record) = self.next_record().await {
            let is_full = bytes + record.payload.len() > BATCH_BYTES
                || !endpoint_log.is_in_window(record.position);
            if is_full && !positions.is_empty() {
                self.read.push_front(record);
                break;
            }
            let Some(piece) = endpoint_log.piece_with_series(&record).await else {
                continue;
            };
            if is_read_again(self.log, &piece, self.clearance_deadline).await {
                self.log.finish(record.position, &piece);
                continue;
            }
            bytes += record.payload.len().max(piece.body.len());
            positions.push(record.position);
            batch.records.push((record.stamp_ms, piece));
        }
        (positions, batch)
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

    /// Offers the batch until a member takes it. Returns false if none can.
    async fn pass_on(&mut self, batch: &[u8]) -> bool {
        if batch.len() > REQUEST_BYTES_MAX {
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
                match self.leaving.relay.send(&member, batch).await {
                    Ok(()) => {
                        (self.adopter, self.refusal) = (Some(member), String::new());
                        return true;
                    }
                    Err(reason) => self.refusal = format!("{member}: {reason}"),
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}
