//! Lists of problems, and the health of a component that follows from them.

use maud::{Html, html};

use super::super::problems::{Finding, Findings, Problem, UNHEALTHY, page_of};
use super::members::{names_of, on_member};
use super::page::state_word;

/// Renders the problems of all members.
pub(super) fn of_cluster(findings: &Findings) -> Html {
    html! {
        @if findings.problems.iter().all(|finding| finding.problem.is_notice()) {
            p { (state_word("Nothing is wrong", "good")) }
        }
        (list(findings, |_| true))
    }
}

/// Renders the problems that pass the test.
pub(super) fn list(findings: &Findings, is_wanted: impl Fn(&Finding) -> bool) -> Html {
    let wanted: Vec<&Finding> = findings
        .problems
        .iter()
        .filter(|finding| is_wanted(finding))
        .collect();
    html! {
        @if !wanted.is_empty() { ul .problems { @for finding in wanted { (entry(finding, findings.members)) } } }
    }
}

/// True if the finding is a problem of this component on this member. `None` stands for any member.
pub(super) fn is_of(finding: &Finding, id: &str, member: Option<&str>) -> bool {
    finding.problem.concerns(id)
        && member.is_none_or(|member| finding.members.iter().any(|name| name == member))
}

/// Returns the most severe problem of a component as a word, with its class. Notices do not count.
pub(super) fn worst(
    findings: &Findings,
    id: &str,
    member: Option<&str>,
) -> Option<(String, &'static str)> {
    let mut all = findings.problems.iter();
    let problem = &all
        .find(|finding| is_of(finding, id, member) && !finding.problem.is_notice())?
        .problem;
    let word = match problem.title.as_str() {
        UNHEALTHY => "unhealthy".to_owned(),
        title => title.to_lowercase(),
    };
    Some((word, class_of(&problem.severity)))
}

/// Renders the health of a component on one member, or on all.
pub(super) fn health(findings: &Findings, id: &str, member: Option<&str>) -> Html {
    match worst(findings, id, member) {
        Some((word, class)) => state_word(&word, class),
        None if member.is_some_and(|name| !findings.progress.contains_key(name)) => {
            state_word("unknown", "faint")
        }
        None => state_word("healthy", "good"),
    }
}

/// Renders the titles of a component's problems on all members.
pub(super) fn titles_of(findings: &Findings, id: &str) -> Html {
    html! {
        @for finding in findings.problems.iter().filter(|finding| is_of(finding, id, None)) {
            a href=(address(finding, &page_of(id), findings.members)) {
                (state_word(&finding.problem.title, class_of(&finding.problem.severity)))
            } " "
            span .faint { (names(&finding.members, findings.members)) } br;
        }
    }
}

/// Renders an error. One that points at a place in a line keeps its lines whole.
fn error_text(text: &str) -> Html {
    let has_pointer = text.lines().skip(1).any(|line| line.contains('^'));
    html! {
        @if has_pointer { pre .error .mono .aligned tabindex="0" { (text) } }
        @else { pre .error .mono { (text) } }
    }
}

/// Renders a sentence in which backticks mark code.
fn with_code(text: &str) -> Html {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

fn names(members: &[String], asked: usize) -> String {
    match members.len() {
        _ if asked == 1 => String::new(),
        count if count == asked => "on all members".to_owned(),
        _ => format!(
            "on {}",
            names_of(&members.iter().map(String::as_str).collect::<Vec<_>>())
        ),
    }
}

fn class_of(severity: &str) -> &'static str {
    match severity {
        "notice" => "faint",
        "warning" => "warn",
        _ => "bad",
    }
}

/// Returns the address of the page for a finding. That of a component shows the first member that has the problem.
fn address(finding: &Finding, page: &str, asked: usize) -> String {
    match finding.members.first() {
        Some(member) if finding.members.len() < asked && page.starts_with(&page_of("")) => {
            on_member(page, member)
        }
        _ => page.to_owned(),
    }
}

fn entry(finding: &Finding, asked: usize) -> Html {
    let Problem {
        severity,
        title,
        detail,
        advice,
        page,
        component,
        ..
    } = &finding.problem;
    let (class, members) = (class_of(severity), names(&finding.members, asked));
    html! {
        li .(class) data-key={ (title) (component.as_deref().unwrap_or_default()) } {
            (state_word(title, class)) " "
            @if !members.is_empty() { span .faint { "(" (members) ") " } }
            (error_text(detail))
            span .faint .advice { (with_code(advice)) }
            @if let Some(page) = page { " " a href=(address(finding, page, asked)) aria-label={ "Details: " (title) } { "Details" } }
        }
    }
}
