//! Reads the blocks `policy`.

use regex::Regex;

use alloy_collector::ottl::{Mode, report};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::Signal;
use alloy_go_compat::regex::go_regex;
use alloy_ottl::{Conditions, Context};
use alloy_traces::{Attribute, Composite, Limit, Part, Policy, Rule, Wanted, trace_id_threshold};

/// The place of a policy, which decides which policies it can contain.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Outermost,
    InComposite,
    /// In `and` and in `drop`.
    InAll,
    InNot,
}

/// A policy that was read. It has no rule if there was an error.
#[derive(Default)]
struct Read {
    name: String,
    rule: Option<Rule>,
    drops: bool,
}

/// Reads the policies of the component.
pub(super) fn read(body: &mut Body<'_>) -> Vec<Policy> {
    let all = body.blocks_of(&["policy"], |_, body| read_policy(body, Place::Outermost));
    if all.is_empty() {
        body.error("missing required block \"policy\"");
    }
    for (index, policy) in all.iter().enumerate() {
        if all[..index].iter().any(|other| other.name == policy.name) {
            body.error(format!("two policies have the name {:?}", policy.name));
        }
    }
    let policy = |read: Read| {
        Some(Policy {
            name: read.name,
            rule: read.rule?,
            drops: read.drops,
        })
    };
    all.into_iter().filter_map(policy).collect()
}

fn read_policy(body: &mut Body<'_>, place: Place) -> Read {
    let name: String = body.required("name");
    let wanted: String = body.required("type");
    let mut rules = vec![
        ("always_sample", Some(Some(Rule::Always))),
        ("trace_flags", Some(Some(Rule::TraceFlags))),
    ];
    let mut kind = |name, read: &mut dyn FnMut(&mut Body<'_>) -> Option<Rule>| {
        let mut found = body.blocks_of(&[name], |_, body| read(body));
        if found.len() > 1 {
            body.error(format!("the block {name:?} may appear only once"));
        }
        if !found.is_empty() && name != wanted {
            body.warn_at(
                "type",
                format!("the block {name:?} has no effect with the type {wanted:?}"),
            );
        }
        rules.push((name, found.pop()));
    };
    kind("latency", &mut latency);
    kind("numeric_attribute", &mut numeric_attribute);
    kind("probabilistic", &mut probabilistic);
    kind("status_code", &mut status_code);
    kind("string_attribute", &mut string_attribute);
    kind("rate_limiting", &mut |body| {
        limit(body, "spans_per_second").map(Rule::Spans)
    });
    kind("bytes_limiting", &mut |body| {
        limit(body, "bytes_per_second").map(Rule::Bytes)
    });
    kind("span_count", &mut span_count);
    kind("boolean_attribute", &mut boolean_attribute);
    kind("ottl_condition", &mut ottl_condition);
    kind("trace_state", &mut trace_state);
    if matches!(place, Place::Outermost | Place::InAll) {
        kind("not", &mut |body| {
            let other = inner(body, "not_sub_policy", Place::InNot)?;
            let [other]: [Read; 1] = other.try_into().unwrap_or_else(|_| {
                body.error("exactly one block \"not_sub_policy\" is necessary");
                Default::default()
            });
            Some(Rule::Not(Box::new(other.rule?)))
        });
    }
    if matches!(place, Place::Outermost | Place::InComposite) {
        kind("and", &mut |body| all_of(body, "and_sub_policy"));
    }
    if place == Place::Outermost {
        kind("drop", &mut |body| all_of(body, "drop_sub_policy"));
        kind("composite", &mut composite);
    }
    let drops = wanted == "drop";
    let names: Vec<String> = rules.iter().map(|(name, _)| format!("{name:?}")).collect();
    let rule = match rules.into_iter().find(|(name, _)| *name == wanted) {
        Some((_, Some(rule))) => rule,
        Some((name, None)) => {
            body.error(format!(
                "a policy of the type {name:?} needs the block {name:?}"
            ));
            None
        }
        // Without a type, there is an error already.
        None if wanted.is_empty() => None,
        None => {
            body.error_at(
                "type",
                format!("expected one of {}, got {wanted:?}", names.join(", ")),
            );
            None
        }
    };
    Read { name, rule, drops }
}

/// Reads the policies inside another. At least one is necessary.
fn inner(body: &mut Body<'_>, name: &str, place: Place) -> Option<Vec<Read>> {
    let all = body.blocks_of(&[name], |_, body| read_policy(body, place));
    if all.is_empty() {
        body.error(format!("missing required block {name:?}"));
        return None;
    }
    Some(all)
}

fn all_of(body: &mut Body<'_>, name: &str) -> Option<Rule> {
    let all = inner(body, name, Place::InAll)?;
    all.into_iter()
        .map(|read| read.rule)
        .collect::<Option<_>>()
        .map(Rule::And)
}

fn latency(body: &mut Body<'_>) -> Option<Rule> {
    let above_ms = body.required("threshold_ms");
    let up_to_ms = Some(body.optional("upper_threshold_ms", 0)).filter(|limit| *limit != 0);
    if up_to_ms.is_some_and(|limit| limit <= above_ms) {
        body.error_at(
            "upper_threshold_ms",
            "must be above threshold_ms, or 0 for no limit",
        );
    }
    Some(Rule::Latency { above_ms, up_to_ms })
}

fn numeric_attribute(body: &mut Body<'_>) -> Option<Rule> {
    let key = body.required("key");
    let (min, max): (i64, i64) = (body.required("min_value"), body.required("max_value"));
    if min == 0 && max == 0 {
        body.error_at(
            "max_value",
            "0 means no limit, so one of min_value and max_value must be another number",
        );
    }
    let min = if min == 0 { i64::MIN } else { min };
    let max = if max == 0 { i64::MAX } else { max };
    attribute(body, key, Wanted::Integer { min, max })
}

