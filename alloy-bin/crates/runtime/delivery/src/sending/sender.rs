//! Sends the records of one log: the tasks that read it and that run its lanes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_config::ShownUrl;
use alloy_wal::{Position, Record};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::aside;
use super::client::Client;
use super::delivery::Delivery;
use super::endpoint_status::EndpointStatus;
use super::reader::Reader;
use crate::wal::endpoint_log::{EndpointLog, Segments};
use crate::wal::refused::Store;
use crate::wal::set_aside::{SetAside, without_prefix};
use crate::{Clearance, Options, Piece};
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_ownership::lock;

/// Reads one log, sends its records and acknowledges them.
pub(crate) struct Sender {
    pub(crate) endpoint_log: Arc<EndpointLog>,
    pub(crate) options: Arc<Options>,
    /// True if the log has the records of a member that has left.
    pub(crate) is_adopted: bool,
    /// The end of the endpoint's own log when this one was opened.
    pub(super) own_end_at_first: Position,
    pub(crate) delivery: Delivery,
    /// The number of callers that wait until everything is delivered.
    pub(crate) flushes: watch::Sender<usize>,
    /// Notified when such a caller comes.
    pub(crate) hurry: Notify,
    /// The end of the log when sending began. Parts of earlier records may have been sent before.
    pub(super) first_new: AtomicU64,
    url: String,
}

/// The tasks of a sender. They end when this is dropped.
pub(crate) struct Sending {
    pub(crate) log: Arc<Sender>,
    reading: JoinSet<()>,
    /// The reader starts the task of a lane with its first record.
    lanes: Arc<Mutex<JoinSet<()>>>,
}

impl Sender {
    pub(crate) fn new(
        endpoint_log: Arc<EndpointLog>,
        options: Arc<Options>,
    ) -> anyhow::Result<Self> {
        let store = Store::new(&options, &endpoint_log.state());
        let set_aside = SetAside::open(endpoint_log.clone(), &options, options.policy.segments)?;
        let client = Arc::new(Client::new(&options, store, set_aside));
        Ok(Sender::of(Delivery::new(endpoint_log, client, options)))
    }

    /// Creates the sender of an adopted log, which uses the connections of this one.
    pub(crate) fn adopted(&self, endpoint_log: EndpointLog, options: Options) -> Self {
        let client = &self.delivery.client;
        let delivery = Delivery::new(Arc::new(endpoint_log), client.clone(), Arc::new(options));
        Sender {
            is_adopted: true,
            ..Sender::of(delivery)
        }
    }

    /// Creates the sender of the data that is set aside, which uses the connections of this one.
    pub(super) fn of_set_aside(&self, log: Arc<EndpointLog>) -> Self {
        let client = &self.delivery.client;
        let options = Arc::new(client.set_aside.options.clone());
        let mut delivery = Delivery::new(log, client.clone(), options);
        delivery.is_aside = true;
        Sender::of(delivery)
    }

    fn of(delivery: Delivery) -> Self {
        let endpoint_log = delivery.endpoint_log.clone();
        let options = delivery.options.clone();
        Sender {
            endpoint_log,
            is_adopted: false,
            own_end_at_first: delivery.client.set_aside.own().written_end(),
            delivery,
            flushes: watch::Sender::new(0),
            hurry: Notify::new(),
            first_new: AtomicU64::new(0),
            url: ShownUrl(&options.endpoint.url).to_string(),
            options,
        }
    }

    pub(crate) fn segments(&self) -> Segments {
        self.delivery.options.policy.segments
    }

    pub(crate) fn name(&self) -> &str {
        &self.options.endpoint.name
    }

