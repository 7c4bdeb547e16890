//! The bodies of requests. Every receiver reads and decompresses them here, within a limit for their size and within the
//! agent's memory budget.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use tokio::time::timeout;

use super::intake::Refusal;
use alloy_formats::{Compression, UnpackError, decompress, decompressed_len, unpack_within};
use alloy_system::memory::{Budget, Reservation, Shortage};

/// The most memory of one request, however large the budget is, unless its body may have more than an eighth of this.
const REQUEST_BYTES_MAX: usize = 512 << 20;

/// The reason why a body was not read.
#[derive(Debug)]
#[non_exhaustive]
pub enum BodyError {
    /// The body has more bytes than the limit, which is given.
    TooLarge(usize),
    /// The memory budget has no room.
    Memory(Shortage),
    /// The body is not compressed as it claims, for the given reason.
    Malformed(String),
    /// The connection has failed, for the given reason.
    Broken(String),
}

impl Display for BodyError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            BodyError::TooLarge(bytes_max) => {
                write!(formatter, "the request has more than {bytes_max} bytes")
            }
            BodyError::Memory(shortage) => shortage.fmt(formatter),
            BodyError::Malformed(reason) => formatter.write_str(reason),
            BodyError::Broken(reason) => write!(formatter, "the request was broken off: {reason}"),
        }
    }
}

/// Returns an empty reservation for a request whose body may have `bytes_max` bytes.
pub fn request_reservation(budget: &Arc<Budget>, bytes_max: usize) -> Reservation {
    budget
        .reservation()
        .at_most(bytes_max.saturating_mul(8).max(REQUEST_BYTES_MAX))
}

/// Reads a body, and reserves the bytes as they arrive. A body of one frame is not copied.
pub async fn read_body<B>(
    mut body: B,
    bytes_max: usize,
    memory: &mut Reservation,
) -> Result<Bytes, BodyError>
where
    B: hyper::body::Body<Data = Bytes, Error: Display> + Unpin,
{
    let length = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if length > bytes_max {
        return Err(BodyError::TooLarge(bytes_max));
    }
    if length > memory.bytes_max() {
        return Err(BodyError::Memory(Shortage::TooLarge(memory.bytes_max())));
    }
    let (mut first, mut all, mut bytes) = (Bytes::new(), BytesMut::new(), 0);
    let mut is_refused = false;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| BodyError::Broken(error.to_string()))?;
        let Ok(data) = frame.into_data() else {
            continue;
        };
        bytes += data.len();
        if bytes > bytes_max {
            return Err(BodyError::TooLarge(bytes_max));
        }
        if is_refused {
            continue;
        }
        // Large uploads do not wait, because they would wait for each other.
        let reserved = if memory.is_light() {
            memory.resize_soon(bytes).await
        } else {
            memory.resize(bytes)
        };
        match reserved {
            Ok(()) if bytes == data.len() => first = data,
            Ok(()) => {
                if all.is_empty() {
                    // The pages of this buffer take memory only when they are written.
                    all.reserve(length.max(bytes));
                    all.extend_from_slice(&std::mem::take(&mut first));
                }
                all.extend_from_slice(&data);
            }
            // The rest is read and discarded: many senders do not see an answer that comes before the end of their body.
            Err(Shortage::Full) => {
                (first, all, is_refused) = (Bytes::new(), BytesMut::new(), true);
                memory.resize(0).map_err(BodyError::Memory)?;
            }
            Err(shortage) => return Err(BodyError::Memory(shortage)),
        }
    }
    if is_refused {
        return Err(BodyError::Memory(Shortage::Full));
    }
    Ok(if all.is_empty() { first } else { all.freeze() })
}

/// Decompresses a body, and adds the result to the reservation as it grows.
pub fn unpack_body(
    body: Bytes,
    compression: Compression,
    bytes_max: usize,
    memory: &mut Reservation,
) -> Result<Bytes, BodyError> {
    let (before, mut reserved) = (memory.bytes(), Ok(()));
    let plain = unpack_within(body, compression, bytes_max, &mut |bytes| {
        reserved = memory.resize(before.saturating_add(bytes));
        reserved.is_ok()
    });
    reserved.map_err(BodyError::Memory)?;
    let plain = plain.map_err(|error| match error {
        UnpackError::TooLong(_) => BodyError::TooLarge(bytes_max),
        _ => BodyError::Malformed(error.to_string()),
    })?;
    if compression != Compression::None {
        memory
            .resize(before + plain.len())
            .map_err(BodyError::Memory)?;
    }
    Ok(plain)
}

