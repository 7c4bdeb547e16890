//! Shared targets that are replaced by ones with the same labels and another key. About half of them change their owner.

use alloy_bin::testing::Behaviour;
use alloy_bin::testing::process::Process;
use alloy_bin::testing::wait::until_async;

use crate::two_scrapers::{Setting, TARGETS, doing};

/// The replacements of the first half have other series. Those of the second half have the same page.
const CHANGED: usize = TARGETS / 2;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_series_that_the_new_page_lacks_end_whichever_member_scrapes_it() {
    let (setting, old, new) = start().await;
    replace(&setting, "old");
    replace(&setting, "new");
    check_markers(&setting, [&old, &new]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_also_end_if_the_members_see_the_replacement_one_after_the_other() {
    let (setting, old, new) = start().await;
    replace(&setting, "old");
    until_async("one member scrapes replacements", [&old, &new], || {
        (0..CHANGED).any(|index| !page_series(&setting, index, index + 1).is_empty())
    })
    .await;
    replace(&setting, "new");
    check_markers(&setting, [&old, &new]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_also_end_if_their_markers_wait_when_the_replacement_comes() {
    let (setting, old, new) = start().await;
    setting.list("old", 0..0);
    until_async("one member has dropped its targets", [&old, &new], || {
        doing(&old, &["acting", "stopping"]).is_empty()
    })
    .await;
    replace(&setting, "old");
    until_async("it scrapes replacements", [&old, &new], || {
        !doing(&old, &["acting"]).is_empty()
    })
    .await;
    replace(&setting, "new");
    check_markers(&setting, [&old, &new]).await;
}

async fn start() -> (Setting, Process, Process) {
    let setting = Setting::new().await;
    (0..TARGETS).for_each(|index| setting.targets.behave(index, Behaviour::Text));
    let (old, new) = setting.start_both().await;
    setting.wait_for_scrapes(0..TARGETS, &[&old, &new]).await;
    (setting, old, new)
}

fn replace(setting: &Setting, member: &str) {
    let replacement = |index: usize| {
        let page = index + usize::from(index < CHANGED);
        let mut labels = setting.targets.target(page).0;
        labels.insert("instance".to_owned(), format!("target-{index}"));
        labels.insert("__param_version".to_owned(), "2".to_owned());
        labels
    };
    setting.list_targets(member, (0..TARGETS).map(replacement));
}

async fn check_markers(setting: &Setting, agents: [&Process; 2]) {
    until_async("the old series have ended", agents, || {
        let mut series = (0..CHANGED).flat_map(|index| page_series(setting, index, index));
        series.all(|markers| markers.last() == Some(&true))
    })
    .await;
    setting.wait_for_scrapes(0..TARGETS, &agents).await;
    for index in 0..TARGETS {
        let markers = setting.markers(index).concat();
        let count = markers.iter().filter(|is_marker| **is_marker).count();
        // A page has two series.
        assert_eq!(count, if index < CHANGED { 2 } else { 0 }, "{index}");
    }
}

/// Returns the series that a target has got from a page.
fn page_series(setting: &Setting, index: usize, page: usize) -> Vec<Vec<bool>> {
    let (instance, page) = (format!("target-{index}"), page.to_string());
    setting.markers_with(&[("instance", &instance), ("target", &page)])
}
