//! [`Appender`] and [`Writer`]: appending from async tasks. The tasks only wait, and one thread of
//! the caller does all work that blocks.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::task::{Poll, Waker};

use crate::{Error, Position, Result, Wal};

/// The largest number of batches that share one sync, so that the first of them is answered even
/// if new ones never stop coming.
const GROUP_MAX: usize = 4096;

/// Appends to a log from async tasks of any runtime, without blocking their threads. It is cheap to
/// clone.
///
/// [`append`](Appender::append) returns when the records are durable. So progress that a task saves
/// afterwards is never ahead of the log, not even after a power loss.
///
/// ```
/// use std::{sync::Arc, thread};
/// use alloy_wal::{Appender, Log, Options, Wal};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// let log = Arc::new(Log::open(directory.path(), Options::default())?);
/// let (appender, writer) = Appender::new(log.clone());
/// thread::spawn(|| writer.run());
///
/// let positions = appender.append(&[b"one", b"two"], 0).await?;
/// assert_eq!(log.watermarks().durable, positions.end);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Appender {
    /// Each waiting call has one entry. The call owns its records, so cancelling it frees them.
    requests: mpsc::Sender<Request>,
}

/// Writes and syncs the batches of an [`Appender`], on a thread that the caller provides.
#[must_use = "appends wait until `run` is called"]
pub struct Writer {
    log: Box<dyn Wal>,
    requests: mpsc::Receiver<Request>,
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Writer({:?})", self.log.watermarks())
    }
}

/// A waiting call of `append`, as the writer sees it. Dropping it wakes the call.
struct Request(Weak<Mutex<Call>>);

struct Call {
    batch: Vec<Vec<u8>>,
    stamp_ms: u64,
    result: Option<Result<Range<Position>>>,
    waker: Option<Waker>,
}

impl Appender {
    /// Returns an appender for any [`Wal`], usually an `Arc<Log>`, and the writer that the caller has to [run](Writer::run).
    pub fn new(log: impl Wal) -> (Appender, Writer) {
        let log = Box::new(log);
        let (sender, requests) = mpsc::channel();
        (Appender { requests: sender }, Writer { log, requests })
    }

    /// Appends the batch, and returns its positions when it is durable. Calls that wait at the same
    /// time share one sync. If the future is dropped, the batch may or may not be appended.
    ///
    /// # Errors
    /// - The errors of [`Wal::append_written`]. If the log or the disk [is full](Error::is_full), the
    ///   batch is not in the log: repeat the call later.
    /// - [`Error::NotDurable`] if the batch is in the log, but the sync has failed.
    /// - [`Error::WriterGone`] if the writer was dropped or has panicked.
    pub async fn append(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        let call = Arc::new(Mutex::new(Call {
            batch: batch.iter().map(|record| record.to_vec()).collect(),
            stamp_ms,
            result: None,
            waker: None,
        }));
        let sent = self.requests.send(Request(Arc::downgrade(&call)));
        sent.map_err(|_| Error::WriterGone)?;
        poll_fn(|context| {
            let mut call = lock(&call);
            call.waker = Some(context.waker().clone());
            call.result.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Writer {
    /// Serves the appender until all its clones are dropped. The call blocks, so give it a thread.
    pub fn run(self) {
        while let Ok(first) = self.requests.recv() {
            let group = std::iter::once(first).chain(self.requests.try_iter());
            let written: Vec<_> = group
                .take(GROUP_MAX)
                .filter_map(|request| self.write(request))
                .collect();
            // The first of these calls syncs for all.
            for (request, positions) in written {
                request.answer(match self.log.wait_durable(positions.end) {
                    Ok(_) => Ok(positions),
                    Err(error) => Err(Error::NotDurable {
                        positions,
                        source: Box::new(error),
                    }),
                });
            }
        }
    }

    /// Writes the batch of a call. Returns `None` if the call was cancelled, or has got an error.
    fn write(&self, request: Request) -> Option<(Request, Range<Position>)> {
        let (batch, stamp_ms) = {
            let call = request.0.upgrade()?;
            let mut call = lock(&call);
            (std::mem::take(&mut call.batch), call.stamp_ms)
        };
        let batch: Vec<&[u8]> = batch.iter().map(Vec::as_slice).collect();
        match self.log.append_written(&batch, stamp_ms) {
            Ok(positions) | Err(Error::StillStaged { positions, .. }) => Some((request, positions)),
            Err(error) => {
                request.answer(Err(error));
                None
            }
        }
    }
}

impl Request {
    fn answer(mut self, result: Result<Range<Position>>) {
        self.finish(result);
    }

    /// Gives the call its result and wakes it, unless it is cancelled or has one.
    fn finish(&mut self, result: Result<Range<Position>>) {
        let Some(call) = std::mem::take(&mut self.0).upgrade() else {
            return;
        };
        let mut call = lock(&call);
        call.result = Some(result);
        let waker = call.waker.take();
        drop(call);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.finish(Err(Error::WriterGone));
    }
}

fn lock(call: &Mutex<Call>) -> MutexGuard<'_, Call> {
    call.lock().unwrap_or_else(PoisonError::into_inner)
}
