//! The content of generated pages. From variant to variant, some 45 % of the values move.

use std::fmt::Write as _;

use alloy_formats::{delimited, put_bytes, put_varint};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Few labels, some thousand names: a node exporter.
    Node,
    /// Histograms by path: an instrumented service.
    Service,
    /// Seven long labels: cAdvisor, kube-state-metrics.
    Container,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Text,
    OpenMetrics,
    Protobuf,
}

/// The series that a variant has in place of those of the variant before.
#[derive(Clone, Copy)]
pub(crate) enum Churn {
    None,
    /// One in a hundred, chosen at random each time.
    Random,
    /// One in a hundred, always at the same places.
    Same,
    /// One series in every tenth variant.
    Rare,
    /// All series of one container in a hundred.
    Containers,
}

/// The description of a page.
#[derive(Clone, Copy)]
pub(crate) struct Content {
    pub(crate) kind: Kind,
    /// Pages with different numbers have different values and identifiers.
    pub(crate) number: usize,
    pub(crate) series: usize,
    pub(crate) format: Format,
    pub(crate) churn: Churn,
    /// True if one series in twenty has a new exemplar in each variant. This needs OpenMetrics.
    pub(crate) has_exemplars: bool,
}

/// One series of a page.
struct Line {
    /// The labels as text, without braces.
    labels: String,
    value: f64,
    /// A number that chooses its trace, if it has an exemplar.
    exemplar: Option<u64>,
}

impl Format {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Format::Text => "text/plain; version=0.0.4",
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0",
            Format::Protobuf => {
                "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"
            }
        }
    }
}

impl Content {
    /// Describes a page in Prometheus text that keeps its series.
    pub(crate) fn new(kind: Kind, number: usize, series: usize) -> Self {
        Content {
            kind,
            number,
            series,
            format: Format::Text,
            churn: Churn::None,
            has_exemplars: false,
        }
    }

    /// Returns a variant of the page. In protobuf, each histogram also has a count and a sum.
    pub(crate) fn page(&self, variant: usize) -> Vec<u8> {
        /// The metrics of each container. Its labels are the same in all of them.
        const CONTAINER_METRICS: usize = 50;
        let members = if self.kind == Kind::Container {
            self.series.div_ceil(CONTAINER_METRICS)
        } else {
            BOUNDS.len()
        };
        let mut page = Vec::new();
        for (family, first) in (0..self.series).step_by(members).enumerate() {
            let name = match self.kind {
                Kind::Node => {
                    format!(
                        "node_{}_{}_{family}_total",
                        SUBJECTS[family % 8],
                        SUBJECTS[family / 8 % 8]
                    )
                }
                Kind::Service => format!("http_{}_{family}_seconds", SUBJECTS[family % 8]),
                Kind::Container => {
                    format!("container_{}_{family}_bytes_total", SUBJECTS[family % 8])
                }
            };
            let places = first..self.series.min(first + members);
            let lines: Vec<Line> = places
                .map(|at| self.line(at, (family, at - first), variant))
                .collect();
            match self.format {
                Format::Protobuf => self.put_protobuf(&mut page, &name, &lines),
                _ => page.extend_from_slice(self.text(&name, &lines).as_bytes()),
            }
        }
        if self.format == Format::OpenMetrics {
            page.extend_from_slice(b"# EOF\n");
        }
        page
    }

    /// Returns the last variant in which the series at this place was replaced, or 0.
    fn replaced_in(&self, at: usize, member: usize, variant: usize) -> usize {
        let is_one_of_100 =
            |place: usize, variant: usize| mix((place << 20 | variant) as u64).is_multiple_of(100);
        let is_replaced = |variant: &usize| match self.churn {
            Churn::None => false,
            Churn::Random => is_one_of_100(at, *variant),
            Churn::Same => is_one_of_100(at, 0),
            Churn::Rare => {
                variant.is_multiple_of(10) && mix(*variant as u64) as usize % self.series == at
            }
            Churn::Containers => is_one_of_100(self.number << 20 | member, *variant),
        };
        (1..=variant).rfind(is_replaced).unwrap_or(0)
    }

