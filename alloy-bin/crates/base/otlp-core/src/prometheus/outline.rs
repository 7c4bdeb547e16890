//! Reads the points of a message whose series may be known. An SDK mostly sends the series of its last message again,
//! with other times and values.
//!
//! The *outline* of a resource's metrics is everything but the times and values of the points. These have a fixed
//! length, so two messages with the same outline have the same series at the same places.

use twox_hash::xxhash3_128::Hasher;

use super::{PrometheusOptions, Resource, fixed64s, milliseconds};
use crate::value::all;
use alloy_formats::proto::otlp::{
    data_point, data_point_flags, histogram_point, metric, metric_data, number_point,
    resource_items, scope_items, summary_point, temporality, value_at_quantile,
};
use alloy_formats::wire::{Field, Fields, WholeField};

/// The points of a resource's metrics, and a hash of their outline.
#[derive(Debug, Clone, PartialEq)]
pub struct ResourcePoints {
    /// The times in milliseconds and the values of the samples that [`Resource::translate`] returns, unless it drops
    /// points.
    pub points: Vec<(i64, f64)>,
    /// The hash of everything else, and of the options. Resources with the same hash have the same series.
    pub outline: u128,
}

impl Resource<'_> {
    /// Reads the points without their labels. `None`: the samples depend on more than the message (deltas), have more
    /// than a value (exemplars, native histograms), or are not usual in another way.
    pub fn points(&self, options: PrometheusOptions) -> Option<ResourcePoints> {
        if options.custom_buckets {
            return None;
        }
        let mut reader = Reader::new(self.metrics, options);
        let mut latest_ms = 0;
        for scope_metrics in all(self.metrics, resource_items::SCOPES) {
            reader.latest_ms = 0;
            for metric in all(scope_metrics, scope_items::ITEMS) {
                reader.metric(metric)?;
            }
            if options.scope_info && reader.latest_ms > 0 {
                reader.points.push((reader.latest_ms, 1.0));
            }
            latest_ms = latest_ms.max(reader.latest_ms);
        }
        if options.target_info && latest_ms > 0 && self.has_target_info() {
            reader.points.push((latest_ms, 1.0));
        }
        Some(reader.finish())
    }
}

/// Bytes of the outline are collected up to this number before they are hashed, since most parts are short.
const OUTLINE_BYTES: usize = 4 << 10;

struct Reader<'m> {
    message: &'m [u8],
    /// The number of bytes of the message that belong to the outline so far, or to points.
    done: usize,
    outline: Vec<u8>,
    hasher: Hasher,
    points: Vec<(i64, f64)>,
    /// The latest timestamp of the scope's points.
    latest_ms: i64,
    /// The buckets of the last histogram.
    counts: Vec<u64>,
    bounds: Vec<f64>,
}

impl<'m> Reader<'m> {
    fn new(message: &'m [u8], options: PrometheusOptions) -> Self {
        let PrometheusOptions {
            target_info,
            scope_info,
            scope_labels,
            suffixes,
            resource_labels,
            keep_identifying,
            custom_buckets: _,
        } = options;
        let options = [
            target_info,
            scope_info,
            scope_labels,
            suffixes,
            resource_labels,
            keep_identifying,
        ];
        let mut outline = Vec::with_capacity(2 * OUTLINE_BYTES);
        outline.extend(options.map(u8::from));
        // A point of an SDK takes 60 bytes or more.
        let points = Vec::with_capacity(message.len() / 64);
        let (counts, bounds) = (Vec::new(), Vec::new());
        Reader {
            message,
            done: 0,
            outline,
            hasher: Hasher::new(),
            points,
            latest_ms: 0,
            counts,
            bounds,
        }
    }

