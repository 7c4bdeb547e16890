//! Metrics of spans: how many there are, and how long they take. Service graphs use the same tables.
//!
//! | file | purpose |
//! | --- | --- |
//! | `arguments.rs` | the configuration |
//! | `dimensions.rs` | attributes of spans and resources that become attributes of the metrics |
//! | `histogram.rs` | durations in buckets with explicit bounds, or of exponential width |
//! | `room.rs` | the memory for series |
//! | `series.rs` | one series of a metric, and the table of all series |
//! | `totals.rs` | spans -> series -> a message |

mod arguments;
mod dimensions;
mod histogram;
mod room;
mod series;
mod totals;

pub(crate) use self::arguments::{BOUNDS_MS, Buckets, Settings};
pub(crate) use self::room::{Room, SeriesSize};
pub(crate) use self::series::{
    ArrivalTime, INSTANCE, LONG_KEYS_BYTES_MAX, Owned, Series, Start, Table, excess,
};
pub(crate) use self::totals::Totals;
