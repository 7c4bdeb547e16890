//! The bodies of requests. Every receiver reads them here, within limits for their size and for the
//! memory of all requests together.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::intake::Refusal;
use alloy_formats::{Compression, UnpackError, decompress, decompressed_len, unpack};

/// The limit for the total size of all bodies that are being received, as a multiple of the largest
/// allowed body.
const LARGEST_BODIES: usize = 2;

/// A limit for memory that several requests share.
#[derive(Clone)]
pub struct Room {
    kibibytes: Arc<Semaphore>,
    bytes: usize,
}

impl Room {
    /// Creates room for this number of bytes.
    pub fn new(bytes: usize) -> Self {
        Room { kibibytes: Arc::new(Semaphore::new(kibibytes(bytes) as usize)), bytes }
    }

    /// Waits until there is room for `bytes`, which must not be more than the whole room.
    pub async fn take(&self, bytes: usize) -> OwnedSemaphorePermit {
        self.kibibytes.clone().acquire_many_owned(kibibytes(bytes)).await.expect("never closed")
    }

    /// Returns an empty reservation, which grows without waiting.
    pub fn reservation(&self) -> Reservation {
        Reservation(self.kibibytes.clone().try_acquire_many_owned(0).expect("never closed"))
    }

    /// Returns the number of bytes that requests hold.
    pub fn used_bytes(&self) -> usize {
        self.bytes.saturating_sub(self.kibibytes.available_permits() * 1024)
    }
}

/// Converts bytes to KiB, at least 1, so that every request has to wait in the queue.
fn kibibytes(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(1024).max(1)).unwrap_or(u32::MAX)
}

/// The reason why a body was not read.
#[derive(Debug)]
#[non_exhaustive]
pub enum BodyError {
    /// The body has more bytes than the limit, which is given.
    TooLarge(usize),
    /// Other requests hold the memory.
    NoRoom,
    /// The connection has failed, for the given reason.
    Broken(String),
}

impl Display for BodyError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            BodyError::TooLarge(bytes_max) => {
                write!(formatter, "the request has more than {bytes_max} bytes")
            }
            BodyError::NoRoom => {
                write!(formatter, "too many requests are under way: the receiver's memory is used up")
            }
            BodyError::Broken(reason) => write!(formatter, "the request was broken off: {reason}"),
        }
    }
}

/// A request's part of a [`Room`], which is released when the value is dropped.
pub struct Reservation(pub(super) OwnedSemaphorePermit);

impl Reservation {
    /// Grows to this number of bytes, if there is room now.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), BodyError> {
        let more = bytes.div_ceil(1024).saturating_sub(self.0.num_permits());
        if more > 0 {
            let permit =
                self.0.semaphore().clone().try_acquire_many_owned(more.try_into().unwrap_or(u32::MAX));
            self.0.merge(permit.map_err(|_| BodyError::NoRoom)?);
        }
        Ok(())
    }

    /// Reads a body, and grows with the bytes that arrive. A body of one frame is not copied.
    pub async fn read<B>(&mut self, mut body: B, bytes_max: usize) -> Result<Bytes, BodyError>
    where
        B: hyper::body::Body<Data = Bytes, Error: Display> + Unpin,
    {
        let length = body.size_hint().lower();
        if length > bytes_max as u64 {
            return Err(BodyError::TooLarge(bytes_max));
        }
        let mut first = Bytes::new();
        let mut all = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| BodyError::Broken(error.to_string()))?;
            let Ok(data) = frame.into_data() else { continue };
            let bytes = first.len() + all.len() + data.len();
            if bytes > bytes_max {
                return Err(BodyError::TooLarge(bytes_max));
            }
            self.grow_to(bytes)?;
            if first.is_empty() && all.is_empty() {
                first = data;
                continue;
            }
            if all.is_empty() {
                all.reserve((length as usize).max(bytes));
                all.extend_from_slice(&std::mem::take(&mut first));
            }
            all.extend_from_slice(&data);
        }
        Ok(if all.is_empty() { first } else { all.freeze() })
    }
}

/// The limits for the requests of a push receiver. Refusals name the argument that sets a limit.
pub struct RequestLimits {
    bytes_max: usize,
    bytes_argument: Option<&'static str>,
    read: Duration,
    write: Duration,
    has_timeout_arguments: bool,
    room: Room,
}

impl RequestLimits {
    /// Creates limits for the size of a body, both as received and after decompression, for the time
    /// to receive it (`server_read_timeout`), and for the time to forward it (`server_write_timeout`).
    pub fn new(bytes_max: usize, read: Duration, write: Duration) -> Self {
        let room = Room::new(bytes_max.saturating_mul(LARGEST_BODIES));
        RequestLimits { bytes_max, bytes_argument: None, read, write, has_timeout_arguments: true, room }
    }