    fn line(&self, at: usize, (family, member): (usize, usize), variant: usize) -> Line {
        let revision = self.replaced_in(at, member, variant);
        let seed = mix((self.number * 1_000_003 + member + (revision << 32)) as u64);
        let suffix = if revision == 0 {
            String::new()
        } else {
            format!("-{revision}")
        };
        let labels = match self.kind {
            Kind::Node => format!(
                "device=\"sd{member}{suffix}\",mode=\"{}\"",
                SUBJECTS[member % 8]
            ),
            Kind::Service => format!(
                "method=\"GET\",path=\"/api/v1/item/{family}{suffix}\",status=\"200\",le=\"{}\"",
                BOUNDS[member]
            ),
            Kind::Container => format!(
                "container=\"app-{member}\",id=\"/kubepods/burstable/pod{seed:016x}/{:016x}{seed:016x}\",image=\"registry.example/team/app-{member}:1.{}\",name=\"k8s_app-{member}_{:016x}\",namespace=\"team-{}\",pod=\"app-{member}-{:08x}-{:05x}\"",
                mix(seed),
                seed % 40,
                mix(seed + 1),
                seed % 12,
                seed >> 32,
                seed & 0xf_ffff
            ),
        };
        let seed = mix((self.number * 1_000_003 + at) as u64);
        let moves = seed % 100 < 45;
        let value = (seed % 1_000_000
            + if moves {
                (variant as u64 + 1) * (seed % 977)
            } else {
                0
            }) as f64;
        // One of eight is a measured number with all its digits.
        let value = if seed.is_multiple_of(8) {
            value / 977.0
        } else {
            value
        };
        let exemplar =
            (self.has_exemplars && at.is_multiple_of(20)).then(|| mix(seed ^ variant as u64));
        Line {
            labels,
            value,
            exemplar,
        }
    }

    fn text(&self, family: &str, lines: &[Line]) -> String {
        let (kind, suffix) = if self.kind == Kind::Service {
            ("histogram", "_bucket")
        } else {
            ("counter", "")
        };
        let mut text = format!("# HELP {family} {HELP}\n# TYPE {family} {kind}\n");
        for Line {
            labels,
            value,
            exemplar,
        } in lines
        {
            let exemplar = exemplar
                .map(|trace| format!(" # {{trace_id=\"{trace:016x}{:016x}\"}} 0.25", mix(trace)));
            writeln!(
                text,
                "{family}{suffix}{{{labels}}} {value}{}",
                exemplar.unwrap_or_default()
            )
            .expect("a String takes every write");
        }
        text
    }

    /// Writes a `MetricFamily`. The numbers of the fields are those of Prometheus' `metrics.proto`.
    fn put_protobuf(&self, page: &mut Vec<u8>, name: &str, lines: &[Line]) {
        let field = |number: u8, content: &[u8]| {
            let mut field = Vec::new();
            put_bytes(&mut field, delimited(number), content);
            field
        };
        let double =
            |number: u8, value: f64| [&[number << 3 | 1], value.to_le_bytes().as_slice()].concat();
        let labels = |line: &Line| -> Vec<u8> {
            let pairs = line
                .labels
                .split(',')
                .filter_map(|pair| pair.split_once('='))
                .filter(|(name, _)| *name != "le");
            let pair = |(name, value): (&str, &str)| {
                [
                    field(1, name.as_bytes()),
                    field(2, value.trim_matches('"').as_bytes()),
                ]
                .concat()
            };
            pairs.flat_map(|label| field(1, &pair(label))).collect()
        };
        let mut family = [field(1, name.as_bytes()), field(2, HELP.as_bytes())].concat();
        if self.kind == Kind::Service {
            let bucket = |(line, bound): (&Line, &str)| {
                field(
                    3,
                    &[
                        double(4, line.value),
                        double(2, bound.parse().expect("a number")),
                    ]
                    .concat(),
                )
            };
            let buckets: Vec<u8> = lines.iter().zip(BOUNDS).flat_map(bucket).collect();
            // The type is that of histograms.
            family.extend([3 << 3, 4]);
            family.extend(field(4, &[labels(&lines[0]), field(7, &buckets)].concat()));
        } else {
            family.extend(lines.iter().flat_map(|line| {
                field(
                    4,
                    &[labels(line), field(3, &double(1, line.value))].concat(),
                )
            }));
        }
        put_varint(page, family.len() as u64);
        page.append(&mut family);
    }
}

const HELP: &str = "What is counted of this family.";

/// SplitMix64's last step.
fn mix(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

const SUBJECTS: [&str; 8] = [
    "cpu",
    "disk",
    "memory",
    "network",
    "requests",
    "filesystem",
    "scheduler",
    "queue",
];
const BOUNDS: [&str; 20] = [
    "0.001", "0.0025", "0.005", "0.01", "0.025", "0.05", "0.075", "0.1", "0.15", "0.25", "0.5",
    "0.75", "1", "1.5", "2.5", "5", "7.5", "10", "30", "+Inf",
];
