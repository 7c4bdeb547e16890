//! The problems of all ports with TLS: a handshake that fails, and a client that disagrees about using TLS at all.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::probes::log_aside;
use alloy_http::is_plain_peer;
use alloy_system::{Account, Fault, Severity, report};

const HANDSHAKE: Fault = Fault::error(
    "TLS handshake failed",
    "a TLS handshake with a client has failed",
    "Check that the client trusts this certificate, and has one that is trusted here.",
);
const PLAIN_CLIENT: Fault = Fault::error(
    "TLS mix-up",
    "a client sends plain text to a port that expects TLS",
    "Turn TLS on in the client (https://), or remove the settings of TLS here.",
);
const TLS_CLIENT: Fault = Fault::error(
    "TLS mix-up",
    "a client uses TLS on a port that expects plain text",
    "Turn TLS off in the client (http://), or give this port a certificate.",
);

/// The longest wait for the first bytes. A client with TLS sends them at once; other clients may be silent for long.
const HELLO_PATIENCE: Duration = Duration::from_millis(250);
/// The answer to a client with TLS. It is no record of TLS, so the client can tell the cause, too.
const NO_TLS_HERE: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\nThis port expects plain text, not TLS.\n";

/// Reports a failed TLS handshake, unless the client has only tested that the port is open.
pub fn report_handshake(error: &io::Error) {
    if is_plain_peer(error) {
        report_plain_client();
    } else if error.kind() == io::ErrorKind::InvalidData {
        report_client(HANDSHAKE, error.to_string());
    }
}

pub(super) fn report_plain_client() {
    report_client(PLAIN_CLIENT, "its connection is closed".to_owned());
}

/// Checks a new connection to a port without TLS. If it begins with a handshake (RFC 8446, section 5.1), this function
/// reports and answers that, and returns `None`. Otherwise nothing is read.
pub async fn refuse_tls(stream: TcpStream) -> Option<TcpStream> {
    let mut head = [0; 6];
    let _bytes_or_silence = timeout(HELLO_PATIENCE, stream.peek(&mut head)).await;
    if !matches!(head, [22, 3, 0..=4, _, _, 1]) {
        return Some(stream);
    }
    let client = stream
        .peer_addr()
        .map(|address| address.ip().to_canonical().to_string());
    report_client(TLS_CLIENT, client.unwrap_or_default());
    // Closing with unread bytes would reset the connection before the client has read the answer.
    let _ = stream.try_read(&mut [0; 16 << 10]);
    let _ = timeout(HELLO_PATIENCE, stream.writable()).await;
    let _ = stream.try_write(NO_TLS_HERE);
    None
}

fn report_client(mut fault: Fault, detail: String) {
    // No data comes to the agent's own port, and browsers try both ways, or end a handshake to ask about a certificate.
    if Account::current().id().is_empty() {
        fault.severity = Severity::Notice;
    }
    log_aside(move || report(&fault, detail));
}
