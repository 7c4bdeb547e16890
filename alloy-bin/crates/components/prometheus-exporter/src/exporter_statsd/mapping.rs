//! The file of mappings, in the format of statsd_exporter. The first glob that fits a name counts, or else the first regular
//! expression.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alloy_config::from_yaml;
use alloy_formats::telemetry::Page;
use alloy_go_compat::duration::parse_duration;
use alloy_go_compat::regex::{expand, go_regex};
use regex::Regex;
use serde::Deserialize;

use super::line::{Kind, Named, escaped};

const HELP: &str = "A metric that was received as StatsD.";
const BUCKETS: [f64; 11] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
const QUANTILES: [f64; 3] = [0.5, 0.9, 0.99];
/// The time that a summary's quantiles cover, and the number of steps in which they forget.
const MAX_AGE: Duration = Duration::from_secs(600);
const AGE_BUCKETS: u32 = 5;
const AGE_BUCKETS_MAX: u32 = 60;

/// The parsed file.
pub(super) struct Mappings {
    pub(super) text: String,
    /// The mappings in the order in which they are tried.
    all: Vec<Mapping>,
    /// The treatment of the names that no mapping fits.
    unmapped: Arc<Treatment>,
}

struct Mapping {
    pattern: Regex,
    kind: Option<Kind>,
    /// The templates of the name and of the labels. A mapping that drops its samples has no name.
    name: Option<String>,
    labels: BTreeMap<String, String>,
    honors_tags: bool,
    treatment: Arc<Treatment>,
}

/// The settings of a series.
#[derive(Debug, PartialEq)]
pub(super) struct Treatment {
    pub(super) help: String,
    pub(super) scale: f64,
    /// The time without a sample after which the series is removed.
    pub(super) lifetime: Option<Duration>,
    pub(super) observer: Observer,
}

/// The metric that timers become.
#[derive(Debug, PartialEq)]
pub(super) enum Observer {
    /// The upper bounds of the buckets.
    Histogram(Vec<f64>),
    Summary {
        quantiles: Vec<f64>,
        /// The time of one step, and the number of steps.
        steps: (Duration, u32),
    },
}

