//! Names the cause if only one side of a client's connection uses TLS.

use std::error::Error;
use std::io;

use rustls::{CertificateError, InvalidMessage};

const PLAIN_SERVER: &str = "TLS mix-up: the server answers in plain text; use http:// or turn TLS off here, or turn it on there";
const TLS_SERVER: &str =
    "TLS mix-up: the server expects TLS and has got plain text; use https:// or turn TLS on here";
/// Servers with OpenSSL or gRPC for Go close such a connection without a word, and so does any server that crashes.
const CLOSED: &str = "no answer (if the server expects TLS, use https:// or turn TLS on here)";

/// The texts with which Go, nginx, Apache and Tomcat refuse plain text on a port with TLS, in lower case.
const REFUSALS: [&str; 4] = [
    "http request to an https server",
    "http request was sent to https port",
    "speaking plain http to",
    "host and port requires tls",
];

/// Returns true if the error of a handshake shows that the other side does not speak TLS.
pub fn is_plain_peer(error: &(dyn Error + 'static)) -> bool {
    let no_record = rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType);
    causes(error).any(|cause| cause.downcast_ref() == Some(&no_record))
}

/// Adds the cause to the error of a connection with TLS, if the server does not speak it.
pub fn explain_tls_failure(error: anyhow::Error) -> anyhow::Error {
    match is_plain_peer(error.as_ref()) {
        true => error.context(PLAIN_SERVER),
        false => error,
    }
}

/// Writes the names of a certificate as plain text, if a handshake has failed because of them. The library writes
/// `DnsName("a")`.
pub(super) fn with_plain_names(
    error: Box<dyn Error + Send + Sync>,
) -> Box<dyn Error + Send + Sync> {
    let found = causes(&*error).find_map(|cause| match cause.downcast_ref()? {
        rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            expected,
            presented,
        }) => Some((expected.clone(), presented.clone())),
        _ => None,
    });
    let Some((expected, presented)) = found else {
        return error;
    };
    let plain = |name: &String| {
        let inside = name
            .split_once('(')
            .and_then(|(_, rest)| rest.strip_suffix(')'));
        inside.unwrap_or(name).to_owned()
    };
    let presented = presented.iter().map(plain).collect();
    let error = CertificateError::NotValidForNameContext {
        expected,
        presented,
    };
    io::Error::new(io::ErrorKind::InvalidData, rustls::Error::from(error)).into()
}

/// Adds a hint to the error of a request without TLS, if the server has closed the connection.
pub(super) fn explain_plain_failure(error: anyhow::Error) -> anyhow::Error {
    let is_closed = |cause: &(dyn Error + 'static)| {
        let io = cause.downcast_ref::<io::Error>();
        let io = io.or_else(|| cause.downcast_ref::<h2::Error>()?.get_io());
        let kind = io.map(io::Error::kind);
        let hyper = cause.downcast_ref::<hyper::Error>();
        matches!(
            kind,
            Some(io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
        ) || hyper.is_some_and(|error| error.is_incomplete_message() || error.is_canceled())
    };
    let has_closed = causes(error.as_ref()).any(is_closed);
    match has_closed {
        true => error.context(CLOSED),
        false => error,
    }
}

/// Returns the cause of the status 400, if its body says that the port expects TLS.
pub fn explain_bad_request(body: &[u8]) -> Option<&'static str> {
    let text = String::from_utf8_lossy(body).to_lowercase();
    let is_refusal = REFUSALS.iter().any(|words| text.contains(words));
    is_refusal.then_some(TLS_SERVER)
}

/// Fails if the first bytes of an answer are an alert of TLS (RFC 8446, section 5.1).
pub(super) fn check_first_bytes(bytes: &[u8]) -> io::Result<()> {
    match bytes {
        [21, 3, 0..=4, 0, 2, ..] => Err(io::Error::new(io::ErrorKind::InvalidData, TLS_SERVER)),
        _ => Ok(()),
    }
}

/// Returns an error and its causes. The `source` of an [`io::Error`] skips the error that it wraps.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| {
        match cause.downcast_ref::<io::Error>() {
            Some(io) => Some(io.get_ref()?),
            None => cause.source(),
        }
    })
}
