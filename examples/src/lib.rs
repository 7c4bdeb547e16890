//! Programs that use both libraries or the agent; see the folder.

/// Runs the examples of the guide as doc tests. They are here, because a library's package has no guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/embed-alloy-wal.md")]
struct WalGuide;
