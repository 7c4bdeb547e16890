//! The pages `/components` and `/configuration`: the running components with their health and arguments.

use std::sync::Arc;

use axum::extract::{Path, Query, State as Extract};
use axum::response::Response;
use maud::{Html, html};
use serde::Deserialize;
use serde_json::Value;

use super::super::components::Component;
use super::super::problems::of_cluster;
use super::super::routes::State;
use super::drawing::path_of;
use super::page::{framed, nothing, state_word};
use super::{graph, problems, relabeled};

/// The elements of a list that a page shows; the API returns all.
const ELEMENTS_MAX: usize = 20;

pub(super) async fn page(Extract(state): Extract<Arc<State>>) -> Response {
    let components = state.components.list();
    let findings = of_cluster(&state).await;
    let body = html! {
        @if findings.members > 1 {
            p .faint {
                "Rates and health are those of " (state.ownership.me()) " alone. The table has the problems of all "
                (findings.members) " members, and " a href="/delivery" { "Delivery" } " has their totals."
            }
        }
        (graph::graph(&components, &state.components.accounts()))
        h2 { "All components" }
        div .scroll tabindex="0" role="region" aria-label="Components" {
            table {
                thead { tr { th scope="col" { "Component" } th scope="col" { "Health" } th scope="col" { "Problems" } th scope="col" { "Depends on" } th scope="col" { "Defined at" } } }
                tbody {
                    @for component in &components {
                        tr {
                            td .name { (link(&component.id())) }
                            td { (health(component)) }
                            td { (problems::titles_of(&findings, &component.id())) }
                            td { @for id in &component.references_to { (link(id)) br; } }
                            td .mono .faint { (component.position) }
                        }
                    }
                }
            }
        }
    };
    framed(&state, "/components", "Components", &body)
}

/// Shows all running components as a configuration.
pub(super) async fn configuration(Extract(state): Extract<Arc<State>>) -> Response {
    let components = state.components.list();
    let all = components
        .iter()
        // One more element tells that a list is cut.
        .filter_map(|one| {
            Some((
                one,
                state.components.arguments(&one.id(), ELEMENTS_MAX + 1)?,
            ))
        });
    let body = html! {
        p .faint { "These components run on this agent. Expressions are evaluated, secrets are hidden, and long lists are cut." }
        pre .mono tabindex="0" {
            @for (component, arguments) in all {
                span .faint { "// " (link(&component.id())) ", " (component.position) } "\n"
                (component.name) " \"" (component.label) "\" {\n" (lines(&arguments, 1)) "}\n\n"
            }
        }
    };
    framed(&state, "/configuration", "Configuration", &body)
}

/// The query of a component's page.
#[derive(Deserialize, Default)]
pub(super) struct Which {
    #[serde(default)]
    search: String,
}

pub(super) async fn details(
    Extract(state): Extract<Arc<State>>,
    Path(id): Path<String>,
    Query(which): Query<Which>,
) -> Response {
    let Some(details) = state.components.details(&id) else {
        return nothing(
            &state,
            "/components",
            "There is no such component. A reload may have removed it.",
        );
    };
    let component = &details.component;
    let account = state
        .components
        .accounts()
        .into_iter()
        .find(|account| **account.id() == *id);
    let body = html! {
        (problems::of_accounts(&account))
        dl {
            dt { "Health" } dd { (health(component)) }
            dt { "Defined at" } dd .mono { (component.position) }
            dt { "Depends on" } dd { @for id in &component.references_to { (link(id)) " " } }
            dt { "Referred to by" } dd { @for id in &component.referenced_by { (link(id)) " " } }
        }
        p { a href={ "/debug/" (path_of(&id)) } { "Live debugging" } }
        @if let Some(account) = &account { (problems::balance(account)) }
        (relabeled::list(&state, &id, &which.search))
        h2 { "Arguments" }
        (listing(&details.arguments))
        h2 { "Exports" }
        (listing(&details.exports))
    };
    framed(&state, "/components", &id, &body)
}

fn link(id: &str) -> Html {
    html! { a .mono href={ "/component/" (path_of(id)) } { (id) } }
}

fn health(component: &Component) -> Html {
    match &component.trouble {
        Some(trouble) => html! { (state_word("unhealthy", "bad")) br; span .faint { (trouble) } },
        None => state_word("healthy", "good"),
    }
}

fn listing(arguments: &[Value]) -> Html {
    html! { @if arguments.is_empty() { p .faint { "none" } } @else { pre .mono tabindex="0" { (lines(arguments, 0)) } } }
}

/// Formats arguments as they are written in a configuration.
fn lines(arguments: &[Value], depth: usize) -> String {
    let indent = "  ".repeat(depth);
    let line = |argument: &Value| {
        let name = argument["name"].as_str().unwrap_or_default();
        match argument["body"].as_array() {
            Some(body) => {
                let label = argument["label"]
                    .as_str()
                    .map(|label| format!(" {label:?}"))
                    .unwrap_or_default();
                format!(
                    "{indent}{name}{label} {{\n{}{indent}}}\n",
                    lines(body, depth + 1)
                )
            }
            None => format!("{indent}{name} = {}\n", value(&argument["value"])),
        }
    };
    arguments.iter().map(line).collect()
}

fn value(shown: &Value) -> String {
    let inner = &shown["value"];
    match shown["type"].as_str().unwrap_or_default() {
        "string" => inner.to_string(),
        "array" => {
            let all = inner.as_array().map_or(&[] as &[Value], Vec::as_slice);
            let mut elements: Vec<String> = all.iter().take(ELEMENTS_MAX).map(value).collect();
            if all.len() > ELEMENTS_MAX {
                elements.push("(and more)".to_owned());
            }
            format!("[{}]", elements.join(", "))
        }
        "object" => {
            let fields = inner
                .as_array()
                .map_or(&[] as &[Value], Vec::as_slice)
                .iter();
            let fields =
                fields.map(|field| format!("{} = {}", field["key"], value(&field["value"])));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
        // A value that only components can read, such as `capsule("LogsReceiver")`.
        "capsule" => {
            let text = inner.as_str().unwrap_or_default();
            match text
                .strip_prefix("capsule(\"")
                .and_then(|rest| rest.strip_suffix("\")"))
            {
                Some(kind) if kind.ends_with("Receiver") || kind.ends_with("Consumer") => {
                    "(a component's receiver)".to_owned()
                }
                Some(kind) => format!("(a component's {kind})"),
                None => text.to_owned(),
            }
        }
        _ => inner
            .as_str()
            .map_or_else(|| inner.to_string(), str::to_owned),
    }
}
