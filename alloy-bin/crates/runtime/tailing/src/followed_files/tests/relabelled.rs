//! Tests with files whose labels change.

use super::*;
use crate::Intent;

/// Gives the only target another value of a label.
fn relabel(world: &World, job: &str) {
    world.change(|arguments| {
        let mut target = arguments.targets[0].target();
        target.0.insert("job".to_owned(), job.to_owned());
        arguments.targets[0] = target.into();
    });
}

#[tokio::test(start_paused = true)]
async fn new_labels_after_a_restart_do_not_read_a_file_again() {
    let world = World::new(&["app.log"]);
    // The last labels are the first ones again, whose own position is old.
    for (line, job) in (1..).zip(["test", "another", "test"]) {
        relabel(&world, job);
        world.append("app.log", &format!("{line}\n"));
        let running = world.run();
        world.receiver.wait_for(line).await;
        running.stop().await;
    }
    world.assert_lines(1..=3);
}

/// One of two targets goes while the agent is down. It had read more than the other one.
#[tokio::test(start_paused = true)]
async fn a_target_keeps_its_own_position_when_another_one_of_the_file_goes() {
    let world = World::new(&["app.log"]);
    world.append("app.log", "1\n");
    let first = world.run();
    world.receiver.wait_for(1).await;
    first.stop().await;
    let mut other = target(&world.folder, "app.log");
    other.0.insert("job".to_owned(), "other".to_owned());
    let mut bookmarks = Bookmarks::load(&world.base.storage).unwrap();
    let own = bookmarks.iter().next().unwrap().1.clone();
    world.append("app.log", "2\n");
    let ahead = Position {
        offset: 4,
        last_ns: own.position.last_ns + 1,
        ..own.position
    };
    bookmarks.set(
        other.key(),
        Bookmark {
            position: ahead,
            ..own
        },
    );
    bookmarks
        .poll_whole(now_s())
        .unwrap()
        .save(&world.base.storage)
        .unwrap();
    let second = world.run_as(world.another_boot());
    world.receiver.wait_for(2).await;
    second.stop().await;
    world.assert_lines(1..=2);
}

#[tokio::test(start_paused = true)]
async fn new_labels_while_lines_are_written_repeat_none() {
    let world = World::new(&["app.log"]);
    world.append("app.log", "1\n");
    let running = world.run();
    world.receiver.wait_for(1).await;
    for (line, job) in (2..).zip(["another", "third", "test", "another"]) {
        // Both the old target and the new one could read this line.
        world.append("app.log", &format!("{line}\n"));
        relabel(&world, job);
        world.receiver.wait_for(line).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    assert_eq!(world.base.metrics.files_active.load(Relaxed), 1);
    running.stop().await;
    // These labels were there before, too.
    world.append("app.log", "6\n");
    relabel(&world, "third");
    let running = world.run();
    world.receiver.wait_for(6).await;
    running.stop().await;
    world.assert_lines(1..=6);
}

/// Returns the state of a shared file whose last batch was still on its way when the reader stopped.
fn state_with_batch(position: &Bytes) -> Bytes {
    let custody = Position::decode(position).expect("a position");
    let intent = Some(Intent {
        to: custody.offset,
        base_ns: custody.last_ns,
    });
    let batch = Position {
        intent,
        ..Position::beginning(custody.identity, 0)
    }
    .encode();
    let mut state = vec![2, 0, 0];
    state.extend(custody.last_ns.to_le_bytes());
    state.push(position.len() as u8);
    state.extend(position);
    state.extend(1_u16.to_le_bytes());
    state.extend(custody.last_ns.to_le_bytes());
    state.push(batch.len() as u8);
    state.extend(batch);
    assert_eq!(Inherited::decode(&state.clone().into()).batches.len(), 1);
    state.into()
}

/// A target has the state with which it was stopped, but the file was read on under other labels since.
#[tokio::test(start_paused = true)]
async fn labels_that_come_back_do_not_bring_back_their_old_position() {
    let world = World::new(&["app.log"]);
    world.append("app.log", "1\n");
    let running = world.run();
    world.receiver.wait_for(1).await;
    let key = target(&world.folder, "app.log").key();
    let state = state_with_batch(&running.table.0.states.lock().unwrap()[&key]);
    relabel(&world, "another");
    running.table.wait_for_stopped(key).await;
    world.append("app.log", "2\n");
    world.receiver.wait_for(2).await;
    // The turn comes from here, with the state.
    running.table.0.keys.lock().unwrap().insert(key);
    relabel(&world, "test");
    tokio::time::sleep(Duration::from_secs(1)).await;
    running.table.give(Turn::Start {
        key,
        state: Some(state),
        origin: Origin::Fresh,
    });
    world.append("app.log", "3\n");
    world.receiver.wait_for(3).await;
    running.stop().await;
    world.assert_lines(1..=3);
}

#[tokio::test(start_paused = true)]
async fn new_labels_wait_for_a_receiver_without_room_and_lose_nothing() {
    let world = World::new(&["app.log"]);
    world.append("app.log", "1\n");
    let running = world.run();
    world.receiver.wait_for(1).await;
    world.receiver.is_full.store(true, Relaxed);
    world.append("app.log", "2\n");
    world
        .receiver
        .wait(|receiver| receiver.refusals.load(Relaxed))
        .await;
    // The second change comes while the target of the first one still waits.
    relabel(&world, "another");
    tokio::time::sleep(Duration::from_secs(1)).await;
    relabel(&world, "third");
    tokio::time::sleep(Duration::from_secs(10)).await;
    world.receiver.is_full.store(false, Relaxed);
    world.receiver.wait_for(2).await;
    world.append("app.log", "3\n");
    world.receiver.wait_for(3).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    running.stop().await;
    world.assert_lines(1..=3);
}
