//! The connections of a TCP listener.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::BytesMut;

use alloy_server::Tls;
use alloy_server::streams::{Messages, Rest, StreamPort};

use crate::arguments::Socket;
use crate::framing::Frames;
use crate::intake::Intake;

/// A listener with everything that it needs.
pub(crate) struct Port {
    pub(crate) intake: Arc<Intake>,
    /// The index of the `listener` block.
    pub(crate) index: usize,
    pub(crate) socket: Socket,
    pub(crate) tls: Option<Arc<Tls>>,
}

/// The messages of one connection.
pub(crate) struct Connection {
    port: Arc<Port>,
    sender: IpAddr,
    frames: Frames,
}

impl Port {
    /// Returns the server of the connections.
    pub(crate) fn over_tcp(self: Arc<Self>) -> Arc<StreamPort<Connection>> {
        Arc::new(StreamPort {
            id: self.intake.id.clone(),
            tls: self.tls.clone(),
            idle_timeout: self.socket.idle_timeout,
            open: Box::new(move |peer, _| Connection::new(self.clone(), peer.ip().to_canonical())),
        })
    }
}

impl Connection {
    fn new(port: Arc<Port>, sender: IpAddr) -> Self {
        // The lookup of the name begins before the first message.
        port.intake.sender(sender);
        port.intake.metrics.connections.fetch_add(1, Relaxed);
        let frames = Frames::new(
            port.socket.bytes_max,
            port.socket.end,
            port.socket.format.is_raw(),
        );
        Connection {
            port,
            sender,
            frames,
        }
    }
}

impl Messages for Connection {
    fn buffer(&mut self) -> &mut BytesMut {
        &mut self.frames.buffer
    }

    async fn take(&mut self, rest: Rest) {
        let sender = self.port.intake.sender(self.sender);
        let messages: Vec<_> = std::iter::from_fn(|| self.frames.next(rest))
            .map(|frame| (sender.clone(), frame))
            .collect();
        if !messages.is_empty() {
            self.port.intake.take(self.port.index, &messages).await;
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.port.intake.metrics.connections.fetch_sub(1, Relaxed);
    }
}
