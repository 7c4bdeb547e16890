//! The reasons why an endpoint refuses data permanently, as far as its answer shows them.

use alloy_system::Reason;

/// The answer of a Prometheus that runs without the feature `native-histograms`.
pub(crate) const NO_HISTOGRAMS: &str = "native histograms are disabled";

/// The reason for a refusal. It is used for counters and for the decision about the next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The data is older than the endpoint's newest data of the series, and older than its
    /// out-of-order window.
    OutOfOrder,
    /// The endpoint has another value for the same timestamp.
    Duplicate,
    /// The data is too large: status 413, or another answer with this meaning, such as for a line
    /// that is too long or for a request that Loki cannot pass on internally.
    TooLarge,
    /// The stream or series would be new, and the endpoint already has as many as it allows.
    StreamLimit,
    /// Status 429, if the configuration does not want the request to be repeated.
    TooManyRequests,
    /// Status 400, 409 or 422 for any other reason, or records that cannot be joined.
    Invalid,
    /// The protocol that the endpoint understands cannot hold the data.
    Unsupported,
    /// The data has failed beyond the configured retry limit while the endpoint took other data, or a
    /// command has skipped it; or the log has a record that cannot be read.
    Other,
    /// The endpoint refused these items and took the rest of the request.
    Partial,
    /// The endpoint says that it discards the data of the tenant, or that no tenant can have its name.
    Tenant,
}

impl Rejection {
    /// All reasons, in the order of their numbers.
    pub const ALL: [Rejection; 10] = [
        Rejection::OutOfOrder,
        Rejection::Duplicate,
        Rejection::TooLarge,
        Rejection::StreamLimit,
        Rejection::TooManyRequests,
        Rejection::Invalid,
        Rejection::Unsupported,
        Rejection::Other,
        Rejection::Partial,
        Rejection::Tenant,
    ];

    /// The reason as the value of a label.
    pub fn name(self) -> &'static str {
        match self {
            Rejection::OutOfOrder => "out_of_order",
            Rejection::Duplicate => "duplicate",
            Rejection::TooLarge => "too_large",
            Rejection::StreamLimit => "stream_limit",
            Rejection::TooManyRequests => "too_many_requests",
            Rejection::Invalid => "invalid",
            Rejection::Unsupported => "unsupported",
            Rejection::Other => "other",
            Rejection::Partial => "partial_success",
            Rejection::Tenant => "tenant",
        }
    }

    /// Describes the loss, with its remedy.
    pub(crate) fn loss(self) -> Reason {
        let remedy = match self {
            Rejection::OutOfOrder => {
                "Check the clocks and whether two agents write the same series, or let the endpoint accept late data. \
                 After a crash, these may be items that the endpoint has already."
            }
            Rejection::Duplicate => {
                "Give the sources different labels: two of them write the same series."
            }
            Rejection::TooLarge => "Raise the endpoint's limit, or shorten the items.",
            Rejection::StreamLimit => {
                "Raise the endpoint's limit of series or streams, or drop labels with many values."
            }
            Rejection::TooManyRequests => {
                "Raise the endpoint's rate limit, or set `retry_on_http_429`."
            }
            Rejection::Unsupported => "Let the endpoint accept the newer protocol.",
            Rejection::Tenant => "Allow the tenant at the endpoint, or correct its name.",
            Rejection::Invalid | Rejection::Other | Rejection::Partial => {
                "Correct or drop the data that the answer names, or change the endpoint's limits. \
                 `alloy tools refused` shows the data, and sends it again."
            }
        };
        Reason::lost(
            self.name(),
            "dropped data that the endpoint refused for good",
            remedy,
        )
    }

    /// Finds the reason for refused content from an answer in lower case. The texts are those of Prometheus' storage,
    /// Mimir and Loki.
    pub(crate) fn of_content(text: &str) -> Self {
        const LATE: [&str; 6] = [
            "out of order",
            "out-of-order",
            "out of bounds",
            "too old",
            "too-old",
            "too far behind",
        ];
        let says = |words: &[&str]| words.iter().any(|word| text.contains(word));
        if says(&LATE) {
            Rejection::OutOfOrder
        } else if says(&["duplicate sample", "duplicate-timestamp"]) {
            Rejection::Duplicate
        } else {
            Rejection::Invalid
        }
    }

    /// True if some of the records may be taken when they are sent one by one.
    pub(crate) fn is_about_content(self) -> bool {
        use Rejection::{Partial, Tenant, TooManyRequests, Unsupported};
        !matches!(self, TooManyRequests | Unsupported | Partial | Tenant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_its_own_name_and_number() {
        for (number, reason) in Rejection::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, number);
            assert!(
                Rejection::ALL[..number]
                    .iter()
                    .all(|other| other.name() != reason.name())
            );
        }
    }
}