    pub(crate) fn clearance(&self) -> Option<&dyn Clearance> {
        self.options.clearance.as_deref()
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Returns the tenant of records that name none.
    pub(crate) fn tenant(&self) -> Option<&str> {
        // The value was made of a text. `HeaderValue::to_str` would refuse all but ASCII.
        let endpoint = &self.options.endpoint;
        str::from_utf8(endpoint.headers.get(endpoint.tenant_header())?.as_bytes()).ok()
    }

    pub(crate) fn endpoint_status(&self) -> &EndpointStatus {
        &self.delivery.client.endpoint_status
    }

    pub(crate) fn set_aside(&self) -> &Arc<SetAside> {
        &self.delivery.client.set_aside
    }

    /// Writes the metrics of the endpoint's answers.
    pub(crate) fn collect(&self, page: &mut Page, labels: &[(&str, &str)]) {
        self.endpoint_status().collect(page, labels);
        page.labelled(labels, |page| {
            write_metrics! { page,
                /// Items that count as sent, of requests that the endpoint stored in part without saying how much it refused.
                counter("alloy_endpoint_uncertain_items_total") = self.delivery.client.uncertain_items,
                /// Items that wait apart from the others, because the endpoint keeps failing for their tenant, or they are sent again.
                gauge("alloy_endpoint_set_aside_items") = self.set_aside().items(),
            }
        });
    }

    /// Starts to send.
    pub(crate) fn start(self: &Arc<Self>) -> Sending {
        self.delivery.closing.renew();
        self.endpoint_log.account.read_again();
        self.first_new
            .store(self.endpoint_log.written_end(), Ordering::Relaxed);
        let mut reading = JoinSet::new();
        let lanes: Arc<Mutex<JoinSet<()>>> = Arc::default();
        reading.spawn(alloy_system::essential(
            Reader::new(self.clone(), Arc::clone(&lanes)).run(),
        ));
        if !self.is_adopted && !self.delivery.is_aside {
            let store = self.delivery.client.store.clone();
            let endpoint_log = self.endpoint_log.clone();
            let maintaining = store.maintain(endpoint_log, self.set_aside().clone());
            reading.spawn(alloy_system::essential(maintaining));
            lock(&lanes).spawn(alloy_system::essential(aside::run(self.clone())));
        }
        Sending {
            log: self.clone(),
            reading,
            lanes,
        }
    }

    /// Sends without waiting for requests to fill up, until the records that are in the log now are
    /// delivered. Returns false if `patience` is over first.
    pub(crate) async fn flush(&self, patience: Duration) -> bool {
        self.flush_unless(patience, std::future::pending()).await
    }

    /// Does the same as [`Sender::flush`] for keys that move. Nobody scrapes a target meanwhile, and its next samples of
    /// remote write wait for the older ones. So that flush ends at the first failure. Other data would be repeated or overtaken.
    pub(crate) async fn flush_for_handover(&self, patience: Duration) -> bool {
        if !self.delivery.options.policy.has_series {
            return self.flush(patience).await;
        }
        let outage = self.endpoint_status().wait_for_outage();
        self.flush_unless(patience, outage).await
    }

    async fn flush_unless(&self, patience: Duration, end: impl Future<Output = ()>) -> bool {
        self.flushes.send_modify(|flushes| *flushes += 1);
        self.hurry.notify_one();
        let delivering = tokio::time::timeout(patience, self.endpoint_log.delivered());
        let is_delivered = tokio::select! {
            biased;
            delivered = delivering => delivered.is_ok(),
            () = end => false,
        };
        self.flushes.send_modify(|flushes| *flushes -= 1);
        if let Some(files) = &self.delivery.files {
            // A handover follows. The next owner repeats each batch that is not reported as delivered.
            files.wait_for_reports();
        }
        is_delivered
    }

    /// Returns the piece of a record. If there is none, this is reported, and the record acknowledged.
    pub(super) async fn piece(&self, record: &Record) -> Option<Piece> {
        let piece = self.endpoint_log.piece(record).await?;
        Some(match self.delivery.is_aside {
            true => without_prefix(piece),
            false => piece,
        })
    }

    /// Acknowledges a record that another member has adopted.
    pub(crate) fn release(&self, record: &Record) {
        match Piece::decode(&record.payload) {
            Some((piece, _)) => self.finish(record.position, &piece),
            None => self.endpoint_log.acknowledge(record.position),
        }
    }

    /// Acknowledges a record that another member sends.
    pub(crate) fn finish(&self, position: Position, piece: &Piece) {
        self.endpoint_log.account.read(piece.items.into());
        self.delivery.leave_to_other(Some(position), piece);
    }
}

impl Sending {
    /// Begins no further request. Records that arrive from now on stay in the log.
    pub(crate) fn close(&self) {
        self.log.delivery.closing.cancel();
    }

    /// Ends the tasks. Requests in flight are awaited until `deadline`: if they were cut off, their data would be sent
    /// twice. Records that the lanes have not acknowledged are read again at the next start.
    pub(crate) async fn finish(mut self, deadline: Instant) {
        self.close();
        // The tasks must end here, since each of them holds the log.
        self.reading.shutdown().await;
        let mut lanes = std::mem::take(&mut *lock(&self.lanes));
        let answered = async { while lanes.join_next().await.is_some() {} };
        let _ = tokio::time::timeout_at(deadline, answered).await;
        lanes.shutdown().await;
    }
}
