//! Joins the reports of all members into one list, in which one fault is one entry and causes come first.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{Problem, Report, causes, senders, targets_down};
use crate::progress::{Progress, Unshared};
use alloy_ownership::{Sharing, TargetCounts};
use alloy_system::Severity::{Error, Warning};

/// The most members whose own texts an entry shows.
const TEXTS_MAX: usize = 3;

/// The titles of problems that hold only if all members have them, because each sees only its own targets.
const OF_ALL_MEMBERS: [&str; 2] = ["Label without series", "Rule without series"];

/// A problem, and the members that have it.
#[derive(Debug, Serialize)]
pub(crate) struct Finding {
    #[serde(flatten)]
    pub(crate) problem: Problem,
    pub(crate) members: Vec<String>,
}

/// The problems of the whole cluster.
#[derive(Debug, Serialize)]
pub(crate) struct Findings {
    /// The number of members that were asked, with this one.
    pub(crate) members: usize,
    pub(crate) problems: Vec<Finding>,
    /// The state of each member that has told it.
    pub(crate) progress: BTreeMap<String, Progress>,
}

/// Problems of the same kind, with the members that have each of their texts.
struct Entry {
    problem: Problem,
    texts: BTreeMap<String, Vec<String>>,
    members: Vec<String>,
}

/// The entries in their order: by severity, by whether they cause others, and by what makes two problems the same.
#[derive(Default)]
struct Entries(BTreeMap<((usize, bool), [String; 4]), Entry>);

/// Joins the reports. `None` stands for a member that does not answer. `sharing` tells whether the members are meant to
/// divide their targets.
pub(super) fn join(reports: BTreeMap<String, Option<Report>>, sharing: Sharing) -> Findings {
    let (members, mut entries) = (reports.len(), Entries::default());
    let (mut targets, mut with_targets_down) = (TargetCounts::default(), Vec::new());
    let (mut progress, dropping) = (BTreeMap::new(), dropping_everywhere(&reports));
    let answering = reports.values().flatten().count();
    for (name, report) in reports {
        let Some(report) = report else {
            let advice =
                "Check that it runs, that TCP reaches it, and that its version is not older.";
            let detail = "its problems are not in this list";
            entries.add(
                Problem::new(Warning, "Cannot ask a member", detail, advice),
                &[name],
            );
            continue;
        };
        for mut problem in report.problems {
            let is_dropping = problem
                .component
                .as_ref()
                .is_some_and(|id| dropping.contains(id));
            if is_dropping && problem.title == "Flow stopped" {
                problem.severity = Warning.name().into();
            }
            entries.add(problem, std::slice::from_ref(&name));
        }
        targets.all += report.targets.all;
        targets.down += report.targets.down;
        if report.targets.down > 0 {
            with_targets_down.push(name.clone());
        }
        if targets.example.is_empty() {
            targets.example = report.targets.example;
        }
        progress.extend(report.progress.map(|progress| (name, progress)));
    }
    let listed = entries.0.values().flat_map(|entry| entry.texts.keys());
    if let Some(problem) = targets_down(&targets, listed) {
        entries.add(problem, &with_targets_down);
    }
    entries.0.retain(|_, entry| entry.holds_for(answering));
    // Agents that only hand over their data are meant to work independently. But their sums do not collide in the store.
    for member in progress.values_mut() {
        let counts = |one: &Unshared| sharing == Sharing::Clustered || one.has_sums;
        member.unshared.retain(counts);
    }
    entries.add_repeated_scrapes(&progress);
    for (problem, members) in senders::differences(&progress) {
        entries.add(problem, &members);
    }
    for member in progress.values_mut() {
        member.unshared.clear();
        member.senders.clear();
        member.dropping.clear();
    }
    Findings {
        members,
        problems: entries.0.into_values().map(Entry::into_finding).collect(),
        progress,
    }
}

