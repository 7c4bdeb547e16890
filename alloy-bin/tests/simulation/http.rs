//! HTTP/1 messages with a `Content-Length`, for the servers and the clients around the agents.

/// A request or an answer.
pub(crate) struct Message {
    /// The path of a request, or the status of an answer.
    pub(crate) subject: String,
    /// The value of the header `X-Scope-OrgID`, in lower case.
    pub(crate) tenant: Option<String>,
    pub(crate) body: Vec<u8>,
}

#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) content_type: &'static str,
    pub(crate) body: String,
}

impl Message {
    /// Removes the first message from the bytes of a connection, if it is complete.
    pub(crate) fn take(received: &mut Vec<u8>) -> Option<Message> {
        let head_bytes = received.windows(4).position(|four| four == b"\r\n\r\n")? + 4;
        let head = std::str::from_utf8(&received[..head_bytes]).unwrap();
        let lowercase = head.to_ascii_lowercase();
        assert!(!lowercase.contains("chunked"), "{head}");
        let header = |name| lowercase.lines().find_map(|line| line.strip_prefix(name));
        let length = header("content-length: ");
        let end = head_bytes + length.map_or(0, |text| text.parse().unwrap());
        let message = Message {
            subject: head.split(' ').nth(1).unwrap().to_owned(),
            tenant: header("x-scope-orgid: ").map(str::to_owned),
            body: received.get(head_bytes..end)?.to_vec(),
        };
        received.drain(..end);
        Some(message)
    }
}

impl Answer {
    pub(crate) fn text(status: u16, body: impl Into<String>) -> Answer {
        Answer {
            status,
            content_type: "text/plain; version=0.0.4",
            body: body.into(),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let Answer {
            status,
            content_type,
            body,
        } = self;
        let length = body.len();
        format!("HTTP/1.1 {status} Status\r\ncontent-type: {content_type}\r\ncontent-length: {length}\r\n\r\n{body}").into()
    }
}

pub(crate) fn request(method: &str, path: &str, json: &str) -> Vec<u8> {
    let length = json.len();
    format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n{json}").into()
}
