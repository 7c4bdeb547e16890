//! Shared targets that are replaced by ones with the same labels and another key. About half of them change their owner.

use alloy_bin::testing::Behaviour;
use alloy_bin::testing::process::Process;
use alloy_bin::testing::wait::until_async;
use rustix::process::{Pid, Signal, kill_process};

use crate::two_scrapers::{Setting, TARGETS, doing};

/// The replacements of the first half have other series. Those of the second half have the same page.
const CHANGED: usize = TARGETS / 2;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_series_that_the_new_page_lacks_end_whichever_member_scrapes_it() {
    let (setting, old, new) = start().await;
    replace(&setting, "old");
    replace(&setting, "new");
    check_markers(&setting, &[&old, &new]).await;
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
    check_markers(&setting, &[&old, &new]).await;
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
    check_markers(&setting, &[&old, &new]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_end_only_once_if_their_owner_stalls_just_after_it_has_seen_the_replacement() {
    let (setting, old, new) = start().await;
    replace(&setting, "old");
    until_async("one member has replacements", [&old, &new], || {
        doing(&old, &["acting"])
            .iter()
            .any(|name| name.contains("version"))
    })
    .await;
    let pid = Pid::from_raw(old.id().cast_signed()).expect("a running process");
    kill_process(pid, Signal::STOP).expect("a child");
    until_async("the other member has all targets", [&new], || {
        doing(&new, &["acting"]).len() == TARGETS
    })
    .await;
    setting.wait_for_scrapes(0..TARGETS, &[&new]).await;
    replace(&setting, "new");
    check_markers(&setting, &[&new]).await;
    kill_process(pid, Signal::CONT).expect("a child");
    // The series would take two seconds to arrive.
    setting.wait_for_scrapes(0..TARGETS, &[&old, &new]).await;
    check_markers(&setting, &[&old, &new]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_end_again_if_they_have_come_back_before_a_second_replacement() {
    let (setting, old, new) = start().await;
    for _ in 0..2 {
        ["old", "new"]
            .into_iter()
            .for_each(|member| setting.list(member, 0..TARGETS));
        until_async("the old series go on", [&old, &new], || {
            are_old_series(&setting, |markers| markers.ends_with(&[false; 3]))
        })
        .await;
        ["old", "new"]
            .into_iter()
            .for_each(|member| replace(&setting, member));
        wait_for_markers(&setting, &[&old, &new]).await;
    }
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

/// Returns true if all series that only the replaced pages have pass the test.
fn are_old_series(setting: &Setting, test: fn(&[bool]) -> bool) -> bool {
    let mut series = (0..CHANGED).flat_map(|index| page_series(setting, index, index));
    series.all(|markers| test(&markers))
}

async fn wait_for_markers(setting: &Setting, agents: &[&Process]) {
    until_async("the old series have ended", agents.iter().copied(), || {
        are_old_series(setting, |markers| markers.ends_with(&[true]))
    })
    .await;
}

async fn check_markers(setting: &Setting, agents: &[&Process]) {
    wait_for_markers(setting, agents).await;
    setting.wait_for_scrapes(0..TARGETS, agents).await;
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
