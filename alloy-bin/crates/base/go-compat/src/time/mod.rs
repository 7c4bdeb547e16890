//! Times as texts.
//!
//! | file | content |
//! | --- | --- |
//! | `layout.rs`, `chunks.rs` | Go's layouts, such as `2006-01-02 15:04:05` |
//! | `strptime.rs` | the directives of the OpenTelemetry Collector, such as `%Y-%m-%d` |
//! | `calendar.rs` | names of months and days; from the fields that either has read to a point in time |
//!
//! The crate `jiff` does the arithmetic of dates, and looks up time zones in the machine's database or in its own.

mod calendar;
mod chunks;
mod layout;
pub mod strptime;

pub use self::calendar::{MONTHS, year_near};
pub use self::layout::TimeFormat;
