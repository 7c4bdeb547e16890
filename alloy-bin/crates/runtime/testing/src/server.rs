//! An HTTP/1.1 server on the loopback address that can go down and come back on the same port.

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, combinators::BoxBody};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The body of an answer.
pub type Body = BoxBody<Bytes, Infallible>;

/// The result of a handler that closes the connection without an answer.
#[derive(Debug, thiserror::Error)]
#[error("the script says to hang up")]
pub struct HangUp;

/// Answers the requests of a server.
pub trait Handler: Send + Sync + 'static {
    /// Returns the answer, or [`HangUp`] to close the connection.
    fn handle(
        &self,
        peer: SocketAddr,
        request: Request<Incoming>,
    ) -> impl Future<Output = Result<Response<Body>, HangUp>> + Send;
}

/// The server. Dropping it closes the listener and all connections.
#[derive(Debug)]
pub struct Server<H> {
    handler: Arc<H>,
    address: SocketAddr,
    running: Mutex<Option<Running>>,
}

#[derive(Debug)]
struct Running {
    stop: DropGuard,
    task: JoinHandle<()>,
}

impl<H: Handler> Server<H> {
    /// Starts the server on this address. With port 0 it gets a port that stays reserved while it
    /// is down. The address 0.0.0.0 stands for all of 127.0.0.0/8.
    pub async fn start(mut address: SocketAddr, handler: Arc<H>) -> io::Result<Self> {
        if address.port() == 0 {
            address.set_port(crate::ports::reserve()?.port());
        }
        let listener = listen(address)?;
        let running = Mutex::new(Some(run(listener, Arc::clone(&handler))));
        Ok(Server {
            handler,
            address,
            running,
        })
    }

    /// The handler that answers the requests.
    pub fn handler(&self) -> &H {
        &self.handler
    }

    /// The address of the server, also while it is down.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Closes the listener and all connections. New connections are refused.
    pub async fn down(&self) {
        if let Some(Running { stop, task }) = self.running.lock().await.take() {
            drop(stop);
            // A panic in the task is a bug of the server, and must make the test fail.
            task.await.expect("the accepting task does not panic");
        }
    }

    /// Listens again on the same port.
    pub async fn up(&self) -> io::Result<()> {
        let mut running = self.running.lock().await;
        if running.is_none() {
            *running = Some(run(listen(self.address)?, Arc::clone(&self.handler)));
        }
        Ok(())
    }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    const BACKLOG: u32 = 1024;
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.set_reuseaddr(true)?;
    if address.ip().is_unspecified() {
        // Nobody else can reach it.
        socket.bind_device(Some(b"lo"))?;
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

fn run<H: Handler>(listener: TcpListener, handler: Arc<H>) -> Running {
    let stopped = CancellationToken::new();
    let stop = stopped.clone().drop_guard();
    Running {
        stop,
        task: tokio::spawn(accept(listener, handler, stopped)),
    }
}

async fn accept<H: Handler>(listener: TcpListener, handler: Arc<H>, stopped: CancellationToken) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stopped.cancelled() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    let handler = Arc::clone(&handler);
                    let service = hyper::service::service_fn(move |request| {
                        let handler = Arc::clone(&handler);
                        async move { handler.handle(peer, request).await }
                    });
                    let connection =
                        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                    // Errors of a connection are ignored: they are caused by the client or by the
                    // script.
                    connections.spawn(async move { drop(connection.await) });
                }
                // There are no free file descriptors: this ends when connections are closed.
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            },
        }
    }
    // Closing is not enough: a child that another thread is starting has a copy of the listener.
    rustix::net::shutdown(listener, rustix::net::Shutdown::Read).expect("the socket listens");
    connections.shutdown().await;
}

/// Creates an answer with a plain text.
pub fn answer(status: u16, text: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Full::new(text.into()).boxed());
    *response.status_mut() =
        http::StatusCode::from_u16(status).expect("a scripted status is between 100 and 999");
    response
}
