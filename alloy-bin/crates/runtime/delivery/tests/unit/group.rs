//! Two endpoints of one component, of which the second has a small log.

use super::*;
use alloy_component::ConsumeError;

/// Returns endpoints that send nothing, and the folders of their logs.
async fn group(when_full: WhenFull) -> (Group<()>, [World; 2]) {
    let mut worlds = [World::new().await, World::new().await];
    worlds[1].options.log.segment_bytes = 64 << 10;
    worlds[1].options.log.max_bytes = Some(320 << 10);
    let members = vec![(worlds[0].open().await, ()), (worlds[1].open().await, ())];
    (Group::new(members, Vec::new()).when_full(when_full), worlds)
}

/// Offers far more than the small log holds. Returns the number of batches that were accepted, and that each log has.
async fn fill(group: &Group<()>, attempt: Attempt) -> (u64, Vec<u64>) {
    let mut accepted = 0;
    for number in 0..60 {
        let pieces = [large_record(number)];
        accepted += u64::from(
            bounded(attempt.scope(group.store("", |_| &pieces)))
                .await
                .is_ok(),
        );
    }
    (
        accepted,
        group
            .iter()
            .map(|(outbox, ())| count(&outbox.figures().accepted_items))
            .collect(),
    )
}

#[tokio::test]
async fn all_logs_take_a_batch_or_none_does() {
    let (group, _worlds) = group(WhenFull::Refuse).await;
    let (accepted, stored) = fill(&group, Attempt::Repeatable).await;
    assert!((10..30).contains(&accepted), "{accepted}");
    assert_eq!(stored, [accepted; 2]);
    let (small, ()) = group.iter().nth(1).unwrap();
    assert_eq!(small.figures().not_taken_items(), 60 - accepted);
}

#[tokio::test]
async fn a_full_log_keeps_no_scrape_from_the_others() {
    let (group, _worlds) = group(WhenFull::Refuse).await;
    let (accepted, stored) = fill(&group, Attempt::Last).await;
    assert!(
        accepted == 60 && stored[0] == 60 && stored[1] < 30,
        "{accepted} {stored:?}"
    );
}

#[tokio::test]
async fn an_optional_log_drops_what_has_no_room_unless_it_is_closed() {
    let (group, _worlds) = group(WhenFull::Drop).await;
    let (accepted, stored) = fill(&group, Attempt::Repeatable).await;
    let (small, ()) = group.iter().nth(1).unwrap();
    assert!(
        accepted == 60 && stored[0] == 60 && stored[1] < 40,
        "{accepted} {stored:?}"
    );
    assert_eq!(count(&small.figures().refused_items), 60 - stored[1]);
    assert!(
        small
            .delay()
            .is_some_and(|delay| delay.contains("new data is dropped: the log is full"))
    );
    small.endpoint_log.close().await;
    let pieces = [large_record(0)];
    assert!(matches!(
        bounded(group.store("", |_| &pieces)).await,
        Err(ConsumeError::Closed { .. })
    ));
}

#[tokio::test]
async fn a_piece_that_is_too_large_for_the_log_is_stored_in_parts() {
    let world = World::new().await;
    let group = Group::new(vec![(world.open().await, ())], Vec::new());
    let bodies: Vec<Bytes> = (0..200).map(|number| large_record(number).body).collect();
    let large = Piece {
        items: 400,
        body: join(&bodies).unwrap(),
        ..large_record(199)
    };
    assert!(large.body.len() > world.options.log.batch_bytes());
    let pieces = [large];
    group.store("", |_| &pieces).await.unwrap();
    let metrics = group.iter().next().unwrap().0.figures();
    assert_eq!(
        [&metrics.accepted_items, &metrics.rejected_items]
            .map(|count| count.load(Ordering::Relaxed)),
        [400, 0]
    );
}
