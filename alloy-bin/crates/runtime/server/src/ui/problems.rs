//! Lists of problems, and the balance of a component.

use maud::{Html, html};

use super::super::problems::{Finding, Findings, Problem};
use super::page::state_word;
use alloy_system::{Account, Balance, Fate, Flow};

/// Renders the problems of all members.
pub(super) fn of_cluster(
    Findings {
        members: asked,
        problems,
        ..
    }: &Findings,
) -> Html {
    html! {
        @if problems.iter().all(|finding| finding.problem.severity == "notice") {
            p { (state_word("Nothing is wrong", "good")) }
        }
        @if !problems.is_empty() {
            ul .problems { @for Finding { problem, members } in problems { (entry(problem, &names(members, *asked))) } }
        }
    }
}

/// Renders the titles of a component's problems on all members.
pub(super) fn titles_of(findings: &Findings, id: &str) -> Html {
    let all = findings.problems.iter();
    let own = all.filter(|finding| finding.problem.component.as_deref() == Some(id));
    html! {
        @for Finding { problem, members } in own {
            a href="/" { (state_word(&problem.title, class_of(&problem.severity))) } " "
            span .faint { (names(members, findings.members)) } br;
        }
    }
}

/// Renders the problems in the accounts of this member.
pub(super) fn of_accounts<'a>(accounts: impl IntoIterator<Item = &'a Account>) -> Html {
    let problems: Vec<_> = accounts.into_iter().flat_map(Account::problems).collect();
    html! {
        @if !problems.is_empty() {
            ul .problems { @for problem in &problems { (entry(&Problem::of_account(problem), "")) } }
        }
    }
}

fn names(members: &[String], asked: usize) -> String {
    match members.len() {
        _ if asked == 1 => String::new(),
        count if count == asked => "on all members".to_owned(),
        _ => format!("on {}", members.join(", ")),
    }
}

fn class_of(severity: &str) -> &'static str {
    match severity {
        "notice" => "faint",
        "warning" => "warn",
        _ => "bad",
    }
}

fn entry(
    Problem {
        severity,
        title,
        detail,
        advice,
        page,
        ..
    }: &Problem,
    members: &str,
) -> Html {
    let class = class_of(severity);
    html! {
        li .(class) {
            (state_word(title, class)) " "
            @if !members.is_empty() { span .faint { "(" (members) ") " } }
            span .text { (detail) }
            br; span .faint { (advice) }
            @if let Some(page) = page { " " a href=(page) aria-label={ "Details: " (title) } { "Details" } }
        }
    }
}

/// Renders the items of a component since its start. Renders nothing for a component that has none.
pub(super) fn balance(account: &Account) -> Html {
    let Balance {
        received,
        added,
        sent,
        delivered,
        waiting,
        filtered,
        lost,
        ..
    } = account.balance();
    let discarded = account.discarded();
    let reasons = |fate| {
        let counted = discarded
            .iter()
            .filter(|one| one.reason.fate == fate && one.items > 0);
        let words = |name: &str| match name {
            "configuration" => "by its rules or stages".to_owned(),
            name => format!("with the reason {name}"),
        };
        html! { @for one in counted { span .faint { " (" (one.items) " " (words(one.reason.name)) ")" } } }
    };
    html! {
        @if received > 0 || account.flow() != Flow::Source {
            h2 { "Items on this member" }
            dl #balance {
                dt { "Taken in" } dd { (received) }
                @if added > 0 { dt { "Added" } dd { (added) span .faint { " (split, converted, copied, or found in a WAL)" } } }
                @if added < 0 { dt { "Removed" } dd { (-added) span .faint { " (joined, converted, or not passed on yet)" } } }
                dt { "Passed on" } dd { (sent) }
                dt { "Delivered" } dd { (delivered) }
                dt { "Waiting" } dd { (waiting) }
                dt { "Filtered on purpose" } dd { (filtered) (reasons(Fate::Filtered)) }
                dt { "Lost" } dd { span .bad[lost > 0] { (lost) } (reasons(Fate::Lost)) }
            }
        }
    }
}
