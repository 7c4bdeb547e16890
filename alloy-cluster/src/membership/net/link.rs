//! TCP streams of frames between peers. Each peer has one connection per direction and its own
//! bounded queue, so a peer that stalls does not delay others.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::counters::{Counters, OpenStream};
use super::link_seal::{LinkKeys, LinkSeal, random_salt};
use crate::membership::wire::check::Check;
use crate::membership::wire::frame::{
    FRAME_BYTES_MAX, FRAME_TAG_BYTES, Frame, HELLO_HEAD_BYTES, Hello,
};
use crate::membership::wire::installation::Installation;
use crate::membership::wire::seal::SALT_BYTES;
use crate::membership::{Node, NodeName};

/// The channel of the message that begins a link. It has the mark of the sender's installation or 0 (8 bytes), and then the
/// incarnation (8) and the name of the member that the link is meant for. The previous release sends only the mark.
const INSTALLATION: &str = "#installation";
/// Largest number of frames that wait for one peer.
const QUEUE_FRAMES_MAX: usize = 1024;
/// Largest number of bytes that wait for one peer. At 10 MB/s, the queue of a healthy peer empties
/// in a few seconds.
const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Longest time that a peer may take to accept a connection, and to send its hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time that a peer may take to read one frame before the connection is closed.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The first and the longest pause between two attempts to connect.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// A message from the caller on another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incoming {
    /// The member that sent the message.
    pub from: NodeName,
    /// The channel that the sender chose.
    pub channel: String,
    /// The content of the message.
    pub payload: Bytes,
}

/// The names that a node sends at the start of a link.
pub(crate) struct Introduction {
    pub(crate) hello: Hello,
    pub(crate) installation: Option<Installation>,
    /// The member that the link is meant for. Another node may have its address by now.
    pub(crate) recipient: Node,
}

/// The queue of frames to one peer. Dropping the queue ends its task and closes the connection.
pub(crate) struct Outgoing {
    pub(crate) recipient: Node,
    queue: mpsc::Sender<Frame>,
    queued_bytes: Arc<AtomicUsize>,
}

impl Outgoing {
    /// Creates the queue, and the future that sends its frames.
    pub(crate) fn new(
        introduction: Introduction,
        keys: LinkKeys,
        counters: Arc<Counters>,
    ) -> (Self, impl Future<Output = ()> + use<>) {
        let (queue, frames) = mpsc::channel(QUEUE_FRAMES_MAX);
        let queued_bytes = Arc::new(AtomicUsize::new(0));
        let recipient = introduction.recipient.clone();
        let task = send_all(introduction, keys, frames, queued_bytes.clone(), counters);
        (
            Outgoing {
                recipient,
                queue,
                queued_bytes,
            },
            task,
        )
    }

