//! Reads the body of an answer, and unpacks it.

use std::io::{self, Write};

use anyhow::Context;
use flate2::write::{DeflateDecoder, MultiGzDecoder};
use http_body_util::BodyExt;
use hyper::body::Incoming;

use super::modules::Compression;

/// The maximum size of a body that expressions look at. Other bodies are only counted.
const BODY_BYTES_MAX: usize = 32 << 20;

/// Reads the body. Returns its length after unpacking, and its content if the caller `keeps` it.
pub(super) async fn read(
    mut stream: Incoming,
    compression: Option<Compression>,
    limit: Option<usize>,
    keeps: bool,
) -> (usize, anyhow::Result<Vec<u8>>) {
    let limit = if keeps {
        limit.unwrap_or(BODY_BYTES_MAX).min(BODY_BYTES_MAX)
    } else {
        limit.unwrap_or(usize::MAX)
    };
    let mut unpacked = Unpacked::new(
        compression,
        Content {
            length: 0,
            limit,
            kept: keeps.then(Vec::new),
        },
    );
    let read = async {
        while let Some(frame) = stream.frame().await {
            if let Some(data) = frame.context("the answer was broken off")?.data_ref() {
                unpacked.write(data)?;
            }
        }
        unpacked.finish().context("compression")
    };
    let read: anyhow::Result<()> = read.await;
    let content = unpacked.content();
    let kept = content.kept.take().unwrap_or_default();
    (content.length, read.map(|()| kept))
}

/// The unpacked content.
struct Content {
    length: usize,
    limit: usize,
    kept: Option<Vec<u8>>,
}

impl Write for Content {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.length + data.len() > self.limit {
            self.length = self.limit;
            return Err(io::Error::other(format!(
                "larger than {} bytes",
                self.limit
            )));
        }
        self.length += data.len();
        if let Some(kept) = &mut self.kept {
            kept.extend_from_slice(data);
        }
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

enum Unpacked {
    Plain(Content),
    Gzip(MultiGzDecoder<Content>),
    Deflate(DeflateDecoder<Content>),
}

impl Unpacked {
    fn new(compression: Option<Compression>, content: Content) -> Self {
        match compression {
            None | Some(Compression::Identity) => Unpacked::Plain(content),
            Some(Compression::Gzip) => Unpacked::Gzip(MultiGzDecoder::new(content)),
            Some(Compression::Deflate) => Unpacked::Deflate(DeflateDecoder::new(content)),
        }
    }

    fn write(&mut self, data: &[u8]) -> io::Result<()> {
        match self {
            Unpacked::Plain(content) => content.write_all(data),
            Unpacked::Gzip(decoder) => decoder.write_all(data),
            Unpacked::Deflate(decoder) => decoder.write_all(data),
        }
    }

    fn finish(&mut self) -> io::Result<()> {
        match self {
            Unpacked::Plain(_) => Ok(()),
            Unpacked::Gzip(decoder) => decoder.try_finish(),
            Unpacked::Deflate(decoder) => decoder.try_finish(),
        }
    }

    fn content(&mut self) -> &mut Content {
        match self {
            Unpacked::Plain(content) => content,
            Unpacked::Gzip(decoder) => decoder.get_mut(),
            Unpacked::Deflate(decoder) => decoder.get_mut(),
        }
    }
}