fn boolean_attribute(body: &mut Body<'_>) -> Option<Rule> {
    let (key, value) = (body.required("key"), body.required("value"));
    attribute(body, key, Wanted::Bool(value))
}

fn string_attribute(body: &mut Body<'_>) -> Option<Rule> {
    let key = body.required("key");
    let values: Vec<String> = body.required("values");
    alloy_config::ignore_with_warning(
        body,
        &[("cache_max_size", "patterns are fast enough without a cache")],
    );
    let wanted = if body.optional("enabled_regex_matching", false) {
        let patterns: Result<Vec<Regex>, _> = values.iter().map(|value| go_regex(value)).collect();
        match patterns {
            Ok(patterns) => Wanted::Patterns(patterns),
            Err(error) => {
                body.error_at("values", error);
                return None;
            }
        }
    } else {
        Wanted::Texts(
            values
                .into_iter()
                .filter(|value| !value.is_empty())
                .collect(),
        )
    };
    attribute(body, key, wanted)
}

fn attribute(body: &mut Body<'_>, key: String, wanted: Wanted) -> Option<Rule> {
    let is_inverted = body.optional("invert_match", false);
    Some(Rule::Attribute(Attribute {
        key,
        wanted,
        is_inverted,
    }))
}

fn probabilistic(body: &mut Body<'_>) -> Option<Rule> {
    let percentage: f64 = body.required("sampling_percentage");
    let salt: String = body.optional("hash_salt", "default-hash-seed".to_owned());
    let salt = if salt.is_empty() {
        "default-hash-seed".to_owned()
    } else {
        salt
    };
    Some(Rule::Probabilistic {
        salt,
        threshold: trace_id_threshold(percentage),
    })
}

fn status_code(body: &mut Body<'_>) -> Option<Rule> {
    let names: Vec<String> = body.required("status_codes");
    let number = |name: &String| {
        ["UNSET", "OK", "ERROR"]
            .iter()
            .position(|known| known == name)
    };
    let codes: Option<Vec<u64>> = names
        .iter()
        .map(|name| Some(number(name)? as u64))
        .collect();
    if codes.as_ref().is_none_or(Vec::is_empty) {
        body.error_at(
            "status_codes",
            "expected a list of \"OK\", \"ERROR\" and \"UNSET\"",
        );
    }
    codes.map(Rule::StatusCode)
}

fn limit(body: &mut Body<'_>, name: &str) -> Option<Limit> {
    let per_second = body.required(name);
    let burst = Some(body.optional("burst_capacity", 0)).filter(|burst| *burst > 0);
    Some(Limit::new(per_second, burst))
}

fn span_count(body: &mut Body<'_>) -> Option<Rule> {
    let (min, max) = (body.required("min_spans"), body.optional("max_spans", 0));
    if max != 0 && max < min {
        body.error_at(
            "max_spans",
            "must not be below min_spans, or 0 for no limit",
        );
    }
    Some(Rule::SpanCount(min..=if max == 0 { u32::MAX } else { max }))
}

fn trace_state(body: &mut Body<'_>) -> Option<Rule> {
    Some(Rule::TraceState {
        key: body.required("key"),
        values: body.required("values"),
    })
}

fn ottl_condition(body: &mut Body<'_>) -> Option<Rule> {
    let Mode(mode) = body.required("error_mode");
    let mut groups = Vec::new();
    let mut is_refused = false;
    for (name, context) in [("span", Context::Span), ("spanevent", Context::SpanEvent)] {
        let conditions: Vec<String> = body.optional(name, Vec::new());
        match Conditions::compile(Signal::Traces, Some(context), &conditions, mode) {
            Ok(compiled) => groups.extend(compiled),
            Err(refused) => {
                is_refused = true;
                report(body, [name; 2], refused);
            }
        }
    }
    if groups.is_empty() && !is_refused {
        body.error("a condition in \"span\" or \"spanevent\" is necessary");
    }
    Some(Rule::Ottl(groups))
}

/// The block `rate_allocation`.
struct Share {
    policy: String,
    percent: u64,
}

impl Decode for Share {
    fn decode(body: &mut Body<'_>) -> Self {
        Share {
            policy: body.required("policy"),
            percent: body.required("percent"),
        }
    }
}

fn composite(body: &mut Body<'_>) -> Option<Rule> {
    let spans_max: u64 = body.required("max_total_spans_per_second");
    let order: Vec<String> = body.required("policy_order");
    let shares: Vec<Share> = body.blocks("rate_allocation");
    let mut parts = inner(body, "composite_sub_policy", Place::InComposite)?;
    let mut names = order.iter().chain(shares.iter().map(|share| &share.policy));
    if let Some(name) = names.find(|name| !parts.iter().any(|part| part.name == **name)) {
        body.warn_at(
            "policy_order",
            format!("no block \"composite_sub_policy\" has the name {name:?}"),
        );
    }
    parts.sort_by_key(|part| {
        order
            .iter()
            .position(|name| *name == part.name)
            .unwrap_or(order.len())
    });
    let equal = spans_max / parts.len() as u64;
    let part = |read: Read| {
        let share = shares
            .iter()
            .find(|share| share.policy == read.name && share.percent > 0);
        let spans_max = share.map_or(equal, |share| spans_max.saturating_mul(share.percent) / 100);
        Some(Part {
            rule: read.rule?,
            spans_max,
            spans: 0,
        })
    };
    let parts: Option<Vec<Part>> = parts.into_iter().map(part).collect();
    Some(Rule::Composite(Composite::new(spans_max, parts?)))
}