    /// Queues a frame. Returns false if there is no room.
    pub(crate) fn push(&self, frame: Frame) -> bool {
        let bytes = frame.bytes();
        if bytes > FRAME_BYTES_MAX
            || self.queued_bytes.load(Ordering::Relaxed) + bytes > QUEUE_BYTES_MAX
        {
            return false;
        }
        self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_queued = self.queue.try_send(frame).is_ok();
        if !is_queued {
            self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        is_queued
    }
}

/// Sends the queued frames in order, and connects when necessary. If the connection breaks while a
/// frame is being written, the whole frame is sent again on the next connection. A frame that was
/// written completely may still be lost with the connection.
///
/// When the queue is closed and empty, this waits until the peer has read everything.
async fn send_all(
    introduction: Introduction,
    keys: LinkKeys,
    mut frames: mpsc::Receiver<Frame>,
    queued_bytes: Arc<AtomicUsize>,
    counters: Arc<Counters>,
) {
    let mut stream: Option<(Opened, OpenStream)> = None;
    while let Some(frame) = frames.recv().await {
        let mut backoff = BACKOFF_FIRST;
        loop {
            // A link with a replaced key is closed, so that a link with the new key can be opened.
            if stream
                .as_ref()
                .is_none_or(|(open, _)| is_closed(&open.stream) || !open.seal.is_current())
            {
                let opened = open_link(&introduction, &keys).await.ok();
                stream = opened.map(|open| (open, OpenStream::new(counters.clone())));
            }
            if let Some((open, _)) = &mut stream
                && let Ok(Ok(())) = timeout(
                    WRITE_TIMEOUT,
                    write_frame(&mut open.stream, &mut open.seal, &frame),
                )
                .await
            {
                break;
            }
            stream = None;
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
        counters.frames_sent.fetch_add(1, Ordering::Relaxed);
        counters
            .frame_bytes_sent
            .fetch_add(frame.bytes() as u64, Ordering::Relaxed);
        queued_bytes.fetch_sub(frame.bytes(), Ordering::Relaxed);
    }
    if let Some((mut open, _)) = stream {
        // The peer closes the connection after the last frame.
        let _closed_already = open.stream.shutdown().await;
        let _end = open.stream.read(&mut [0]).await;
    }
}

/// Returns true if the peer has closed the connection. The peer never sends anything on a
/// connection that we opened, so readable data can only mean its end. Without this check, the first
/// frame after a restart of the peer would be lost in the old connection.
fn is_closed(stream: &TcpStream) -> bool {
    !matches!(stream.try_read(&mut [0]), Err(error) if error.kind() == io::ErrorKind::WouldBlock)
}

/// A connection on which the hello has been sent.
struct Opened {
    stream: TcpStream,
    seal: LinkSeal,
}

/// Connects, and tells the peer the installation of this node and the name of the recipient.
async fn open_link(introduction: &Introduction, keys: &LinkKeys) -> io::Result<Opened> {
    let recipient = &introduction.recipient;
    let mut open = connect(recipient.address, &introduction.hello, keys).await?;
    let mark = introduction.installation.map_or(0, Installation::mark);
    let numbers = [mark, recipient.incarnation].map(u64::to_le_bytes);
    let frame = Frame::Message {
        channel: INSTALLATION.to_owned(),
        payload: [numbers.as_flattened(), recipient.name.as_str().as_bytes()]
            .concat()
            .into(),
    };
    write_frame(&mut open.stream, &mut open.seal, &frame).await?;
    Ok(open)
}

async fn connect(address: SocketAddr, hello: &Hello, keys: &LinkKeys) -> io::Result<Opened> {
    let mut stream = timeout(HELLO_TIMEOUT, TcpStream::connect(address)).await??;
    stream.set_nodelay(true)?;
    let hello = Hello {
        key_id: keys.key_id(),
        ..hello.clone()
    };
    let key_id = hello.key_id;
    let mut salt = [0; SALT_BYTES];
    let mut hello = hello.encode().to_vec();
    if key_id != 0 {
        salt = random_salt()?;
        hello.extend_from_slice(&salt);
    }
    stream.write_all(&hello).await?;
    Ok(Opened {
        stream,
        seal: LinkSeal::new(keys.clone(), key_id, salt, hello.into()),
    })
}

async fn write_frame(stream: &mut TcpStream, seal: &mut LinkSeal, frame: &Frame) -> io::Result<()> {
    let (head, payload) = frame.encode();
    if seal.is_open() {
        stream.write_all(&head).await?;
        return stream.write_all(&payload).await;
    }
    let plain = [&head[4..], &payload].concat();
    let sealed = seal
        .seal(&plain)
        .ok_or_else(|| io::Error::other("the key is gone"))?;
    stream
        .write_all(&(sealed.len() as u32).to_le_bytes())
        .await?;
    stream.write_all(&sealed).await
}

/// Asks a node about faults between it and this node. Returns `None` if it closes the connection instead of giving an
/// answer, as members of version 1 do.
pub(crate) async fn ask(
    address: SocketAddr,
    hello: &Hello,
    keys: &LinkKeys,
    question: Check,
) -> io::Result<Option<Check>> {
    let Opened {
        mut stream,
        mut seal,
    } = connect(address, hello, keys).await?;
    let mut opposite = seal.opposite();
    let answer = async {
        write_frame(&mut stream, &mut seal, &Frame::Check(question.encode()))
            .await
            .ok()?;
        match read_frame(&mut BufReader::new(stream), keys, &mut opposite).await {
            Ok(Frame::Check(answer)) => Check::decode(&answer).ok(),
            _ => None,
        }
    };
    Ok(timeout(HELLO_TIMEOUT, answer).await?)
}

/// An event that a link reports to the driver.
pub(crate) enum LinkEvent {
    /// A peer has sent a valid hello and its first frame on this link.
    Opened { link: u64, hello: Hello },
    /// The full state of a peer has arrived.
    State { from: NodeName, payload: Bytes },
    /// A node has asked about faults between it and this node.
    Asked {
        question: Check,
        answer: oneshot::Sender<Check>,
    },
}

/// The data that the task of every incoming link needs.
#[derive(Clone)]
pub(crate) struct Receiver {
    pub(crate) me: NodeName,
    /// The incarnation with which this node has started.
    pub(crate) incarnation: u64,
    pub(crate) cluster: u64,
    pub(crate) installation: Option<Installation>,
    pub(crate) keys: LinkKeys,
    pub(crate) driver: mpsc::Sender<LinkEvent>,
    pub(crate) caller: mpsc::Sender<Incoming>,
    pub(crate) counters: Arc<Counters>,
}

/// Reads a link until it ends. States go to the driver, and messages go to the caller.
pub(crate) async fn receive_all(stream: TcpStream, link: u64, receiver: Receiver) {
    let Receiver {
        me,
        incarnation,
        cluster,
        installation,
        keys,
        driver,
        caller,
        counters,
    } = receiver;
    let mut stream = BufReader::new(stream);
    let (hello, mut seal) = match timeout(HELLO_TIMEOUT, read_hello(&mut stream, &keys)).await {
        Ok(Ok((hello, seal))) if hello.cluster == cluster && hello.name != me => (hello, seal),
        greeted => {
            let is_mine = greeted.is_ok_and(|hello| hello.is_ok_and(|(hello, _)| hello.name == me));
            counters
                .links_to_self
                .fetch_add(u64::from(is_mine), Ordering::Relaxed);
            counters.links_refused.fetch_add(1, Ordering::Relaxed);
            return;
        }
    };
    let from = hello.name.clone();
    let _counted = OpenStream::new(counters.clone());
    // The first frame proves that the sender has a key. Before that, the name in the hello is only
    // a claim.
    let mut hello = Some(hello);
    while let Ok(frame) = read_frame(&mut stream, &keys, &mut seal).await {
        if let Frame::Check(question) = frame {
            let _ended = answer(
                stream.get_mut(),
                &mut seal.opposite(),
                &driver,
                &from,
                &question,
            )
            .await;
            return;
        }
        if let Frame::Message { channel, payload } = &frame
            && channel == INSTALLATION
        {
            let mut rest = &payload[..];
            let marks = installation.zip(rest.try_get_u64_le().ok());
            // The incarnation of this process can have grown since its start, so only an earlier one is another process.
            let meant = rest.try_get_u64_le();
            let is_for_another =
                meant.is_ok_and(|meant| meant < incarnation || rest != me.as_str().as_bytes());
            if is_for_another || marks.is_some_and(|(mine, theirs)| mine.refuses(theirs)) {
                counters.links_refused.fetch_add(1, Ordering::Relaxed);
                return;
            }
            continue;
        }
        if let Some(hello) = hello.take()
            && driver
                .send(LinkEvent::Opened { link, hello })
                .await
                .is_err()
        {
            return;
        }
        counters.frames_received.fetch_add(1, Ordering::Relaxed);
        counters
            .frame_bytes_received
            .fetch_add(frame.bytes() as u64, Ordering::Relaxed);
        let is_taken = match frame {
            Frame::State(payload) => driver
                .send(LinkEvent::State {
                    from: from.clone(),
                    payload,
                })
                .await
                .is_ok(),
            Frame::Message { channel, payload } => {
                // If the caller no longer reads messages, the link still serves the membership
                // protocol.
                let _closed = caller
                    .send(Incoming {
                        from: from.clone(),
                        channel,
                        payload,
                    })
                    .await;
                true
            }
            Frame::Check(_) | Frame::Unknown { .. } => true,
        };
        if !is_taken {
            return;
        }
    }
}

/// Answers the question of another node.
async fn answer(
    stream: &mut TcpStream,
    seal: &mut LinkSeal,
    driver: &mpsc::Sender<LinkEvent>,
    from: &NodeName,
    question: &[u8],
) -> Option<()> {
    let question = Check::decode(question)
        .ok()
        .filter(|question| question.name == *from)?;
    let (answer, answered) = oneshot::channel();
    driver
        .send(LinkEvent::Asked { question, answer })
        .await
        .ok()?;
    let answer = Frame::Check(answered.await.ok()?.encode());
    timeout(HELLO_TIMEOUT, write_frame(stream, seal, &answer))
        .await
        .ok()?
        .ok()
}

/// Reads a hello. Refuses links whose key is not in the ring.
async fn read_hello(
    stream: &mut BufReader<TcpStream>,
    keys: &LinkKeys,
) -> io::Result<(Hello, LinkSeal)> {
    let mut bytes = vec![0; HELLO_HEAD_BYTES];
    stream.read_exact(&mut bytes).await?;
    let name_bytes = usize::from(bytes[HELLO_HEAD_BYTES - 1]);
    bytes.resize(HELLO_HEAD_BYTES + name_bytes, 0);
    stream.read_exact(&mut bytes[HELLO_HEAD_BYTES..]).await?;
    let hello = Hello::decode(&bytes).map_err(io::Error::other)?;
    if !keys.takes(hello.key_id) {
        return Err(io::Error::other("a link without a key of the ring"));
    }
    let mut salt = [0; SALT_BYTES];
    if hello.key_id != 0 {
        stream.read_exact(&mut salt).await?;
        bytes.extend_from_slice(&salt);
    }
    let seal = LinkSeal::new(keys.clone(), hello.key_id, salt, bytes.into());
    Ok((hello, seal))
}

async fn read_frame(
    stream: &mut BufReader<TcpStream>,
    keys: &LinkKeys,
    seal: &mut LinkSeal,
) -> io::Result<Frame> {
    let len = stream.read_u32_le().await? as usize;
    if len > FRAME_BYTES_MAX + FRAME_TAG_BYTES {
        return Err(io::Error::other("a frame is longer than allowed"));
    }
    // The buffer grows only with the bytes that arrive, so a large length alone does not use
    // memory.
    let mut bytes = Vec::with_capacity(len.min(64 * 1024));
    let read = stream.take(len as u64).read_to_end(&mut bytes).await?;
    if read < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    if seal.is_open() {
        // Keys may have been set after the link was opened.
        return match keys.takes(0) {
            true => Frame::decode(bytes.into()).map_err(io::Error::other),
            false => Err(io::Error::other(
                "a link in the clear, which is refused by now",
            )),
        };
    }
    let plain = seal
        .open(&bytes)
        .ok_or_else(|| io::Error::other("a frame that is not the next of this link"))?;
    if seal.is_first_frame() && !keys.is_first(seal.salt()) {
        return Err(io::Error::other("a link that was there before"));
    }
    Frame::decode(plain.into()).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU8;

    use super::*;
    use crate::membership::wire::packet::cluster_hash;
    use crate::membership::wire::recorded::recorded;
    use crate::membership::wire::seal::KeyRing;

    /// The bytes of a link are the same as in the recording.
    #[tokio::test]
    async fn links_of_0_1_0_are_read_and_written() {
        for (name, key_id) in [("link/plain", 0), ("link/sealed", 3)] {
            let ring = NonZeroU8::new(key_id).map(|id| KeyRing::new(id, [7; 32]));
            let keys = LinkKeys::new(ring);
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
                .await
                .expect("bound");
            let address = listener.local_addr().expect("bound");
            let mut sender = TcpStream::connect(address).await.expect("connected");
            let (receiver, _) = listener.accept().await.expect("accepted");
            sender.write_all(&recorded(name)).await.expect("sent");
            drop(sender);
            let mut stream = BufReader::new(receiver);
            let (hello, mut seal) = read_hello(&mut stream, &keys).await.expect("a hello");
            let cluster = cluster_hash("recorded");
            let expected = Hello {
                key_id,
                cluster,
                incarnation: 1_766_000_000_001,
                name: "a".into(),
            };
            assert_eq!(hello, expected, "{name}");
            let mut again = hello.encode().to_vec();
            for frame in [
                Frame::State(Bytes::from_static(b"a state")),
                Frame::Message {
                    channel: "targets".into(),
                    payload: Bytes::from_static(b"a message"),
                },
            ] {
                let read = read_frame(&mut stream, &keys, &mut seal)
                    .await
                    .expect("a frame");
                assert_eq!(read, frame, "{name}");
                let (head, payload) = frame.encode();
                again.extend_from_slice(&[head, payload].concat());
            }
            assert!(key_id != 0 || again == recorded(name), "{name}");
        }
    }
}
