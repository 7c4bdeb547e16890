//! Recognizes messages with the series of the sender's last message. Of these only the points are read, and the
//! receivers get them without labels, unless they need them.

use std::time::{Duration, Instant};

use alloy_formats::telemetry::{SampleBatch, SeriesId};
use alloy_otlp_core::{PrometheusOptions, Resource, ResourcePoints, Translated};

/// The time after which a message is translated whole again, because receivers forget the metadata of its families.
const WHOLE_AFTER: Duration = Duration::from_secs(600);
/// Maximum number of messages that are translated without a look at their outlines.
const PAUSE_MAX: u32 = 100;
/// Looking for an outline is worth its cost if it serves this number of messages.
const WORTH: u32 = 4;

/// The outline of a lane's last message.
#[derive(Default)]
pub(super) struct KnownSeries {
    outline: Option<u128>,
    /// The series of the outline, and the time of the last message that was translated whole.
    series: Option<(SeriesId, Instant)>,
    /// Number of messages that were not translated.
    served: u32,
    /// Number of messages that are translated without a look at their outlines.
    pause: u32,
    /// The length of the last pause.
    last_pause: u32,
}

/// The decision about the metrics of a resource.
#[derive(Debug)]
pub(super) enum Next {
    /// Translate them.
    Translate,
    /// Translate them, and expect that the next message has the same series.
    Expect(ResourcePoints),
    /// Pass on the points, whose series are known.
    Again(SeriesId, Vec<(i64, f64)>),
}

impl KnownSeries {
    /// Compares the metrics with those of the last message.
    pub(super) fn look(
        &mut self,
        resource: &Resource<'_>,
        options: PrometheusOptions,
        now: Instant,
    ) -> Next {
        if self.pause > 0 {
            self.pause -= 1;
            return Next::Translate;
        }
        let read = resource.points(options);
        let outline = read.as_ref().map(|read| read.outline);
        match (read, self.series) {
            (Some(read), series) if self.outline == outline => match series {
                Some((series, since)) if now.saturating_duration_since(since) < WHOLE_AFTER => {
                    self.served = self.served.saturating_add(1);
                    Next::Again(series, read.points)
                }
                _ => Next::Expect(read),
            },
            (Some(_), _) if self.outline.is_none() || self.served >= WORTH => {
                let last_pause = if self.served >= WORTH {
                    0
                } else {
                    self.last_pause
                };
                *self = KnownSeries {
                    outline,
                    last_pause,
                    ..KnownSeries::default()
                };
                Next::Translate
            }
            _ => {
                self.give_up(1);
                Next::Translate
            }
        }
    }

    /// Declares the series of the samples to be those of the next messages with the same outline. `read` are the points
    /// of the same message.
    pub(super) fn expect(
        &mut self,
        translated: &mut Translated,
        read: &ResourcePoints,
        now: Instant,
    ) {
        if !are_same(&translated.samples, &read.points) {
            // The translation drops some points, and will do so again.
            self.give_up(PAUSE_MAX);
            return;
        }
        let series = self.series.map_or_else(SeriesId::new, |(series, _)| series);
        translated.samples.set_series_id(series);
        self.series = Some((series, now));
    }

    /// Notes that a receiver needed the labels of a message: reading them later costs more than at once.
    pub(super) fn was_read(&mut self) {
        self.give_up(WORTH);
    }

    /// Forgets the outline, and looks for none for a while: each time for twice as long, unless the last one was worth
    /// its cost.
    fn give_up(&mut self, pause_min: u32) {
        let longer = if self.served >= WORTH {
            0
        } else {
            2 * self.last_pause
        };
        let pause = longer.clamp(pause_min, PAUSE_MAX);
        *self = KnownSeries {
            pause,
            last_pause: pause,
            ..KnownSeries::default()
        };
    }
}

/// Compares bit by bit, so the points never stand for other samples than those of the translation.
fn are_same(samples: &SampleBatch, points: &[(i64, f64)]) -> bool {
    let bits = |(time, value): (i64, f64)| (time, value.to_bits());
    let translated = samples
        .iter()
        .map(|sample| bits((sample.timestamp_ms, sample.value)));
    translated.eq(points.iter().copied().map(bits))
}

#[cfg(test)]
mod tests {
    use alloy_formats::telemetry::Signal;
    use alloy_otlp_core::{Deltas, otlp_from_json};
    use bytes::Bytes;

    use super::*;

    const OPTIONS: PrometheusOptions = PrometheusOptions {
        target_info: true,
        scope_info: false,
        scope_labels: true,
        suffixes: true,
        resource_labels: false,
        keep_identifying: false,
        custom_buckets: false,
    };

