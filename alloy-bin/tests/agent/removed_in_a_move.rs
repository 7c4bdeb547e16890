//! Targets that are removed while they move, or just before. With a slow endpoint a move takes 2 s, and an old owner whose
//! discovery lags passes the series on.

use std::time::Duration;

use alloy_bin::testing::Answer;
use alloy_bin::testing::wait::until_async;

use crate::two_scrapers::{Setting, TARGETS, doing};

#[tokio::test(flavor = "multi_thread")]
async fn targets_that_are_removed_on_their_way_to_a_new_member_end_and_the_others_go_on() {
    let setting = Setting::new().await;
    let old = setting.start("old", 0);
    setting.slow_down_after_first_samples(&old).await;
    let new = setting.start("new", 1);
    until_async("targets are moving", [&old, &new], || {
        !doing(&old, &["stopping", "idle"]).is_empty()
    })
    .await;
    setting.list("new", 0..0);
    until_async("the old owner has stopped them", [&old, &new], || {
        doing(&old, &["stopping"]).is_empty()
    })
    .await;
    setting.receiver.answer(Answer::Accept);

    // The second half was dropped by mistake, so the old owner takes it back.
    let (removed, kept) = (0..TARGETS / 2, TARGETS / 2..TARGETS);
    setting.list("old", kept.clone());
    until_async("the removed targets have ended", [&old, &new], || {
        removed.clone().all(|index| setting.has_ended(index))
    })
    .await;
    let samples = |index| setting.markers(index).concat().len();
    let before = Vec::from_iter((0..TARGETS).map(samples));
    until_async("the other targets go on", [&old, &new], || {
        doing(&old, &["acting"]).len() == kept.len()
            && kept.clone().all(|index| samples(index) > before[index])
    })
    .await;
    for index in kept {
        assert!(!setting.markers(index).concat().contains(&true), "{index}");
    }
    setting.assert_order();
}

#[tokio::test(flavor = "multi_thread")]
async fn targets_that_are_removed_on_their_way_from_a_leaving_member_end() {
    let setting = Setting::new().await;
    let (mut old, new) = setting.start_both().await;
    setting.slow_down_after_first_samples(&old).await;
    // The old owner waits for a taker of the other targets, and meanwhile withdraws the copies of those that have moved.
    let moving = 0..TARGETS / 2;
    setting.list("new", moving.clone());
    old.ask_to_end().expect("it runs");
    until_async("the listed targets are moving", [&new], || {
        let names = doing(&new, &["claiming", "acting"]);
        let is_there = |index| {
            let path = format!("/t/{index}/");
            names.iter().any(|name| name.contains(&path))
        };
        names.len() == moving.len() && moving.clone().all(is_there)
    })
    .await;
    setting.list("new", 0..0);
    until_async("the old owner has ended", [&new], || {
        !old.is_running().expect("it is a child")
    })
    .await;
    setting.receiver.answer(Answer::Accept);
    until_async("the targets that were moving have ended", [&new], || {
        moving.clone().all(|index| setting.has_ended(index))
    })
    .await;
    setting.assert_order();
}

#[tokio::test(flavor = "multi_thread")]
async fn targets_that_have_ended_just_before_their_owner_leaves_get_no_second_markers() {
    let setting = Setting::new().await;
    let (mut old, new) = setting.start_both().await;
    setting.wait_for_scrapes(0..TARGETS, &[&old, &new]).await;
    // Copies are withdrawn once a second. Targets end one by one, so some do after the last such time.
    let kept = TARGETS / 2..TARGETS;
    for index in 0..kept.start {
        for name in ["new", "old"] {
            setting.list(name, index + 1..TARGETS);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    until_async("the removed targets have ended", [&old, &new], || {
        (0..kept.start).all(|index| setting.has_ended(index))
    })
    .await;
    old.ask_to_end().expect("it runs");
    until_async("the old owner has ended", [&new], || {
        !old.is_running().expect("it is a child")
    })
    .await;
    setting.wait_for_scrapes(kept.clone(), &[&new]).await;
    for series in (0..kept.start).flat_map(|index| setting.markers(index)) {
        let markers = series.iter().filter(|is_marker| **is_marker);
        assert_eq!(markers.count(), 1, "{series:?}");
    }
}
