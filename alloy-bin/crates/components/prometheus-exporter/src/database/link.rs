//! The connections to PostgreSQL and Redis, and the limits of their answers.

use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use alloy_formats::telemetry::Page;
use alloy_system::memory::{Budget, Reservation};
use anyhow::{anyhow, ensure};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

/// The largest row or reply. The clients keep each one in memory as a whole. The list of 50,000 clients of Redis has 18 MB.
const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// The most text that one collector adds to a page. The statistics of 20,000 tables have 50 MB.
const PART_BYTES_MAX: usize = 64 << 20;

/// The place where a server listens.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Address {
    Tcp(String, u16),
    Unix(PathBuf),
}

/// A connection, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection that fails when a message is too large.
pub(crate) struct Link {
    stream: Box<dyn Stream>,
    meter: Meter,
}

/// The number of bytes that a link has read since its last whole message.
#[derive(Clone, Default)]
pub(crate) struct Meter(Arc<AtomicUsize>);

/// The series of one collector. They join the page only if it succeeds.
pub(crate) struct Part {
    pub(crate) page: Page,
    memory: Reservation,
}

impl Link {
    pub(crate) async fn open(address: &Address) -> io::Result<(Link, Meter)> {
        let stream: Box<dyn Stream> = match address {
            Address::Tcp(host, port) => {
                let stream = TcpStream::connect((host.as_str(), *port)).await?;
                stream.set_nodelay(true)?;
                Box::new(stream)
            }
            Address::Unix(path) => Box::new(UnixStream::connect(path).await?),
        };
        let meter = Meter::default();
        let link = Link {
            stream,
            meter: meter.clone(),
        };
        Ok((link, meter))
    }
}

impl Meter {
    pub(crate) fn handle_message(&self) {
        self.0.store(0, Relaxed);
    }

    /// Fails if the link has ended for the size of a message. The clients only report a closed connection then.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        let bytes_max = MESSAGE_BYTES_MAX.min(Budget::shared().bytes() / 4);
        ensure!(
            self.0.load(Relaxed) <= bytes_max,
            "a row or a reply has more than {bytes_max} bytes"
        );
        Ok(())
    }
}

impl Part {
    pub(crate) fn new() -> Self {
        Part {
            page: Page::default(),
            memory: Budget::shared().reservation(),
        }
    }

    /// Fails if the series are too many. Call it after each row.
    pub(crate) fn check(&mut self) -> anyhow::Result<()> {
        let bytes = self.page.bytes();
        ensure!(
            bytes <= PART_BYTES_MAX,
            "the series have more than {PART_BYTES_MAX} bytes"
        );
        // The text is copied once.
        let reserved = self.memory.resize(2 * bytes);
        reserved.map_err(|_| anyhow!("the memory budget has no room for {bytes} bytes of series"))
    }
}

impl AsyncRead for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.meter.check().map_err(io::Error::other)?;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let read = buffer.filled().len() - before;
        self.meter.0.fetch_add(read, Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Link {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Address::Tcp(host, port) => write!(formatter, "{host}:{port}"),
            Address::Unix(path) => path.display().fmt(formatter),
        }
    }
}