    /// Leaves the last `length` bytes of a field out of the outline.
    fn skip(&mut self, field: &WholeField<'_>, length: usize) {
        let end = field.whole.as_ptr().addr() - self.message.as_ptr().addr() + field.whole.len();
        self.outline
            .extend_from_slice(&self.message[self.done..end - length]);
        self.done = end;
        if self.outline.len() >= OUTLINE_BYTES {
            self.hasher.write(&self.outline);
            self.outline.clear();
        }
    }

    fn finish(mut self) -> ResourcePoints {
        self.hasher.write(&self.outline);
        self.hasher.write(&self.message[self.done..]);
        ResourcePoints {
            points: self.points,
            outline: self.hasher.finish_128(),
        }
    }

    fn metric(&mut self, metric: &[u8]) -> Option<()> {
        let mut data = None;
        for field in Fields::of(metric) {
            match field.ok()? {
                (
                    number @ (metric::GAUGE | metric::SUM | metric::HISTOGRAM | metric::SUMMARY),
                    Field::Bytes(points),
                ) if data.is_none() => {
                    data = Some(number);
                    self.data(number, points)?;
                }
                // An exponential histogram, or a metric of several types.
                (
                    metric::GAUGE
                    | metric::SUM
                    | metric::HISTOGRAM
                    | metric::EXPONENTIAL_HISTOGRAM
                    | metric::SUMMARY,
                    _,
                ) => return None,
                _ => {}
            }
        }
        Some(())
    }

    fn data(&mut self, data: u64, message: &[u8]) -> Option<()> {
        let mut temporality = 0;
        for field in Fields::of(message) {
            match (field.ok()?, data) {
                ((metric_data::DATA_POINTS, Field::Bytes(point)), metric::HISTOGRAM) => {
                    self.histogram(point)?
                }
                ((metric_data::DATA_POINTS, Field::Bytes(point)), metric::SUMMARY) => {
                    self.summary(point)?
                }
                ((metric_data::DATA_POINTS, Field::Bytes(point)), _) => self.number(point)?,
                ((metric_data::AGGREGATION_TEMPORALITY, Field::Varint(value)), _) => {
                    temporality = value
                }
                _ => {}
            }
        }
        (temporality == temporality::CUMULATIVE || matches!(data, metric::GAUGE | metric::SUMMARY))
            .then_some(())
    }

    fn number(&mut self, point: &[u8]) -> Option<()> {
        let (mut time_ns, mut value) = (0, None);
        for field in Fields::whole(point) {
            let field = field?;
            match (field.number, field.value) {
                (data_point::START_TIME_UNIX_NANO, Field::Fixed64(_)) => {}
                (data_point::TIME_UNIX_NANO, Field::Fixed64(time)) => time_ns = time,
                (number_point::AS_DOUBLE, Field::Fixed64(bits)) => {
                    value = Some(f64::from_bits(bits))
                }
                (number_point::AS_INT, Field::Fixed64(bits)) => value = Some(bits as i64 as f64),
                (number_point::EXEMPLARS, _) => return None,
                (number_point::FLAGS, Field::Varint(flags))
                    if flags & data_point_flags::NO_RECORDED_VALUE != 0 =>
                {
                    return None;
                }
                _ => continue,
            }
            self.skip(&field, 8);
        }
        let time_ms = self.time(time_ns)?;
        self.points.push((time_ms, value?));
        Some(())
    }

