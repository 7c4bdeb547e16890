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
use crate::framing::{Frame, Frames};
use crate::intake::Intake;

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
    let overruns = alloy_server::datagrams::watch(udp.local_addr().ok(), stop.clone());
    let (queue, waiting) = mpsc::channel(socket.queue);
    let receive = async move {
        let mut buffer = vec![0; socket.bytes_max + 1];
        loop {
            let received = tokio::select! {
                received = udp.recv_from(&mut buffer) => received,
                () = stop.cancelled() => break,
            };
            match received {
                Ok((length, from)) => {
                    _ = queue.send(datagram(&buffer[..length], from, socket)).await
                }
                Err(error) => tracing::debug!(%error, "cannot receive a datagram"),
            }
        }
        while let Ok((length, from)) = udp.try_recv_from(&mut buffer) {
            let _ = queue.send(datagram(&buffer[..length], from, socket)).await;
        }
    };
    tokio::join!(receive, forward(waiting, intake, index, socket), overruns);
}

fn datagram(bytes: &[u8], from: SocketAddr, socket: &Socket) -> Datagram {
    let length = bytes.len().min(socket.bytes_max);
    (
        from,
        Bytes::copy_from_slice(&bytes[..length]),
        length < bytes.len(),
    )
}

async fn forward(
    mut waiting: mpsc::Receiver<Datagram>,
    intake: Arc<Intake>,
    index: usize,
    socket: &Socket,
) {
    let mut datagrams = Vec::new();
    while waiting.recv_many(&mut datagrams, BATCH_MAX).await > 0 {
        let mut messages = Vec::new();
        for (from, bytes, is_cut) in datagrams.drain(..) {
            let sender = intake.sender(from.ip().to_canonical());
            let mut all = Frames::new(socket.bytes_max, socket.end, socket.format.is_raw())
                .of_datagram(&bytes);
            if is_cut
                && let Some(last) = all.last_mut()
                && let Frame::Whole(bytes) = last
            {
                *last = Frame::Cut(bytes.clone());
            }
            messages.extend(all.into_iter().map(|frame| (sender.clone(), frame)));
        }
        intake.take(index, &messages).await;
    }
}
