//! The names of span kinds, as configurations and labels have them.

/// The names of span kinds; the index is the kind's number.
pub const SPAN_KINDS: [&str; 6] = [
    "SPAN_KIND_UNSPECIFIED",
    "SPAN_KIND_INTERNAL",
    "SPAN_KIND_SERVER",
    "SPAN_KIND_CLIENT",
    "SPAN_KIND_PRODUCER",
    "SPAN_KIND_CONSUMER",
];

/// Returns the name of a span kind, such as `SPAN_KIND_SERVER`.
pub fn span_kind_name(kind: u64) -> &'static str {
    usize::try_from(kind)
        .ok()
        .and_then(|kind| SPAN_KINDS.get(kind))
        .copied()
        .unwrap_or_default()
}
