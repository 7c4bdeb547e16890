//! Parses the usual response to a GET request: HTTP/1.1, status 200, a short and strict head, and a body with a length or in
//! plain chunks (RFC 9112, sections 6 and 7.1). Anything else is reported as unusual, and hyper reads it.

use std::mem::MaybeUninit;

/// The most headers of a usual response. Exporters send three to six.
const HEADERS_MAX: usize = 32;
/// The most digits of a usual length or chunk size. Such a number fits into 32 bits.
const DIGITS_MAX: usize = 8;

/// The head of a usual response.
pub(super) struct Head<'a> {
    /// The size of the head.
    pub(super) bytes: usize,
    pub(super) content_type: Option<&'a [u8]>,
    pub(super) content_encoding: Option<&'a [u8]>,
    pub(super) framing: Framing,
}

/// The position in a body.
#[derive(Debug, Clone, Copy)]
pub(super) enum Framing {
    /// The body ends after this number of bytes.
    Length(usize),
    /// The size of a chunk follows.
    ChunkSize,
    /// The chunk has this number of further bytes, and then a line break.
    Chunk(usize),
}

/// The meaning of the next bytes of a body.
#[derive(Debug)]
pub(super) enum Step {
    /// This number of bytes is data.
    Data(usize),
    /// This number of bytes only separates chunks.
    Skip(usize),
    /// More bytes have to be read.
    Incomplete,
    /// The body is complete.
    End,
    /// A chunk begins here that has extensions, trailers or an unusual size.
    Unusual,
    /// A chunk is longer than its size.
    Invalid,
}

impl<'a> Head<'a> {
    /// Returns `None` unless the bytes begin with the whole head of a usual response.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut []);
        let parsed = httparse::ParserConfig::default().parse_response_with_uninit_headers(
            &mut response,
            bytes,
            &mut headers,
        );
        let Ok(httparse::Status::Complete(head_bytes)) = parsed else {
            return None;
        };
        if (response.version, response.code) != (Some(1), Some(200)) {
            return None;
        }
        let (mut content_type, mut content_encoding, mut framing) = (None, None, None);
        for &httparse::Header { name, value } in &*response.headers {
            let is = |known: &str| name.eq_ignore_ascii_case(known);
            let is_usual = if is("content-type") {
                content_type.replace(value).is_none()
            } else if is("content-encoding") {
                content_encoding.replace(value).is_none()
            } else if is("content-length") {
                let length = Framing::Length(number(value, 10)?);
                framing.replace(length).is_none()
            } else if is("transfer-encoding") {
                value == b"chunked" && framing.replace(Framing::ChunkSize).is_none()
            } else {
                !is("connection") || value.eq_ignore_ascii_case(b"keep-alive")
            };
            if !is_usual {
                return None;
            }
        }
        Some(Head {
            bytes: head_bytes,
            content_type,
            content_encoding,
            framing: framing?,
        })
    }
}

impl Framing {
    /// Returns the meaning of the first of these bytes. The next call must get the bytes after those that the step names.
    pub(super) fn step(&mut self, bytes: &[u8]) -> Step {
        match self {
            Framing::Length(0) => Step::End,
            _ if bytes.is_empty() => Step::Incomplete,
            Framing::Chunk(0) => match bytes {
                [b'\r'] => Step::Incomplete,
                [b'\r', b'\n', ..] => {
                    *self = Framing::ChunkSize;
                    Step::Skip(2)
                }
                _ => Step::Invalid,
            },
            Framing::Length(left) | Framing::Chunk(left) => {
                let data = bytes.len().min(*left);
                *left -= data;
                Step::Data(data)
            }
            Framing::ChunkSize => self.begin_chunk(bytes),
        }
    }

    fn begin_chunk(&mut self, bytes: &[u8]) -> Step {
        let digits = bytes.iter().take_while(|byte| byte.is_ascii_hexdigit());
        let (digits, rest) = bytes.split_at(digits.count());
        let (next, line_end): (_, &[u8]) = match number(digits, 16) {
            None => return Step::Unusual,
            Some(0) => (Framing::Length(0), b"\r\n\r\n"),
            Some(size) => (Framing::Chunk(size), b"\r\n"),
        };
        if rest.starts_with(line_end) {
            *self = next;
            Step::Skip(digits.len() + line_end.len())
        } else if line_end.starts_with(rest) {
            Step::Incomplete
        } else {
            Step::Unusual
        }
    }
}

/// Parses one to [`DIGITS_MAX`] digits, without a sign or spaces.
fn number(digits: &[u8], radix: u32) -> Option<usize> {
    if !(1..=DIGITS_MAX).contains(&digits.len()) {
        return None;
    }
    let add = |sum: u32, digit: &u8| Some(sum * radix + char::from(*digit).to_digit(radix)?);
    usize::try_from(digits.iter().try_fold(0, add)?).ok()
}