    fn histogram(&mut self, point: &[u8]) -> Option<()> {
        let (mut time_ns, mut count, mut sum) = (0, 0, None);
        self.counts.clear();
        self.bounds.clear();
        for field in Fields::whole(point) {
            let field = field?;
            let length = if let Field::Bytes(packed) = field.value {
                packed.len()
            } else {
                8
            };
            match (field.number, field.value) {
                // The start, the minimum and the maximum do not become samples.
                (
                    data_point::START_TIME_UNIX_NANO | histogram_point::MIN | histogram_point::MAX,
                    Field::Fixed64(_),
                ) => {}
                (data_point::TIME_UNIX_NANO, Field::Fixed64(time)) => time_ns = time,
                (data_point::COUNT, Field::Fixed64(value)) => count = value,
                (data_point::SUM, Field::Fixed64(bits)) => sum = Some(f64::from_bits(bits)),
                (histogram_point::BUCKET_COUNTS, counts) => {
                    fixed64s(counts, |count| self.counts.push(count))
                }
                (histogram_point::EXPLICIT_BOUNDS, bounds) => {
                    fixed64s(bounds, |bits| self.bounds.push(f64::from_bits(bits)));
                    continue;
                }
                (histogram_point::EXEMPLARS, _) => return None,
                (histogram_point::FLAGS, Field::Varint(flags))
                    if flags & data_point_flags::NO_RECORDED_VALUE != 0 =>
                {
                    return None;
                }
                _ => continue,
            }
            self.skip(&field, length);
        }
        // The last bucket has no bound of its own. Others with an infinite bound do not become samples.
        let buckets = self.bounds.len() + 1;
        let is_usual = self.counts.len() == buckets || self.counts.is_empty() && buckets == 1;
        if !is_usual || self.bounds.last().is_some_and(|bound| !bound.is_finite()) {
            return None;
        }
        let time_ms = self.time(time_ns)?;
        self.points.extend(sum.map(|sum| (time_ms, sum)));
        self.points.push((time_ms, count as f64));
        let mut below = 0_u64;
        self.points
            .extend(self.counts.iter().take(self.bounds.len()).map(|count| {
                below = below.saturating_add(*count);
                (time_ms, below as f64)
            }));
        self.points.push((time_ms, count as f64));
        Some(())
    }

    fn summary(&mut self, point: &[u8]) -> Option<()> {
        let (mut time_ns, mut count, mut sum) = (0, 0, 0.0);
        // The sum and the count come first, but are known last.
        let start = self.points.len();
        self.points.extend([(0, 0.0); 2]);
        for field in Fields::whole(point) {
            let field = field?;
            match (field.number, field.value) {
                (data_point::START_TIME_UNIX_NANO, Field::Fixed64(_)) => {}
                (data_point::TIME_UNIX_NANO, Field::Fixed64(time)) => time_ns = time,
                (data_point::COUNT, Field::Fixed64(value)) => count = value,
                (data_point::SUM, Field::Fixed64(bits)) => sum = f64::from_bits(bits),
                (summary_point::QUANTILE_VALUES, Field::Bytes(quantile)) => {
                    self.quantile(quantile)?;
                    continue;
                }
                (summary_point::FLAGS, Field::Varint(flags))
                    if flags & data_point_flags::NO_RECORDED_VALUE != 0 =>
                {
                    return None;
                }
                _ => continue,
            }
            self.skip(&field, 8);
        }
        let time_ms = self.time(time_ns)?;
        (self.points[start].1, self.points[start + 1].1) = (sum, count as f64);
        self.points[start..]
            .iter_mut()
            .for_each(|(time, _)| *time = time_ms);
        Some(())
    }

    fn quantile(&mut self, quantile: &[u8]) -> Option<()> {
        let mut value = 0.0;
        for field in Fields::whole(quantile) {
            let field = field?;
            if let (value_at_quantile::VALUE, Field::Fixed64(bits)) = (field.number, field.value) {
                value = f64::from_bits(bits);
                self.skip(&field, 8);
            }
        }
        self.points.push((0, value));
        Some(())
    }

