//! The page `/debug/ID`: a live view of the data that a component receives. The path is the same as
//! in Alloy.

use std::sync::Arc;

use axum::extract::{Path, State as Extract};
use axum::response::Response;
use maud::{Html, html};

use super::super::routes::State;
use super::super::tail::OFF;
use super::super::views::Answers;
use super::super::views::activity::{self, Activities};
use super::drawing::path_of;
use super::members::{self, names_of};
use super::page::{framed, nothing, per_second};

pub(super) async fn page(Extract(state): Extract<Arc<State>>, Path(id): Path<String>) -> Response {
    let (me, activities) = (
        state.ownership.me(),
        activity::of_cluster(&state, Some(&id)).await,
    );
    if activities.running(&id).next().is_none() {
        return nothing(
            &state,
            "/components",
            "There is no such component. A reload may have removed it.",
        );
    }
    let source = format!("/api/v0/web/debug/{}", path_of(&id));
    let to =
        |id: &str, page: &str, word: &str| html! { a href={ (page) (path_of(id)) } { (word) } };
    let body = html! {
        p {
            "The data that " (to(&id, "/component/", &id)) " receives. If it relabels the data, the new labels follow "
            "after =>. If it receives nothing: the targets or samples that it sends."
        }
        @if activities.of.len() + activities.gaps.len() > 1 { (holders(&id, &me, &activities)) }
        @if !activities.running(&id).any(|(name, _)| name == me) {
            p { "This member does not run the component." }
        } @else if !state.tail.is_allowed() {
            p { (OFF) "." }
        } @else {
            noscript { p { "This page needs JavaScript. Without it: " code { "curl -N AGENT" (source) } } }
            form #tail data-scripted data-source=(source) {
                label { "Share" select name="share" {
                    @for (share, name) in [("1", "all"), ("0.1", "one in 10"), ("0.01", "one in 100"), ("0.001", "one in 1,000")] {
                        option value=(share) { (name) }
                    }
                } }
                label { "Contains" input type="search" name="part" autocomplete="off"; }
                button type="button" name="pause" { "Pause" }
                button type="button" name="clear" { "Clear" }
            }
            p #seen .faint data-scripted role="status" { "nothing received yet" }
            ol #items .mono data-scripted tabindex="0" aria-label="Received data, newest first" {}
        }
    };
    framed(&state, "/components", &format!("{id}, live"), &body)
}

/// Renders the members through which data of the component passes. Only such a member itself shows that data.
fn holders(id: &str, me: &str, activities: &Answers<Activities>) -> Html {
    let busy: Vec<_> = activities
        .running(id)
        .filter(|(_, activity)| activity.per_second > 0.0)
        .collect();
    let others: Vec<&str> = busy
        .iter()
        .map(|(name, _)| *name)
        .filter(|name| *name != me)
        .collect();
    html! {
        div #holders {
            p {
                "This page shows only the data on " (me) ". "
                @if busy.is_empty() { "No samples, lines or spans have passed the component in the last minute." }
                @else if others.len() == busy.len() { strong .warn { "The data is on " (names_of(&others)) "." } " Open this page there." }
            }
            @if !others.is_empty() {
                ul {
                    @for (name, activity) in &busy {
                        li data-key=(name) {
                            (name) ": " (per_second(activity.per_second))
                            @if !activities.of[*name].has_live_debugging { span .faint { " (live debugging is off there)" } }
                        }
                    }
                }
            }
            (members::gaps("The rates", &activities.gaps))
        }
    }
}