/// The limits for the requests of a push receiver. Refusals name the argument that sets a limit.
pub struct RequestLimits {
    bytes_max: usize,
    bytes_argument: Option<&'static str>,
    read: Duration,
    write: Duration,
    has_timeout_arguments: bool,
}

impl RequestLimits {
    /// Creates limits for the size of a body, both as received and after decompression, for the time
    /// to receive it (`server_read_timeout`), and for the time to forward it (`server_write_timeout`).
    pub fn new(bytes_max: usize, read: Duration, write: Duration) -> Self {
        RequestLimits {
            bytes_max,
            bytes_argument: None,
            read,
            write,
            has_timeout_arguments: true,
        }
    }

    /// Names the argument that sets the size.
    pub fn with_size_argument(self, name: &'static str) -> Self {
        RequestLimits {
            bytes_argument: Some(name),
            ..self
        }
    }

    /// Notes that no argument sets the timeouts.
    pub fn with_fixed_timeouts(self) -> Self {
        RequestLimits {
            has_timeout_arguments: false,
            ..self
        }
    }

    /// Returns the maximum size of a body.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Reads the body of a request. The result contains its part of the memory budget.
    pub async fn receive(&self, body: Body) -> Result<(Bytes, Reservation), Refusal> {
        let mut memory = request_reservation(Budget::shared(), self.bytes_max);
        match timeout(self.read, read_body(body, self.bytes_max, &mut memory)).await {
            Ok(read) => Ok((read.map_err(|error| self.refusal(error))?, memory)),
            Err(_) => Err(self.late("the body did not come in time", "server_read_timeout")),
        }
    }

    /// Decompresses a body.
    pub fn unpack(
        &self,
        body: Bytes,
        compression: Compression,
        memory: &mut Reservation,
    ) -> Result<Bytes, Refusal> {
        unpack_body(body, compression, self.bytes_max, memory).map_err(|error| self.refusal(error))
    }

    /// Decompresses one block of snappy.
    pub fn unpack_snappy(&self, block: &[u8], memory: &mut Reservation) -> Result<Bytes, Refusal> {
        let length = decompressed_len(block).ok_or_else(not_snappy)?;
        if length > self.bytes_max {
            return Err(self.refusal(BodyError::TooLarge(self.bytes_max)));
        }
        memory.add(length)?;
        decompress(block).map(Bytes::from).ok_or_else(not_snappy)
    }

    /// Gives `forwarding` the time that a request has after its body has arrived.
    pub(crate) async fn in_time<T>(
        &self,
        forwarding: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let result = timeout(self.write, forwarding).await;
        result.map_err(|_| {
            self.late(
                "the receivers did not take it in time",
                "server_write_timeout",
            )
        })?
    }

    fn refusal(&self, error: BodyError) -> Refusal {
        match error {
            BodyError::TooLarge(_) => Refusal::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                with_argument(error, self.bytes_argument),
            ),
            BodyError::Memory(shortage) => shortage.into(),
            BodyError::Malformed(reason) | BodyError::Broken(reason) => Refusal::malformed(reason),
        }
    }

    /// The status is not 408, because senders discard data that was refused with any 4xx status except 429.
    fn late(&self, reason: &str, argument: &str) -> Refusal {
        Refusal::later(with_argument(
            reason,
            self.has_timeout_arguments.then_some(argument),
        ))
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

    #[tokio::test(start_paused = true)]
    async fn a_reservation_holds_what_has_arrived_until_it_is_dropped() {
        let budget = Budget::new(4096);
        let read = async |bytes: usize| {
            let mut memory = budget.reservation();
            (
                read_body(Body::from(vec![0; bytes]), 4096, &mut memory)
                    .await
                    .map(|body| body.len()),
                memory,
            )
        };
        let (length, first) = read(3000).await;
        assert_eq!((length.unwrap(), budget.used_bytes()), (3000, 3000));
        assert!(matches!(
            read(2000).await.0,
            Err(BodyError::Memory(Shortage::Full))
        ));
        assert!(matches!(
            read(4000).await.0,
            Err(BodyError::Memory(Shortage::TooLarge(3584)))
        ));
        drop(first);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn a_body_is_not_decompressed_beyond_the_budget() {
        let packed = Bytes::from(alloy_formats::compress(&[0; 10_000]));
        let unpack = |budget| {
            unpack_body(
                packed.clone(),
                Compression::Snappy,
                1 << 20,
                &mut Budget::new(budget).reservation(),
            )
        };
        assert!(matches!(
            unpack(8000),
            Err(BodyError::Memory(Shortage::TooLarge(7000)))
        ));
        assert_eq!(unpack(16_000).unwrap().len(), 10_000);
    }
}