/// Returns the components that drop all samples, if the sinks behind them have data on no member. One member cannot tell
/// this, because the wanted targets may all belong to others.
fn dropping_everywhere(reports: &BTreeMap<String, Option<Report>>) -> Vec<String> {
    let (mut dropping, mut with_data) = (Vec::new(), Vec::new());
    for report in reports.values() {
        let Some(member) = report.as_ref().and_then(|report| report.progress.as_ref()) else {
            return Vec::new();
        };
        dropping.extend(&member.dropping);
        let sinks = member.sinks.iter();
        let sinks = sinks.filter(|sink| sink.delivered + sink.waiting + sink.lost > 0);
        with_data.extend(sinks.map(|sink| &sink.component));
    }
    dropping.retain(|(_, sinks)| !sinks.iter().any(|sink| with_data.contains(&sink)));
    dropping.into_iter().map(|(id, _)| id.clone()).collect()
}

impl Entries {
    fn add(&mut self, problem: Problem, members: &[String]) {
        // The counts and times of one component differ between members.
        let own_text = problem.component.is_none().then(|| problem.detail.clone());
        let identity = [
            problem.title.clone(),
            problem.component.clone().unwrap_or_default(),
            problem.advice.clone(),
            own_text.unwrap_or_default(),
        ];
        let text = problem.detail.clone();
        let entry = self.0.entry((problem.place(), identity)).or_insert(Entry {
            problem,
            texts: BTreeMap::new(),
            members: Vec::new(),
        });
        entry
            .texts
            .entry(text)
            .or_default()
            .extend_from_slice(members);
        entry.members.extend_from_slice(members);
        entry.members.dedup();
    }

    /// Adds an entry for each component with which several members write the same series.
    fn add_repeated_scrapes(&mut self, progress: &BTreeMap<String, Progress>) {
        let mut by_target = BTreeMap::new();
        for (name, member) in progress {
            for unshared in &member.unshared {
                for (fingerprint, url) in &unshared.targets {
                    let key = (&unshared.component, fingerprint);
                    let (_, _, members) =
                        by_target.entry(key).or_insert((unshared, url, Vec::new()));
                    // Two jobs of one member may have the same target.
                    if members.last() != Some(name) {
                        members.push(name.clone());
                    }
                }
            }
        }
        let mut repeated: Vec<_> = by_target.into_values().collect();
        repeated.retain(|(_, _, members)| members.len() > 1);
        repeated.dedup_by_key(|(unshared, _, _)| unshared.component.clone());
        for (unshared, url, members) in repeated {
            if unshared.has_sums {
                self.add(summed_twice(unshared, url, members.len()), &members);
                continue;
            }
            let detail = format!(
                "{}: {} members scrape the same targets and write the same series, such as those of {url}",
                unshared.component,
                members.len()
            );
            let advice = "Add `clustering { enabled = true }` to the component. If each member reaches another target \
                          at this address, give the targets a label with the member's name.";
            let mut problem = Problem::new(Warning, "Scraped by several members", detail, advice)
                .of_component(&unshared.component)
                .causing_others();
            // The endpoint refuses the second value of a sample. Its advice would multiply the series.
            self.0.retain(|_, entry| {
                let component = entry.problem.component.as_ref();
                let is_consequence = entry.problem.is_acute_loss()
                    && component.is_some_and(|sink| unshared.sinks.contains(sink));
                if is_consequence {
                    problem.add_consequence(&entry.problem);
                }
                !is_consequence
            });
            self.add(problem, &members);
        }
    }
}

fn summed_twice(unshared: &Unshared, url: &str, members: usize) -> Problem {
    let detail = format!(
        "{}: {members} agents sum the same targets, such as {url}, so `sum()` counts them {members} times",
        unshared.component
    );
    let advice = "Start the agents with --cluster.enabled, and give the component `clustering { enabled = true }`. If each \
                  agent reaches another target at this address, give the targets a label with the agent's name.";
    Problem::new(Error, "Summed twice", detail, advice).of_component(&unshared.component)
}

impl Entry {
    /// Returns false if the entry needs all members and lacks some. It keeps only the texts that they all have.
    fn holds_for(&mut self, members: usize) -> bool {
        if !OF_ALL_MEMBERS.contains(&&*self.problem.title) {
            return true;
        }
        self.texts.retain(|_, having| {
            having.dedup();
            having.len() >= members
        });
        let first = self.texts.keys().next();
        first
            .map(|text| self.problem.detail.clone_from(text))
            .is_some()
    }

