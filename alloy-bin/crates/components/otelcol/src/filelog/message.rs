//! Converts entries to OTLP records.

use super::details::severity_name;
use super::entry::Entry;
use alloy_otlp_core::{FullRecord, RecordWriter};

/// Appends an entry of a batch that was read at the given time.
pub(super) fn write_entry(writer: &mut RecordWriter, entry: &Entry<'_>, observed_ns: i64) {
    let severity_text = match (&*entry.severity_text, entry.severity) {
        ("", 1..) => &severity_name(entry.severity),
        (text, _) => text,
    };
    writer.push(&FullRecord {
        time_ns: entry.time_ns.map_or(0, |time| time.max(0) as u64),
        // Loki keeps only one of several equal lines with the same time.
        observed_ns: observed_ns.max(0) as u64 + entry.from as u64,
        severity: entry.severity,
        severity_text,
        body: Some(&entry.body).filter(|body| !body.is_null()),
        attributes: entry.attributes.members(),
        resource: entry.resource.members(),
        scope: &entry.scope,
        trace_id: &entry.trace_id,
        span_id: &entry.span_id,
        flags: entry.flags,
    });
}

#[cfg(test)]
mod tests {
    use alloy_otlp_core::for_each_otlp_resource;

    use super::*;

    #[test]
    fn equal_entries_share_no_resource() {
        let (mut writer, mut resources) = (RecordWriter::default(), 0);
        (0..2).for_each(|_| write_entry(&mut writer, &Entry::default(), 1));
        for_each_otlp_resource(&writer.finish(), |_| resources += 1);
        assert_eq!(resources, 2);
    }
}
