//! Splits the bytes of a connection into the texts of log records.

use encoding_rs::{Decoder, Encoding};

use crate::multiline::Multiline;
use alloy_server::streams::Rest;

/// The arguments that decide where an entry ends.
#[derive(Debug, Clone)]
pub(super) struct Splitting {
    pub(super) encoding: &'static Encoding,
    pub(super) multiline: Option<Multiline>,
    /// True if all bytes of a connection are one entry.
    pub(super) is_whole: bool,
    /// The size at which an entry ends, and the next one goes on with its text.
    pub(super) bytes_max: usize,
}

/// The text of a connection that is no entry yet.
pub(super) struct Entries {
    splitting: Splitting,
    decoder: Decoder,
    /// The beginning of a line.
    line: String,
    /// The lines of an entry that may go on.
    open: Option<((), String)>,
}

impl Entries {
    pub(super) fn new(splitting: Splitting) -> Self {
        Entries {
            decoder: splitting.encoding.new_decoder(),
            splitting,
            line: String::new(),
            open: None,
        }
    }

    /// Takes the next bytes, and passes each complete entry to `entry`.
    pub(super) fn push(&mut self, bytes: &[u8], rest: Rest, mut entry: impl FnMut(&str)) {
        let Splitting {
            multiline,
            is_whole,
            bytes_max,
            ..
        } = &self.splitting;
        let mut complete = |mut text: &str| {
            text = text.trim_matches(['\r', '\n', '\t', ' ']);
            while !text.is_empty() {
                let (first, others) = text.split_at(text.floor_char_boundary(*bytes_max));
                entry(first);
                text = others;
            }
        };
        let searched = self.line.len();
        self.line.reserve(
            self.decoder
                .max_utf8_buffer_length(bytes.len())
                .expect("a read is small"),
        );
        // The room suffices, and bytes that are no text are replaced.
        let _ = self
            .decoder
            .decode_to_string(bytes, &mut self.line, rest == Rest::Ended);
        let line_end = self.line[searched..].rfind('\n').filter(|_| !is_whole);
        let end = match line_end {
            _ if rest == Rest::Ended => self.line.len(),
            Some(at) => searched + at + 1,
            None if self.line.len() > *bytes_max => self.line.floor_char_boundary(*bytes_max),
            None => 0,
        };
        let text = &self.line[..end];
        match multiline {
            _ if *is_whole => complete(text),
            None => text.lines().for_each(&mut complete),
            Some(multiline) => {
                for line in text.lines() {
                    let ended = multiline.push(&mut self.open, (), line);
                    let full = self.open.take_if(|((), text)| text.len() >= *bytes_max);
                    ended
                        .iter()
                        .chain(&full)
                        .for_each(|((), text)| complete(text));
                }
            }
        }
        self.line.drain(..end);
        // The sender believes that the entry has arrived, so it does not wait for the next one.
        let is_quiet = rest == Rest::Ended || rest == Rest::Stalls && self.line.is_empty();
        if let Some(((), text)) = self.open.take_if(|_| is_quiet) {
            complete(&text);
        }
    }

    /// Returns the size of the text that waits for more.
    pub(super) fn held_bytes(&self) -> usize {
        self.line.len() + self.open.as_ref().map_or(0, |((), text)| text.len())
    }
}
