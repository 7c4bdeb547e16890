//! Relabeling rules for the series of pages. They are applied before series are counted or
//! remembered.

use std::sync::Arc;

use alloy_formats::telemetry::Labels;
use alloy_relabel::{CacheLimit, Relabeler, Rules};

/// The relabeling rules for the series of pages (`metric_relabel_configs`).
/// Two values are equal if their rules are equal.
#[derive(Clone, Default)]
pub struct SeriesRules(Option<Arc<Relabeler>>);

impl SeriesRules {
    /// Creates the rules. They run once for each new series of a target, so they need no cache.
    pub fn new(rules: Rules) -> Self {
        let none = Labels::new::<&str, &str>([]);
        let relabeler = || Arc::new(Relabeler::new(rules.clone(), none, CacheLimit::Entries(0)));
        SeriesRules((!rules.is_empty()).then(relabeler))
    }

    pub(super) fn relabeler(&self) -> Option<&Relabeler> {
        self.0.as_deref()
    }
}

impl PartialEq for SeriesRules {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ref().map(|own| own.rules()) == other.0.as_ref().map(|other| other.rules())
    }
}

impl std::fmt::Debug for SeriesRules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SeriesRules")
            .field(&self.0.as_ref().map(|own| own.rules()))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::TargetLabels;
    use super::super::known_series::KnownSeries;
    use super::super::page::{Counts, Reading};
    use super::super::policy::Policy;
    use super::*;
    use alloy_config::{Body, Decode, decode_foreign};
    use alloy_formats::{Format, TextFormat};

    struct Listed(Rules);

    impl Decode for Listed {
        fn decode(body: &mut Body<'_>) -> Self {
            Listed(Rules::read(body, "rule"))
        }
    }

    /// Reads the page. Returns the series after relabeling, and the number of samples before it.
    fn read(
        page: &str,
        rules: serde_json::Value,
        policy: Policy,
    ) -> Result<(Vec<String>, usize), String> {
        let rules = json!({"rule": rules})
            .as_object()
            .cloned()
            .unwrap_or_default();
        let rules = SeriesRules::new(decode_foreign::<Listed>(&rules, &[]).expect("good rules").0);
        let target = TargetLabels::new([("job".to_owned(), "j".to_owned())]);
        let format = Format::Text(TextFormat::Prometheus);
        let reading = Reading {
            target: &target,
            format,
            policy,
            rules: &rules,
            own: &[],
            lane: 1,
            time_ms: 5000,
        };
        let mut counts = Counts::default();
        let batch = reading
            .batch_and_counts(page.as_bytes(), &mut counts)
            .map_err(|error| error.to_string())?;
        Ok((
            batch
                .iter()
                .map(|sample| sample.labels.to_string())
                .collect(),
            counts.scraped,
        ))
    }

    #[test]
    fn limits_are_for_what_the_rules_leave() {
        let page = "a{x=\"1\"} 1\nb{x=\"long enough\"} 2\nc 3\n";
        let drop_b = json!([{"source_labels": ["__name__"], "regex": "b", "action": "drop"}]);
        let policy = |sample_limit, label_limit, label_value_length_limit| Policy {
            sample_limit,
            label_limit,
            label_value_length_limit,
            ..Policy::default()
        };
        let left = vec![
            "{__name__=\"a\", job=\"j\", x=\"1\"}".to_owned(),
            "{__name__=\"c\", job=\"j\"}".to_owned(),
        ];
        assert_eq!(read(page, drop_b.clone(), policy(2, 3, 3)), Ok((left, 3)));
        let refused = |rules, policy| read(page, rules, policy).unwrap_err();
        assert!(refused(drop_b.clone(), policy(1, 0, 0)).contains("more than 1 samples"));
        assert!(refused(drop_b, policy(0, 2, 0)).contains("label_limit exceeded: 3 > 2"));
        let rename = json!([{"target_label": "x", "replacement": "1234"}]);
        assert!(
            refused(rename, policy(0, 0, 3)).contains("label_value_length_limit exceeded: 4 > 3")
        );
        let nameless = json!([{"regex": "__name__", "action": "labeldrop"}]);
        assert!(refused(nameless, Policy::default()).contains("has removed the metric name"));
    }

    #[test]
    fn a_renamed_series_keeps_its_type_and_help() {
        let page = "# TYPE a counter\n# HELP a A.\na_total{as=\"x\"} 1\n# TYPE h histogram\n# HELP h H.\n\
                    h_bucket{le=\"+Inf\",as=\"y_bucket\"} 1\nh_count{as=\"requests\"} 1\n# TYPE g gauge\n# HELP g G.\ng 1\n";
        let rule =
            json!({"rule": {"source_labels": ["as"], "regex": "(.+)", "target_label": "__name__"}});
        let rules = decode_foreign::<Listed>(rule.as_object().expect("an object"), &[]);
        let (rules, none) = (SeriesRules::new(rules.unwrap().0), SeriesRules::default());
        let target = TargetLabels::new([]);
        let reading = |rules| Reading {
            target: &target,
            format: Format::Text(TextFormat::Prometheus),
            policy: Policy {
                metadata: true,
                ..Policy::default()
            },
            rules,
            own: &[],
            lane: 1,
            time_ms: 5000,
        };
        let families = |series: &mut KnownSeries, page: &str, rules| {
            let mut body = crate::body::Body::plain(page.as_bytes());
            let found = series.read(&mut body, reading(rules), &mut Counts::default());
            let followed = series.follow(Some(found.unwrap()), reading(rules));
            let batch = followed.into_batch(&[], reading(rules));
            let all = batch.metadata().iter();
            let all = all.map(|of| format!("{} {:?} {}", of.family, of.metric_type, of.help));
            all.collect::<Vec<_>>().join(" ")
        };
        let own = "a Counter A. h Histogram H. g Gauge G.";
        let renamed = format!("{own} requests Counter H. x Counter A. y Histogram H.");
        let mut series = KnownSeries::default();
        // The second time, the rules do not run, because the series are known.
        assert_eq!(families(&mut series, page, &rules), renamed);
        assert_eq!(families(&mut series, page, &rules), renamed);
        assert_eq!(families(&mut KnownSeries::default(), page, &none), own);
        let more = format!("{page}g{{as=\"z\"}} 1\n");
        let expected = format!("{renamed} z Gauge G.");
        assert_eq!(families(&mut series, &more, &rules), expected);
        series.retire(reading(&rules));
        // The markers of the renamed series need their types once more.
        assert_eq!(families(&mut series, page, &none), expected);
        assert_eq!(families(&mut series, page, &none), own);
    }

    #[test]
    fn equal_rules_are_equal() {
        let rules = |regex: &str| {
            let one = json!({"rule": {"regex": regex, "action": "labeldrop"}});
            SeriesRules::new(
                decode_foreign::<Listed>(one.as_object().expect("an object"), &[])
                    .unwrap()
                    .0,
            )
        };
        assert_eq!(rules("a"), rules("a"));
        assert_ne!(rules("a"), rules("b"));
        assert_ne!(rules("a"), SeriesRules::default());
    }
}