    /// Returns the time of a point. The series of the message depend on whether there is one.
    fn time(&mut self, time_ns: u64) -> Option<i64> {
        let time_ms = milliseconds(time_ns);
        self.latest_ms = self.latest_ms.max(time_ms);
        (time_ms > 0).then_some(time_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::prometheus::Deltas;
    use crate::{check_otlp, otlp_from_json};
    use alloy_formats::telemetry::Signal;

    const OPTIONS: PrometheusOptions = PrometheusOptions {
        target_info: true,
        scope_info: true,
        scope_labels: true,
        suffixes: true,
        resource_labels: false,
        keep_identifying: false,
        custom_buckets: false,
    };

    /// The labels of the samples, and their times and values.
    type Translation = (Vec<String>, Vec<(i64, u64)>);

    fn translated(resource: &Resource<'_>) -> Translation {
        let samples = resource
            .translate(OPTIONS, &Deltas::default(), Instant::now())
            .samples;
        samples
            .iter()
            .map(|one| {
                (
                    one.labels.to_string(),
                    (one.timestamp_ms, one.value.to_bits()),
                )
            })
            .unzip()
    }

    /// Returns the outline if the points are those of the translation.
    fn outline(resource: &Resource<'_>) -> Option<u128> {
        let read = resource.points(OPTIONS)?;
        (bits(&read.points) == translated(resource).1).then_some(read.outline)
    }

    fn bits(points: &[(i64, f64)]) -> Vec<(i64, u64)> {
        points
            .iter()
            .map(|(time, value)| (*time, value.to_bits()))
            .collect()
    }

    /// Checks that the points of the second message are those of its translation if it has the outline of the first
    /// one. Returns the number of resources that have it.
    fn count_known(first: &Bytes, second: &Bytes) -> usize {
        let pairs = Resource::all(first).zip(Resource::all(second));
        let same = pairs.filter(|(first, second)| {
            let Some(known) = outline(first) else {
                return false;
            };
            let Some(read) = second.points(OPTIONS).filter(|read| read.outline == known) else {
                return false;
            };
            assert_eq!(
                (translated(first).0, bits(&read.points)),
                translated(second)
            );
            true
        });
        same.count()
    }

    /// Returns a message with metrics of all types that have an outline.
    fn message(time: u64, value: u64) -> String {
        let point = format!(
            r#""startTimeUnixNano":"{}","timeUnixNano":"{}","attributes":[{{"key":"a","value":{{"intValue":"7"}}}}]"#,
            time + 1,
            time * 1_000_000
        );
        format!(
            r#"{{"resourceMetrics":[{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"shop"}}}},{{"key":"b","value":{{"stringValue":"c"}}}}]}},
            "scopeMetrics":[{{"scope":{{"name":"lib"}},"metrics":[
              {{"name":"g","gauge":{{"dataPoints":[{{{point},"asDouble":{value}.5}},{{{point},"asInt":"-{value}","flags":2}}]}}}},
              {{"name":"s","unit":"By","description":"About s.","sum":{{"aggregationTemporality":2,"isMonotonic":true,"dataPoints":[{{{point},"asInt":"{value}"}}]}}}},
              {{"name":"h","histogram":{{"aggregationTemporality":2,"dataPoints":[{{{point},"count":"{value}","sum":{value},"min":{value},"max":{value},"bucketCounts":["{value}","1","2"],"explicitBounds":[0.5,10]}},
                {{{point},"count":"{value}"}}]}}}},
              {{"name":"q","summary":{{"dataPoints":[{{{point},"count":"{value}","sum":{value},"quantileValues":[{{"quantile":0.5,"value":{value}}},{{"quantile":0.99,"value":1}}]}}]}}}}
            ]}},{{"metrics":[{{"name":"other","gauge":{{"dataPoints":[{{{point},"asInt":"1"}}]}}}}]}}]}}]}}"#
        )
    }

    fn from_json(text: &str) -> Bytes {
        otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20)
            .unwrap_or_else(|error| panic!("{error}: {text}"))
            .body
    }

    #[test]
    fn messages_that_differ_in_times_and_values_have_one_outline_and_others_do_not() {
        let (first, second) = (from_json(&message(5, 3)), message(6, 40));
        assert_eq!(count_known(&first, &from_json(&second)), 1);
        for (old, new) in [
            (r#""name":"g""#, r#""name":"f""#),
            (r#""unit":"By""#, r#""unit":"1""#),
            ("About s.", "About t."),
            (r#""intValue":"7""#, r#""intValue":"8""#),
            (r#""stringValue":"c""#, r#""stringValue":"d""#),
            (r#""name":"lib""#, r#""name":"lob""#),
            ("[0.5,10]", "[0.5,11]"),
            (r#""quantile":0.99"#, r#""quantile":0.9"#),
            (r#""isMonotonic":true,"#, ""),
            (r#""sum":40,"#, ""),
            (r#","flags":2"#, ""),
            (r#""asInt":"1""#, r#""asDouble":1"#),
            (r#"{"quantile":0.5,"value":40},"#, ""),
        ] {
            assert!(second.contains(old), "{old}");
            assert_eq!(
                count_known(&first, &from_json(&second.replace(old, new))),
                0,
                "{old} -> {new}"
            );
        }
        let other = PrometheusOptions {
            suffixes: false,
            ..OPTIONS
        };
        let resource = Resource::all(&first).next().expect("a resource");
        assert_ne!(
            resource.points(other).map(|read| read.outline),
            outline(&resource)
        );
    }

    #[test]
    fn what_needs_more_than_its_points_has_no_outline() {
        let whole = message(5, 3);
        let body = from_json(&whole);
        assert!(outline(&Resource::all(&body).next().expect("a resource")).is_some());
        for (old, new) in [
            (
                r#""aggregationTemporality":2"#,
                r#""aggregationTemporality":1"#,
            ),
            (r#""flags":2"#, r#""flags":1"#),
            (r#","asInt":"3""#, ""),
            (r#""timeUnixNano":"5000000""#, r#""timeUnixNano":"999999""#),
            (
                r#""asInt":"3""#,
                r#""asInt":"3","exemplars":[{"asInt":"1"}]"#,
            ),
            (
                r#""count":"3""#,
                r#""count":"3","exemplars":[{"asInt":"1"}]"#,
            ),
            (r#""gauge""#, r#""exponentialHistogram""#),
            (r#"[0.5,10]"#, r#"[0.5]"#),
            (r#"[0.5,10]"#, r#"[0.5,"Infinity"]"#),
        ] {
            assert!(whole.contains(old), "{old}");
            let body = from_json(&whole.replace(old, new));
            let mut all = Resource::all(&body);
            assert_eq!(
                all.next().expect("a resource").points(OPTIONS),
                None,
                "{old} -> {new}"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(3000))]
        /// The messages are those of the comparison with Prometheus, and one with all usual metrics, with random bytes.
        #[test]
        fn known_series_get_the_points_of_the_translation(
            case in any::<prop::sample::Index>(),
            flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
            more in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        ) {
            let cases = include_str!("../../fixtures/otlp_to_prometheus/expected.jsonl");
            let encoded = |line: &str| {
                let case: serde_json::Value = serde_json::from_str(line).expect("a case");
                STANDARD.decode(case["message"].as_str().expect("base64")).expect("base64")
            };
            let cases: Vec<&str> = cases.lines().collect();
            // Every second time it is the usual one.
            let index = case.index(2 * cases.len());
            let mut body = cases.get(index).map_or_else(|| from_json(&message(5, 3)).to_vec(), |line| encoded(line));
            let flip = |body: &mut Vec<u8>, flips: &[(prop::sample::Index, u8)]| {
                flips.iter().for_each(|(at, to)| {
                    let at = at.index(body.len());
                    body[at] = *to;
                });
                check_otlp(Signal::Metrics, body.clone().into()).map(|batch| batch.body)
            };
            let Ok(first) = flip(&mut body, &flips) else { return Ok(()) };
            let Ok(second) = flip(&mut body, &more) else { return Ok(()) };
            count_known(&first, &second);
        }
    }
}
