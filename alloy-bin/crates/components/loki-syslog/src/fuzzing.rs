//! The entry of the fuzz target.

use jiff::tz::TimeZone;

use crate::framing::{Frame, Frames, Rest};
use crate::message::{Cisco, Dialect, Format, Message};

/// Cuts a stream into messages, and reads each in every format. No message is longer than the stream.
pub fn check_stream(stream: &[u8]) {
    const NOW_NS: i64 = 1_800_000_000_000_000_000;
    let cisco = Cisco {
        message_counter: true,
        sequence_number: true,
        hostname: true,
    };
    for (format, cisco, bytes_max, step) in [
        (Format::Rfc5424, Cisco::default(), 8192, 4096),
        (Format::Rfc3164, Cisco::default(), 32, 3),
        (Format::Rfc3164, cisco, 8192, 7),
        (Format::Raw, Cisco::default(), 32, 1),
    ] {
        let dialect = Dialect {
            format,
            cisco,
            zones: vec![TimeZone::UTC],
        };
        let mut frames = Frames::new(bytes_max, b'\n', format == Format::Raw);
        for (part, rest) in stream
            .chunks(step)
            .map(|part| (part, Rest::Comes))
            .chain([(&[][..], Rest::Ended)])
        {
            frames.buffer.extend_from_slice(part);
            while let Some(frame) = frames.next(rest) {
                let (Frame::Whole(bytes) | Frame::Cut(bytes) | Frame::Late { line: bytes, .. }) =
                    frame;
                assert!(bytes.len() <= stream.len());
                let _ = Message::read(&String::from_utf8_lossy(&bytes), &dialect, NOW_NS);
            }
        }
    }
}