    /// Returns a message with a gauge of this name. Without a name, the translation drops its point.
    fn message(name: &str, value: u32) -> Bytes {
        let text = format!(
            r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{{"name":"{name}","gauge":{{"dataPoints":[{{"timeUnixNano":"{value}000000","asInt":{value}}}]}}}}]}}]}}]}}"#
        );
        otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20)
            .expect("valid")
            .body
    }

    /// Sends a message, and returns how its samples were made: `t`ranslated, `e`xpected `a`gain, or known.
    fn send(known_series: &mut KnownSeries, name: &str, value: u32, now: Instant) -> char {
        let body = message(name, value);
        let resource = Resource::all(&body).next().expect("a resource");
        match known_series.look(&resource, OPTIONS, now) {
            Next::Translate => 't',
            Next::Expect(read) => {
                let mut translated = resource.translate(OPTIONS, &Deltas::default(), now);
                known_series.expect(&mut translated, &read, now);
                if translated.samples.series_id().is_some() {
                    'e'
                } else {
                    'd'
                }
            }
            Next::Again(_, points) => {
                assert_eq!(points, [(i64::from(value), f64::from(value))]);
                'a'
            }
        }
    }

    #[test]
    fn the_third_message_with_the_same_series_is_not_translated_until_metadata_is_due() {
        let (mut known_series, start) = (KnownSeries::default(), Instant::now());
        let mut at = |seconds: u64, name: &str| {
            send(
                &mut known_series,
                name,
                1 + seconds as u32,
                start + Duration::from_secs(seconds),
            )
        };
        let all: String = [0, 60, 120, 300, 600, 659, 660, 720]
            .map(|seconds| at(seconds, "a"))
            .iter()
            .collect();
        assert_eq!(all, "teaaaaea");
        // The outline was worth its cost, so the next one is looked at without a pause.
        let all: String = [730, 740, 750]
            .map(|seconds| at(seconds, "b"))
            .iter()
            .collect();
        assert_eq!(all, "tea");
    }

    /// Returns a message whose series, kinds of metrics and flags follow from the bits of `shape`, with random points.
    fn random_message(shape: u64, random: &mut alloy_testing::Random) -> Bytes {
        let has = |bit: u64| shape >> bit & 1 == 1;
        let mut point = |number: u64| {
            let (time, value) = (1 + random.below(1000), random.below(1000));
            let id = number + u64::from(has(number));
            let flags = u64::from(random.below(40) == 0);
            let value = match number {
                0 if has(3) => format!(r#""asDouble":{value}.5"#),
                0 | 1 => format!(r#""asInt":{value}"#),
                _ => format!(
                    r#""count":{value},"sum":{time},"bucketCounts":[{value},0],"explicitBounds":[{}]"#,
                    1 + u64::from(has(4))
                ),
            };
            format!(
                r#"{{"attributes":[{{"key":"id","value":{{"intValue":{id}}}}}],"timeUnixNano":"{time}000000","flags":{flags},{value}}}"#
            )
        };
        let mut metrics = [
            format!(
                r#"{{"name":"g","unit":"{}","gauge":{{"dataPoints":[{}]}}}}"#,
                if has(5) { "s" } else { "" },
                point(0)
            ),
            format!(
                r#"{{"name":"s","sum":{{"aggregationTemporality":2,"isMonotonic":{},"dataPoints":[{}]}}}}"#,
                has(6),
                point(1)
            ),
            format!(
                r#"{{"name":"h","histogram":{{"aggregationTemporality":2,"dataPoints":[{}]}}}}"#,
                point(2)
            ),
        ];
        metrics.rotate_left(usize::from(has(7)));
        let resource = format!(
            r#"{{"attributes":[{{"key":"service.name","value":{{"stringValue":"a"}}}},{{"key":"host","value":{{"boolValue":{}}}}}]}}"#,
            has(8)
        );
        let text = format!(
            r#"{{"resourceMetrics":[{{"resource":{resource},"scopeMetrics":[{{"metrics":[{}]}}]}}]}}"#,
            metrics.join(",")
        );
        otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20)
            .expect("valid")
            .body
    }

    #[test]
    fn samples_are_the_same_with_and_without_the_cache() {
        let random = &mut alloy_testing::Random::from_environment("CACHE_SEED", 1);
        let (mut known_series, mut options, mut shape, mut now) =
            (KnownSeries::default(), OPTIONS, 0, Instant::now());
        let (mut labels, mut hits) = (std::collections::HashMap::new(), 0);
        for step in 0..2000 {
            match random.below(50) {
                0 | 1 => shape ^= 1 << random.below(9),
                2 => options.suffixes ^= true,
                3 => options.resource_labels ^= true,
                4 => now += WHOLE_AFTER,
                _ => now += Duration::from_secs(1),
            }
            let body = random_message(shape, random);
            let resource = Resource::all(&body).next().expect("a resource");
            let mut translated = resource.translate(options, &Deltas::default(), now);
            let expected: Vec<_> = translated
                .samples
                .iter()
                .map(|sample| sample.labels.to_owned())
                .collect();
            let series = match known_series.look(&resource, options, now) {
                Next::Translate => None,
                Next::Expect(read) => {
                    known_series.expect(&mut translated, &read, now);
                    translated.samples.series_id()
                }
                Next::Again(series, points) => {
                    assert!(are_same(&translated.samples, &points), "step {step}");
                    hits += 1;
                    Some(series)
                }
            };
            if let Some(series) = series {
                assert_eq!(
                    *labels.entry(series).or_insert_with(|| expected.clone()),
                    expected,
                    "step {step}"
                );
            }
        }
        assert!(hits > 300, "only {hits} messages came from the cache");
    }

    #[test]
    fn senders_without_known_series_are_mostly_left_alone() {
        let now = Instant::now();
        let looks = |known_series: &mut KnownSeries, names: [&str; 2]| {
            let looked = (0..10_000).filter(|number| {
                let is_paused = known_series.pause > 0;
                assert_ne!(send(known_series, names[number % 2], 1, now), 'a');
                !is_paused
            });
            looked.count()
        };
        let few = 1..300;
        let changing = looks(&mut KnownSeries::default(), ["a", "b"]);
        assert!(few.contains(&changing), "{changing}");
        let dropped = looks(&mut KnownSeries::default(), ["", ""]);
        assert!(few.contains(&dropped), "{dropped}");
    }
}