    /// Names the argument that sets the size.
    pub fn with_size_argument(self, name: &'static str) -> Self {
        RequestLimits { bytes_argument: Some(name), ..self }
    }

    /// Notes that no argument sets the timeouts.
    pub fn with_fixed_timeouts(self) -> Self {
        RequestLimits { has_timeout_arguments: false, ..self }
    }

    /// Sets the memory for all bodies that are being received.
    pub fn with_room(self, room: Room) -> Self {
        RequestLimits { room, ..self }
    }

    /// Continues with the room of `earlier` if it has the same size, so that a reload does not double
    /// the memory.
    pub(super) fn after(self, earlier: &RequestLimits) -> Self {
        if self.room.bytes == earlier.room.bytes { self.with_room(earlier.room.clone()) } else { self }
    }

    /// Returns the maximum size of a body.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Reads the body of a request as soon as there is room for it.
    pub async fn receive(&self, headers: &HeaderMap, body: Body) -> Result<(Bytes, Reservation), Refusal> {
        let length =
            headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        let length: usize = length.unwrap_or(self.bytes_max);
        if length > self.bytes_max {
            return Err(self.too_large());
        }
        let read = async {
            let mut reservation = Reservation(self.room.take(length).await);
            Ok((reservation.read(body, self.bytes_max).await?, reservation))
        };
        match timeout(self.read, read).await {
            Ok(Ok(read)) => Ok(read),
            Ok(Err(BodyError::TooLarge(_))) => Err(self.too_large()),
            Ok(Err(BodyError::Broken(reason))) => Err(Refusal::malformed(reason)),
            Ok(Err(error @ BodyError::NoRoom)) => Err(Refusal::later(error.to_string())),
            Err(_) => Err(self.late("the body did not come in time", "server_read_timeout")),
        }
    }

    /// Decompresses a body.
    pub fn unpack(&self, body: Bytes, compression: Compression) -> Result<Bytes, Refusal> {
        unpack(body, compression, self.bytes_max).map_err(|error| match error {
            UnpackError::TooLong(_) => self.too_large(),
            _ => Refusal::malformed(error.to_string()),
        })
    }

    /// Returns the size of one block of snappy after decompression.
    pub fn snappy_len(&self, block: &[u8]) -> Result<usize, Refusal> {
        let length = decompressed_len(block).ok_or_else(not_snappy)?;
        if length > self.bytes_max { Err(self.too_large()) } else { Ok(length) }
    }

    /// Decompresses one block of snappy.
    pub fn unpack_snappy(&self, block: &[u8]) -> Result<Bytes, Refusal> {
        self.snappy_len(block)?;
        decompress(block).map(Bytes::from).ok_or_else(not_snappy)
    }

    /// Gives `forwarding` the time that a request has after its body has arrived.
    pub async fn in_time<T>(
        &self,
        forwarding: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let result = timeout(self.write, forwarding).await;
        result.map_err(|_| self.late("the receivers did not take it in time", "server_write_timeout"))?
    }

    fn too_large(&self) -> Refusal {
        let reason = with_argument(BodyError::TooLarge(self.bytes_max), self.bytes_argument);
        Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
    }

    /// The status is not 408, because senders discard data that was refused with any 4xx status except 429.
    fn late(&self, reason: &str, argument: &str) -> Refusal {
        Refusal::later(with_argument(reason, self.has_timeout_arguments.then_some(argument)))
    }
}

fn with_argument(reason: impl Display, argument: Option<&str>) -> String {
    match argument {
        Some(argument) => format!("{reason} ({argument})"),
        None => reason.to_string(),
    }
}

fn not_snappy() -> Refusal {
    Refusal::malformed("the body is no block of snappy")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn a_reservation_holds_what_has_arrived_until_it_is_dropped() {
        let room = Room::new(4096);
        let mut first = room.reservation();
        assert_eq!(first.read(Body::from(vec![0; 3000]), 4096).await.unwrap().len(), 3000);
        assert_eq!(room.used_bytes(), 3072);
        let refused = room.reservation().read(Body::from(vec![0; 2000]), 4096).await;
        assert!(matches!(refused, Err(BodyError::NoRoom)), "{refused:?}");
        drop(first);
        assert_eq!(room.used_bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_from_before_a_reload_count_against_the_same_memory() {
        let earlier = RequestLimits::new(1024, PATIENCE, PATIENCE);
        let held = earlier.room.take(2048).await;
        let limits = RequestLimits::new(1024, PATIENCE, PATIENCE).after(&earlier);
        let Err(refusal) = limits.receive(&HeaderMap::new(), Body::from("a")).await else {
            panic!("the room is full");
        };
        assert_eq!(refusal.reason(), "the body did not come in time (server_read_timeout)");
        drop(held);
        assert_eq!(limits.receive(&HeaderMap::new(), Body::from("a")).await.unwrap().0, "a");
    }
}