    fn into_finding(self) -> Finding {
        let Entry {
            mut problem,
            mut texts,
            members,
        } = self;
        if problem.is_cause {
            texts = causes::join(texts);
        }
        if let Some(only) = texts.keys().next().filter(|_| texts.len() == 1) {
            problem.detail.clone_from(only);
        } else {
            let mut lines = Vec::new();
            for (text, having) in texts.iter().take(TEXTS_MAX) {
                lines.push(match *having == members {
                    true => text.clone(),
                    false => format!("on {}: {text}", having.join(", ")),
                });
            }
            if texts.len() > TEXTS_MAX {
                lines.push(format!("and {} more", texts.len() - TEXTS_MAX));
            }
            problem.detail = lines.join("\n");
        }
        Finding { problem, members }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::progress::{Sender, Sink};
    use alloy_system::Severity::Notice;

    fn report(problems: Vec<Problem>) -> Report {
        Report {
            problems,
            targets: TargetCounts::default(),
            progress: None,
        }
    }

    fn joined(reports: Vec<Option<Report>>) -> Vec<Finding> {
        let names = ["a", "b", "c"].map(str::to_owned);
        join(names.into_iter().zip(reports).collect(), Sharing::Clustered).problems
    }

    fn headings(findings: &[Finding]) -> Vec<String> {
        let heading =
            |finding: &Finding| format!("{} {}", finding.problem.title, finding.members.join(","));
        findings.iter().map(heading).collect()
    }

    #[test]
    fn the_reports_of_members_are_joined_with_the_most_severe_first() {
        let both = || Problem::new(Notice, "Both", "", "");
        let (mut a, mut b) = (
            report(vec![both()]),
            report(vec![both(), Problem::new(Error, "One", "", "")]),
        );
        a.targets.all = 10;
        (b.targets.all, b.targets.down, b.targets.example) = (10, 2, "xx".to_owned());
        let findings = joined(vec![Some(a), Some(b), None]);
        assert_eq!(
            headings(&findings),
            [
                "One b",
                "Targets down b",
                "Cannot ask a member c",
                "Both a,b"
            ]
        );
        assert_eq!(findings[1].problem.detail, "2 of 20, such as xx");
    }

    #[test]
    fn a_fault_of_one_component_on_several_members_is_one_entry_before_its_consequences() {
        let of = |since: &str| {
            let outage = Problem::new(Error, "Outage", since, "").of_component("sink");
            Some(report(vec![
                Problem::new(Error, "Data refused", "", ""),
                outage.causing_others(),
            ]))
        };
        let findings = joined(vec![of("since 1"), of("since 2"), of("since 1")]);
        assert_eq!(headings(&findings), ["Outage a,b,c", "Data refused a,b,c"]);
        assert_eq!(
            findings[0].problem.detail,
            "on a, c: since 1\non b: since 2"
        );
    }

    #[test]
    fn a_rule_that_drops_everything_is_a_warning_unless_another_member_has_data() {
        let of = |delivered| {
            let notice = Problem::new(Notice, "Flow stopped", "", "").of_component("rule");
            let sink = Sink {
                component: "sink".to_owned(),
                delivered,
                ..Sink::default()
            };
            Some(Report {
                progress: Some(Progress {
                    sinks: vec![sink],
                    dropping: vec![("rule".to_owned(), vec!["sink".to_owned()])],
                    ..Progress::default()
                }),
                ..report(vec![notice])
            })
        };
        assert_eq!(joined(vec![of(0), of(0)])[0].problem.severity, "warning");
        assert_eq!(joined(vec![of(0), of(1)])[0].problem.severity, "notice");
    }

    #[test]
    fn members_that_write_the_same_series_are_the_cause_of_the_loss() {
        let of = |fingerprint| {
            let loss = Problem::new(Error, "Data lost", "duplicate sample", "Add labels.");
            let unshared = Unshared {
                component: "scrape".to_owned(),
                sinks: vec!["sink".to_owned()],
                targets: vec![
                    (fingerprint, "http://t".to_owned()),
                    (fingerprint + 10, "http://u".to_owned()),
                ],
                has_sums: false,
            };
            Some(Report {
                progress: Some(Progress {
                    unshared: vec![unshared],
                    ..Progress::default()
                }),
                ..report(vec![loss.of_component("sink")])
            })
        };
        let findings = joined(vec![of(1), of(2), of(1)]);
        assert_eq!(headings(&findings), ["Scraped by several members a,c"]);
        let Problem {
            severity, detail, ..
        } = &findings[0].problem;
        assert!(
            severity == "error" && detail.ends_with("duplicate sample"),
            "{detail}"
        );
        assert_eq!(
            headings(&joined(vec![of(1), of(2), of(3)])),
            ["Data lost a,b,c"]
        );
    }

    #[test]
    fn agents_that_only_hand_over_may_scrape_the_same_targets_but_not_sum_them() {
        let titles = |has_sums, fingerprints: [u64; 2]| {
            let of = |fingerprint| {
                let unshared = Unshared {
                    targets: vec![(fingerprint, "http://t".to_owned()); 2],
                    has_sums,
                    ..Unshared::default()
                };
                let progress = Progress {
                    unshared: vec![unshared],
                    ..Progress::default()
                };
                Some(Report {
                    progress: Some(progress),
                    ..report(Vec::new())
                })
            };
            let reports = ["a", "b"]
                .map(str::to_owned)
                .into_iter()
                .zip(fingerprints.map(of));
            headings(&join(reports.collect(), Sharing::Alone).problems)
        };
        assert_eq!(titles(true, [1, 1]), ["Summed twice a,b"]);
        assert!(titles(true, [1, 2]).is_empty() && titles(false, [1, 1]).is_empty());
    }

    #[test]
    fn a_rule_is_without_series_only_if_no_member_has_any() {
        let of = |rules: &[&str]| {
            let problem = |rule: &&str| {
                Problem::new(Notice, "Rule without series", *rule, "").of_component("scrape")
            };
            Some(report(rules.iter().map(problem).collect()))
        };
        assert!(joined(vec![of(&["1"]), of(&["2"]), of(&[])]).is_empty());
        let findings = joined(vec![of(&["1", "2"]), of(&["2"]), of(&["2", "3"])]);
        assert_eq!(headings(&findings), ["Rule without series a,b,c"]);
        assert_eq!(findings[0].problem.detail, "2");
    }

    #[test]
    fn members_that_send_shared_data_with_different_labels_are_named() {
        let of = |has_targets, labels: &[(&str, &str)]| {
            let labels = labels.iter();
            let labels = labels.map(|(name, value)| (name.to_string(), value.to_string()));
            let sender = Sender {
                component: "sink".to_owned(),
                has_targets,
                external_labels: labels.collect(),
            };
            Some(Report {
                progress: Some(Progress {
                    senders: vec![sender],
                    ..Progress::default()
                }),
                ..report(Vec::new())
            })
        };
        let (site, replica) = (("site", "eu"), ("replica", "1"));
        // A member of an older version reports no senders.
        let older = || {
            serde_json::from_str(
                r#"{"problems":[],"targets":{"all":0,"down":0,"example":""},"progress":{}}"#,
            )
            .ok()
        };
        let same = vec![of(true, &[site]), older(), of(true, &[site, ("a", "")])];
        assert!(joined(same).is_empty());
        for (has_targets, severity) in [(true, "warning"), (false, "notice")] {
            let findings = joined(vec![
                of(has_targets, &[site, replica]),
                older(),
                of(has_targets, &[site]),
            ]);
            assert_eq!(headings(&findings), ["External labels differ a,c"]);
            let problem = &findings[0].problem;
            assert_eq!(problem.severity, severity);
            let start = "sink: replica is missing on c, \"1\" on a. A shared ";
            assert!(problem.detail.starts_with(start), "{}", problem.detail);
        }
    }
}
