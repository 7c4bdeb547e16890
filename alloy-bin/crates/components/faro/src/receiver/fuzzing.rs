//! The entry of the fuzz target.

use super::fields::LineFormat;
use super::map_files::MapFiles;
use super::payload::{Form, Payload};
use super::source_map::SourceMap;
use alloy_system::memory::Budget;

/// Reads the bytes as a request and as a source map. Each signal of a valid request becomes one line, within the limit.
pub fn check_payload(body: &[u8]) {
    const BYTES_MAX: usize = 1 << 16;
    if let Ok(map) = SourceMap::parse(body, "http://a/b.js") {
        (0..4).for_each(|line| _ = map.source_location(line, line * 7));
    }
    let mended = alloy_formats::mended_json(body);
    let Ok(payload) = Payload::parse(mended.as_deref().unwrap_or(body)) else {
        return;
    };
    let _ = payload.spans(BYTES_MAX);
    for format in [LineFormat::Logfmt, LineFormat::Json] {
        let labels = [("kind".to_owned(), String::new())].into();
        let form = Form {
            format,
            labels,
            job: "job".to_owned(),
            maps: MapFiles::default(),
        };
        let Ok(streams) = payload.streams(&form, BYTES_MAX, &mut Budget::shared().reservation())
        else {
            continue;
        };
        let lines: Vec<_> = streams
            .iter()
            .flat_map(|stream| &stream.entries)
            .map(|entry| &entry.line)
            .collect();
        assert_eq!(lines.len() as u64, payload.counts().iter().sum::<u64>());
        assert!(lines.iter().map(|line| line.len()).sum::<usize>() <= BYTES_MAX);
        if matches!(format, LineFormat::Json) {
            assert!(
                lines
                    .iter()
                    .all(|line| serde_json::from_slice::<serde::de::IgnoredAny>(line).is_ok())
            );
        }
    }
}
