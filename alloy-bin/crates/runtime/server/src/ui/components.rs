//! The pages `/components` and `/configuration`: the running components with their health and arguments.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State as Extract;
use axum::response::Response;
use maud::{Html, html};
use serde_json::Value;

use super::super::components::Component;
use super::super::problems::{REFUSED, of_cluster, page_of};
use super::super::routes::State;
use super::super::views::activity;
use super::members::{self, names_of};
use super::page::framed;
use super::{graph, problems};

/// The elements of a list that a page shows; the API returns all.
const ELEMENTS_MAX: usize = 20;

pub(super) async fn page(Extract(state): Extract<Arc<State>>) -> Response {
    let (findings, activities) =
        tokio::join!(of_cluster(&state), activity::of_cluster(&state, None));
    let components = state.components.list();
    let own: BTreeSet<String> = components.iter().map(Component::id).collect();
    let all = activities
        .of
        .values()
        .flat_map(|member| member.components.keys());
    let elsewhere: BTreeSet<&String> = all.filter(|id| !own.contains(*id)).collect();
    let start = |id: &str| {
        html! {
            td .name { (link(id)) }
            td { (problems::health(&findings, id, None)) }
            td { (problems::titles_of(&findings, id)) }
        }
    };
    let body = html! {
        (graph::graph(&components, &activities, &findings))
        (members::gaps("The rates", &activities.gaps))
        h2 { "All components" }
        div .scroll tabindex="0" role="region" aria-label="Components" {
            table {
                thead { tr { th scope="col" { "Component" } th scope="col" { "Health" } th scope="col" { "Problems" } th scope="col" { "Depends on" } th scope="col" { "Defined at" } } }
                tbody {
                    @for component in &components {
                        tr data-key=(component.id()) {
                            (start(&component.id()))
                            td { @for id in &component.references_to { (link(id)) br; } }
                            td .mono .faint { (component.position) }
                        }
                    }
                    @for id in elsewhere {
                        tr data-key=(id) {
                            (start(id))
                            td .faint colspan="2" { "only on " (names_of(&activities.running(id).map(|(name, _)| name).collect::<Vec<_>>())) }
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
    let findings = of_cluster(&state).await;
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
        (problems::list(&findings, |finding| [REFUSED, "Rollout refused", "Configurations differ"].contains(&&*finding.problem.title)))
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

pub(super) fn link(id: &str) -> Html {
    html! { a .mono href=(page_of(id)) { (id) } }
}

pub(super) fn listing(arguments: &[Value]) -> Html {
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
