//! A UDP port for messages.
//!
//! Nothing can hold back a sender of datagrams. When the receivers accept no lines, datagrams wait in
//! the queue and in the kernel's buffer, and further ones are lost: the kernel counts them.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::arguments::Socket;
use crate::framing::{Frame, Frames, Rest};
use crate::intake::{Intake, Sender};
use crate::names::SenderNames;

/// The most datagrams that are forwarded at once.
const BATCH_MAX: usize = 1000;

/// A datagram, and whether its end is missing.
type Datagram = (SocketAddr, Bytes, bool);

/// Receives datagrams until `stop` is cancelled, then those that the kernel already has.
pub(crate) async fn serve(
    udp: UdpSocket,
    intake: Arc<Intake>,
    index: usize,
    socket: &Socket,
    stop: CancellationToken,
) {
    alloy_server::datagrams::enlarge_buffer(&udp);
    let (queue, waiting) = mpsc::channel(socket.queue);
    let receive = async move {
        let mut buffer = vec![0; socket.bytes_max + 1];
        loop {
            let received = tokio::select! {
                received = udp.recv_from(&mut buffer) => received,
                () = stop.cancelled() => break,
            };
            match received {
                Ok((length, from)) => _ = queue.send(datagram(&buffer[..length], from, socket)).await,
                Err(error) => tracing::debug!(%error, "cannot receive a datagram"),
            }
        }
        while let Ok((length, from)) = udp.try_recv_from(&mut buffer) {
            let _ = queue.send(datagram(&buffer[..length], from, socket)).await;
        }
    };
    tokio::join!(receive, forward(waiting, intake, index, socket));
}

fn datagram(bytes: &[u8], from: SocketAddr, socket: &Socket) -> Datagram {
    let length = bytes.len().min(socket.bytes_max);
    (from, Bytes::copy_from_slice(&bytes[..length]), length < bytes.len())
}

async fn forward(mut waiting: mpsc::Receiver<Datagram>, intake: Arc<Intake>, index: usize, socket: &Socket) {
    let mut known = SenderNames::new(socket.names);
    let mut datagrams = Vec::new();
    while waiting.recv_many(&mut datagrams, BATCH_MAX).await > 0 {
        let has_rules = !intake.now().rules.is_empty();
        let mut messages = Vec::new();
        for (from, bytes, is_cut) in datagrams.drain(..) {
            let address = from.ip().to_canonical();
            let names = if has_rules { known.names(address).await } else { Arc::default() };
            let sender = Sender { address, names };
            let mut frames = Frames::new(socket.bytes_max, socket.end, socket.format.is_raw());
            frames.buffer.extend_from_slice(&bytes);
            let mut all: Vec<Frame> = std::iter::from_fn(|| frames.next(Rest::Ended)).collect();
            if is_cut && let Some(Frame::Whole(last)) = all.last() {
                let last = last.clone();
                all.pop();
                all.push(Frame::Cut(last));
            }
            messages.extend(all.into_iter().map(|frame| (sender.clone(), frame)));
        }
        intake.take(index, &messages).await;
    }
}