/// The result of the mappings for a name.
pub(super) enum Mapped {
    Dropped,
    /// A mapping has changed the name and the labels.
    Changed(Arc<Treatment>),
    Unmapped(Arc<Treatment>),
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct File {
    defaults: Option<Written>,
    mappings: Option<Vec<Written>>,
}

/// A mapping, or the defaults.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Written {
    r#match: String,
    match_type: Option<String>,
    match_metric_type: Option<Kind>,
    action: Option<String>,
    name: Option<String>,
    labels: Option<BTreeMap<String, String>>,
    honor_labels: bool,
    help: Option<String>,
    scale: Option<f64>,
    ttl: Option<String>,
    #[serde(alias = "timer_type")]
    observer_type: Option<String>,
    summary_options: Option<ObserverOptions>,
    histogram_options: Option<ObserverOptions>,
    /// The older places of two options.
    quantiles: Option<Vec<Objective>>,
    buckets: Option<Vec<f64>>,
    glob_disable_ordering: bool,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ObserverOptions {
    buckets: Option<Vec<f64>>,
    quantiles: Option<Vec<Objective>>,
    max_age: Option<String>,
    age_buckets: Option<u32>,
}

#[derive(Deserialize)]
struct Objective {
    quantile: f64,
}

impl Mappings {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let file = from_yaml::<Option<File>>(text)?.unwrap_or_default();
        let (defaults, mut all) = (file.defaults.unwrap_or_default(), Vec::new());
        for (number, written) in (1..).zip(file.mappings.unwrap_or_default()) {
            let is_glob = match written
                .match_type
                .as_ref()
                .or(defaults.match_type.as_ref())
                .map(String::as_str)
            {
                None | Some("glob") => true,
                Some("regex") => false,
                Some(other) => {
                    return Err(format!(
                        "mapping {number}: match_type is {other:?}; write glob or regex"
                    ));
                }
            };
            // Without the order of the file, a word comes before a star.
            let stars = written.r#match.split('.').map(|word| word == "*");
            let stars: Vec<_> = stars
                .filter(|_| is_glob && defaults.glob_disable_ordering)
                .collect();
            let pattern = if is_glob {
                of_glob(&written.r#match)
            } else {
                go_regex(&written.r#match)
            };
            let mapping = pattern.and_then(|pattern| Mapping::new(pattern, written, &defaults));
            all.push((
                (!is_glob, stars),
                mapping.map_err(|error| format!("mapping {number}: {error}"))?,
            ));
        }
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        let unmapped = Treatment::new(&Written::default(), &defaults);
        Ok(Mappings {
            text: text.to_owned(),
            all: all.into_iter().map(|(_, mapping)| mapping).collect(),
            unmapped: Arc::new(unmapped.map_err(|error| format!("defaults: {error}"))?),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Gives a sample the name and the labels of its series.
    pub(super) fn apply(&self, kind: Kind, named: &mut Named) -> Mapped {
        let mut fitting = self
            .all
            .iter()
            .filter(|mapping| mapping.kind.is_none_or(|own| own == kind));
        let Some((mapping, groups)) =
            fitting.find_map(|one| Some((one, one.pattern.captures(&named.name)?)))
        else {
            named.name = escaped(&named.name);
            return Mapped::Unmapped(self.unmapped.clone());
        };
        let Some(name) = &mapping.name else {
            return Mapped::Dropped;
        };
        for (label, template) in &mapping.labels {
            if !mapping.honors_tags || !named.labels.contains_key(label) {
                named
                    .labels
                    .insert(label.clone(), expand(&groups, template));
            }
        }
        named.name = escaped(&expand(&groups, name));
        // An empty label is the same as none.
        named.labels.retain(|_, value| !value.is_empty());
        Mapped::Changed(mapping.treatment.clone())
    }
}

impl Mapping {
    fn new(pattern: Regex, written: Written, defaults: &Written) -> Result<Self, String> {
        let treatment = Arc::new(Treatment::new(&written, defaults)?);
        let name = match written.action.as_deref() {
            Some("drop") => None,
            None | Some("map") if written.name.as_ref().is_none_or(String::is_empty) => {
                return Err("the name is missing".to_owned());
            }
            None | Some("map") => written.name,
            Some(other) => return Err(format!("action is {other:?}; write map or drop")),
        };
        let labels = written.labels.unwrap_or_default();
        if let Some(label) = labels
            .keys()
            .find(|label| !Page::is_valid("valid", &[(label.as_str(), "")]))
        {
            return Err(format!("{label:?} is no valid name of a label"));
        }
        Ok(Mapping {
            pattern,
            kind: written.match_metric_type,
            name,
            labels,
            honors_tags: written.honor_labels,
            treatment,
        })
    }
}

impl Treatment {
    fn new(own: &Written, defaults: &Written) -> Result<Self, String> {
        let both = [own, defaults];
        let observer = match both.iter().find_map(|one| one.observer_type.as_deref()) {
            None | Some("summary") => summary(both)?,
            Some("histogram") => histogram(both)?,
            Some(other) => {
                return Err(format!(
                    "observer_type is {other:?}; write summary or histogram"
                ));
            }
        };
        Ok(Treatment {
            help: own.help.clone().unwrap_or_else(|| HELP.to_owned()),
            scale: own.scale.unwrap_or(1.0),
            lifetime: duration("ttl", both.map(|one| one.ttl.as_ref()))?,
            observer,
        })
    }
}

fn histogram(both: [&Written; 2]) -> Result<Observer, String> {
    let stated = both.into_iter().find_map(|one| {
        let inner = one
            .histogram_options
            .as_ref()
            .and_then(|options| options.buckets.as_ref());
        inner
            .or(one.buckets.as_ref())
            .filter(|bounds| !bounds.is_empty())
    });
    let bounds = stated.map_or(BUCKETS.to_vec(), Vec::clone);
    match bounds.is_sorted_by(|one, next| one < next) {
        true => Ok(Observer::Histogram(bounds)),
        false => Err("the buckets must rise".to_owned()),
    }
}

fn summary(both: [&Written; 2]) -> Result<Observer, String> {
    let options = both.map(|one| one.summary_options.as_ref());
    let stated = both.into_iter().zip(options).find_map(|(one, options)| {
        let inner = options.and_then(|options| options.quantiles.as_ref());
        inner
            .or(one.quantiles.as_ref())
            .filter(|all| !all.is_empty())
    });
    let quantiles = stated.map_or(QUANTILES.to_vec(), |all| {
        all.iter().map(|one| one.quantile).collect()
    });
    if !quantiles
        .iter()
        .all(|quantile| (0.0..=1.0).contains(quantile))
    {
        return Err("a quantile must be between 0 and 1".to_owned());
    }
    let age = duration("max_age", options.map(|one| one?.max_age.as_ref()))?;
    let count = options
        .iter()
        .find_map(|one| (*one)?.age_buckets.filter(|count| *count > 0));
    let count = count.unwrap_or(AGE_BUCKETS).min(AGE_BUCKETS_MAX);
    let steps = (age.unwrap_or(MAX_AGE) / count, count);
    Ok(Observer::Summary { quantiles, steps })
}

/// Returns the first duration that is stated and not zero.
fn duration(name: &str, texts: [Option<&String>; 2]) -> Result<Option<Duration>, String> {
    for text in texts.into_iter().flatten() {
        match parse_duration(text) {
            Some(Duration::ZERO) => {}
            Some(duration) => return Ok(Some(duration)),
            None => return Err(format!("{name} is {text:?}; write a duration such as 10m")),
        }
    }
    Ok(None)
}

/// Returns the expression of a glob, in which a star is one word between dots.
fn of_glob(glob: &str) -> Result<Regex, String> {
    let word = |word: &str| match word {
        "*" => Ok("([^.]*)".to_owned()),
        _ if word.is_empty() || word.contains(['*', '\\', '(', '[', '^', '$']) => Err(format!(
            "{glob:?} is no glob such as \"app.*.count\"; a regular expression needs match_type: regex"
        )),
        _ => Ok(regex::escape(word)),
    };
    let words: Vec<_> = glob.split('.').map(word).collect::<Result<_, _>>()?;
    Regex::new(&format!("^{}$", words.join(r"\."))).map_err(|error| error.to_string())
}
