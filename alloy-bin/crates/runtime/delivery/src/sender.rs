//! Reads the log from the first record that is not acknowledged, and fills the lanes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use alloy_wal::{Item, Position, Record};
use bytes::Bytes;
use tokio::sync::{Mutex as AsyncMutex, Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::client::{Client, TENANT};
use super::delivery::{self, Delivery};
use super::endpoint_log::EndpointLog;
use super::lane::{Lane, Pending};
use super::order::{Gate, Index};
use super::standing::Standing;
use super::tenants::Tenants;
use super::{Clearance, Options, Piece, record};
use alloy_formats::telemetry::lane_key;

/// Maximum number of records that are being sent, over all lanes. The log's window is eight times
/// as large.
const IN_FLIGHT_MAX: usize = 8192;

/// The wait for more records after the first one, if requests wait much longer than this to fill up. Each look into
/// the log wakes a thread, which costs as much as reading a small record.
const GATHERING: Duration = Duration::from_millis(100);
/// A shorter wait while much is written, because the log keeps only some of the newest records in memory.
const SHORT_GATHERING: Duration = Duration::from_millis(20);
/// Number of bytes between two waits from which the next one is shorter.
const MANY_BYTES: usize = 256 << 10;

/// The interval at which held records are checked again.
const HELD_INTERVAL: Duration = Duration::from_millis(25);

/// Reads one log, sends its records and acknowledges them.
pub(super) struct Sender {
    pub(super) endpoint_log: Arc<EndpointLog>,
    pub(super) options: Arc<Options>,
    /// True if the log has the records of a member that has left.
    pub(super) is_adopted: bool,
    pub(super) gate: Gate,
    pub(super) index: AsyncMutex<Index>,
    delivery: Delivery,
    lanes: Vec<Lane>,
    /// The number of callers that wait until everything is delivered.
    hurrying: AtomicUsize,
    /// Notified when such a caller comes.
    hurry: Notify,
    url: String,
}

/// The tasks of a sender. They end when this is dropped.
pub(super) struct Sending {
    pub(super) log: Arc<Sender>,
    reading: JoinSet<()>,
    lanes: JoinSet<()>,
}

impl Sender {
    pub(super) fn new(endpoint_log: Arc<EndpointLog>, options: Arc<Options>) -> Self {
        let client = Client::new(options.endpoint.clone(), options.retry.on_too_many_requests);
        Sender::with_client(endpoint_log, options, Arc::new(client))
    }

    /// Creates the sender of an adopted log, which uses the connections of this one.
    pub(super) fn adopted(&self, endpoint_log: EndpointLog, options: Options) -> Self {
        let client = self.delivery.client.clone();
        Sender { is_adopted: true, ..Sender::with_client(Arc::new(endpoint_log), Arc::new(options), client) }
    }

    fn with_client(endpoint_log: Arc<EndpointLog>, options: Arc<Options>, client: Arc<Client>) -> Self {
        let delivery = Delivery {
            endpoint_log: endpoint_log.clone(),
            client,
            options: options.clone(),
            tenants: Tenants::default(),
            closing: CancellationToken::new(),
        };
        Sender {
            endpoint_log,
            is_adopted: false,
            gate: Gate::default(),
            index: AsyncMutex::default(),
            delivery,
            lanes: (0..options.batching.lanes.max(1)).map(|_| Lane::default()).collect(),
            hurrying: AtomicUsize::new(0),
            hurry: Notify::new(),
            url: options.endpoint.url.to_string(),
            options,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.options.endpoint.name
    }

    pub(super) fn clearance(&self) -> Option<&dyn Clearance> {
        self.options.clearance.as_deref()
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Returns the tenant of records that name none.
    pub(super) fn tenant(&self) -> Option<&str> {
        self.options.endpoint.headers.get(TENANT)?.to_str().ok()
    }

    pub(super) fn standing(&self) -> &Standing {
        &self.delivery.client.standing
    }

    pub(super) fn wants_newer(&self) -> bool {
        self.options.endpoint.newer_headers.is_some()
            && !self.endpoint_log.figures().newer_refused.load(Ordering::Relaxed)
    }

    /// Starts to send.
    pub(super) fn start(self: &Arc<Self>) -> Sending {
        let (mut reading, mut lanes) = (JoinSet::new(), JoinSet::new());
        for index in 0..self.lanes.len() {
            let log = self.clone();
            lanes.spawn(async move { log.lanes[index].run(&log.delivery, &log.hurrying).await });
        }
        let log = self.clone();
        reading.spawn(async move { Reader::new(&log).run().await });
        Sending { log: self.clone(), reading, lanes }
    }

    /// Sends without waiting for requests to fill up, until the records that are in the log now are
    /// delivered. Returns false if `patience` is over first.
    pub(super) async fn flush(&self, patience: Duration) -> bool {
        self.hurrying.fetch_add(1, Ordering::Relaxed);
        self.hurry.notify_one();
        self.lanes.iter().for_each(Lane::wake);
        let delivered = tokio::time::timeout(patience, self.endpoint_log.delivered()).await;
        self.hurrying.fetch_sub(1, Ordering::Relaxed);
        delivered.is_ok()
    }

    /// Acknowledges a record that another member sends.
    pub(super) fn finish(&self, position: Position, piece: &Piece) {
        delivery::acknowledge(position, piece, &self.endpoint_log, self.clearance());
    }
}

impl Sending {
    /// Begins no further request. Records that arrive from now on stay in the log.
    pub(super) fn close(&self) {
        self.log.delivery.closing.cancel();
    }

    /// Ends the tasks. Requests in flight are awaited until `deadline`: if they were cut off, their data would be sent
    /// twice. Records that the lanes have not acknowledged are read again at the next start.
    pub(super) async fn finish(mut self, deadline: Instant) -> Arc<Sender> {
        self.close();
        let answered = async { while self.lanes.join_next().await.is_some() {} };
        let _ = tokio::time::timeout_at(deadline, answered).await;
        // The tasks must end here, since each of them holds the log.
        self.lanes.shutdown().await;
        self.reading.shutdown().await;
        self.log
    }
}

/// Reads the log into the lanes. Waits while too much data is being sent.
struct Reader<'a> {
    log: &'a Sender,
    /// The bytes that may be in flight, and those of them that are free.
    room_bytes: usize,
    room: Arc<Semaphore>,
    /// The last record that each lane has got.
    last: Vec<Option<Position>>,
    /// The bytes that were read since the last wait for more.
    gathered: usize,
}

impl<'a> Reader<'a> {
    fn new(log: &'a Sender) -> Self {
        let room_bytes = log.options.batching.in_flight_bytes.clamp(IN_FLIGHT_MAX, u32::MAX as usize);
        let room = Arc::new(Semaphore::new(room_bytes));
        Reader { log, room_bytes, room, last: vec![None; log.lanes.len()], gathered: 0 }
    }

    /// Reads forever.
    async fn run(mut self) {
        let Sender { endpoint_log, gate, .. } = self.log;
        while !gate.is_ready() {
            tokio::time::sleep(HELD_INTERVAL).await;
        }
        let (mut next, mut checked): (Position, _) = (0, Instant::now());
        loop {
            if checked.elapsed() >= HELD_INTERVAL {
                self.read_again(&gate.release()).await;
                checked = Instant::now();
            }
            next = endpoint_log.next_to_send(next);
            if !endpoint_log.is_in_window(next) {
                tokio::time::sleep(HELD_INTERVAL).await;
                continue;
            }
            let items = endpoint_log.read(next).await;
            if items.is_empty() {
                self.wait_for(next).await;
            }
            for item in items {
                let end = item.next();
                if !endpoint_log.is_in_window(end - 1) && endpoint_log.next_to_send(0) < next {
                    tokio::time::sleep(HELD_INTERVAL).await;
                    break;
                }
                match item {
                    Item::Record(record) if endpoint_log.is_delivered(record.position) => {}
                    Item::Record(record) => {
                        let lane = record::lane(&record.payload).unwrap_or_default();
                        if gate.passes(lane, record.position, record.stamp_ms, self.last[self.index_of(lane)])
                        {
                            self.push(record).await;
                        }
                    }
                    Item::Gap(gap) => endpoint_log.lost(gap),
                }
                next = end;
            }
        }
    }

    /// Waits until the log has a record at this position, or until held records have to be checked.
    async fn wait_for(&mut self, position: Position) {
        let written = self.log.endpoint_log.written_behind(position);
        // Errors mean that the time is over.
        if self.log.gate.is_holding() {
            let _ = tokio::time::timeout(HELD_INTERVAL, written).await;
            return;
        }
        written.await;
        let gathering =
            if std::mem::take(&mut self.gathered) < MANY_BYTES { GATHERING } else { SHORT_GATHERING };
        let gathering = gathering.min(self.log.options.batching.deadline / 10);
        if gathering >= SHORT_GATHERING {
            let _ = tokio::time::timeout(gathering, self.log.hurry.notified()).await;
        }
    }

    /// Reads the records that were held. The positions are sorted.
    async fn read_again(&mut self, mut positions: &[Position]) {
        let endpoint_log = &self.log.endpoint_log;
        while let Some(first) = positions.first() {
            for item in endpoint_log.read(*first).await {
                let wanted =
                    positions.split_off(..positions.partition_point(|position| *position < item.next()));
                match (item, wanted) {
                    // A limit may have dropped them in the meantime.
                    (_, Some(wanted))
                        if wanted.iter().all(|position| endpoint_log.is_delivered(*position)) => {}
                    (Item::Record(record), _) => self.push(record).await,
                    (Item::Gap(gap), _) => endpoint_log.lost(gap),
                }
            }
        }
    }

    /// Puts a record into its lane.
    async fn push(&mut self, record: Record) {
        let Sender { endpoint_log, options, lanes, .. } = self.log;
        let position = record.position;
        let Some(mut piece) = endpoint_log.piece(&record).await else { return };
        drop(record);
        self.gathered += piece.body.len();
        if !piece.body.is_unique() {
            // The body is a part of a larger buffer, which it would keep until it is delivered. The records
            // of a slow lane come from many such buffers.
            piece.body = Bytes::copy_from_slice(&piece.body);
        }
        let size = (options.batching.form.weigh)(&piece.body)
            .clamp(self.room_bytes / IN_FLIGHT_MAX, self.room_bytes);
        let permits = u32::try_from(size).expect("the most fits");
        let permit = self.room.clone().acquire_many_owned(permits).await.expect("never closed");
        if let (Some(clearance), Some(origin)) = (&options.clearance, &piece.origin) {
            clearance.waits(origin);
        }
        let index = self.index_of(piece.lane);
        self.last[index] = Some(position);
        lanes[index].push(Pending {
            position: Some(position),
            piece,
            since: Instant::now(),
            _room: Some(permit),
        });
    }

    /// Returns the queue for the records of a lane. Records of release 0.1.0 have the same one as their successors,
    /// whose lane is shared.
    fn index_of(&self, lane: u64) -> usize {
        (lane_key(lane) % self.last.len() as u64) as usize
    }
}
