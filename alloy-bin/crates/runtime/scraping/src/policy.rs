//! The rules for accepting pages: whose labels and timestamps are used, which names are allowed,
//! and the limits.

use alloy_formats::Histograms;
use alloy_formats::telemetry::NativeHistogram;

/// Decides which label is used when the page and the target both have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LabelPolicy {
    /// The target's label; the page's label is kept as `exported_NAME` (`honor_labels = false`).
    Target,
    /// The page's label (`honor_labels = true`).
    Page,
}

/// Decides which time is used when the page has timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampPolicy {
    /// The time of the scrape (`honor_timestamps = false`).
    Slot,
    /// The timestamp on the page (`honor_timestamps = true`).
    Page,
}

/// The names that are allowed on a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NamePolicy {
    /// Letters, digits and underscores, and also colons in metric names
    /// (`metric_name_validation_scheme = "legacy"`).
    #[default]
    Legacy,
    /// Any UTF-8 (`metric_name_validation_scheme = "utf8"`).
    Utf8,
}

/// The receivers that get the metadata of pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetadataAudience {
    /// No receiver gets it (`honor_metadata = false`).
    Nobody,
    /// Only the conversion to OTLP gets it, which needs the types (the default).
    Otlp,
    /// Remote write sends it, too (`honor_metadata = true`).
    All,
}

/// Decides whether classic histograms become native ones with custom buckets (`convert_classic_histograms_to_nhcb`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CustomBuckets {
    /// They do not.
    Never,
    /// The native histogram replaces the classic series.
    Instead,
    /// The classic series stay, too (`scrape_classic_histograms`).
    Beside,
}

/// The rules for accepting pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// The rule for labels that the page and the target both have.
    pub labels: LabelPolicy,
    /// The rule for timestamps on the page.
    pub timestamps: TimestampPolicy,
    /// The names that are allowed.
    pub names: NamePolicy,
    /// True if series with their own timestamps also get a staleness marker when they end
    /// (`track_timestamps_staleness`).
    pub tracks_timestamps: bool,
    /// The form in which histograms are read (`scrape_native_histograms`,
    /// `scrape_classic_histograms`).
    pub histograms: Histograms,
    /// The conversion of classic histograms.
    pub custom_buckets: CustomBuckets,
    /// The receivers that get the type, help text and unit of metric families.
    pub audience: MetadataAudience,
    /// True if that metadata is read. Each scrape decides this from the audience, the receivers and the sums.
    pub metadata: bool,
    /// True if the times at which series were created are read. Sums need them.
    pub creations: bool,
    /// Maximum number of buckets of a native histogram (`native_histogram_bucket_limit`).
    pub bucket_limit: usize,
    /// The finest schema of a native histogram (`native_histogram_min_bucket_factor`).
    pub schema_max: i32,
    /// Maximum number of samples on a page. As in all limits here, 0 means no limit.
    pub sample_limit: usize,
    /// Maximum number of labels of a series, including its name.
    pub label_limit: usize,
    /// Maximum number of bytes of a label's name.
    pub label_name_length_limit: usize,
    /// Maximum number of bytes of a label's value.
    pub label_value_length_limit: usize,
}

impl Default for Policy {
    /// The defaults of Prometheus.
    fn default() -> Self {
        Policy {
            labels: LabelPolicy::Target,
            timestamps: TimestampPolicy::Page,
            names: NamePolicy::Legacy,
            tracks_timestamps: false,
            histograms: Histograms::Classic,
            custom_buckets: CustomBuckets::Never,
            audience: MetadataAudience::Otlp,
            metadata: false,
            creations: false,
            bucket_limit: 0,
            schema_max: NativeHistogram::schema_of(0.0),
            sample_limit: 0,
            label_limit: 0,
            label_name_length_limit: 0,
            label_value_length_limit: 0,
        }
    }
}

impl Policy {
    /// The first limit that a series exceeds, with the value that was found and the value that is
    /// allowed. `labels` is the number of labels, `name` and `value` are the lengths of the longest
    /// name and value.
    pub(super) fn exceeded(
        &self,
        labels: usize,
        name: usize,
        value: usize,
    ) -> Option<(&'static str, usize, usize)> {
        let found = [
            ("label_limit", labels, self.label_limit),
            (
                "label_name_length_limit",
                name,
                self.label_name_length_limit,
            ),
            (
                "label_value_length_limit",
                value,
                self.label_value_length_limit,
            ),
        ];
        found
            .into_iter()
            .find(|(_, found, allowed)| *allowed > 0 && found > allowed)
    }
}
