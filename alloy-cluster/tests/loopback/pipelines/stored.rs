//! The builder opens what `Pipeline::new` of the previous release has stored: five undelivered rows of each table, and their progress.

use std::fs;
use std::path::Path;

use alloy_cluster::Pipeline;

use super::world::{TABLES, World};

const FILES: [&str; 4] = [
    "states/states.log",
    "logs/own/00000000000000000001.wal",
    "logs/own/CURSORS",
    "logs/own/NOTES",
];

#[tokio::test]
async fn the_backlog_arrives_and_the_jobs_go_on_after_it() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/0.6.0/pipeline");
    let folder = tempfile::tempdir().unwrap();
    for file in FILES {
        let copy = folder.path().join(file);
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(fixture.join(file), copy).unwrap();
    }
    let world = World::with_rows(8);
    let builder = Pipeline::builder("tables", folder.path()).with_copies();
    let member = world.start(builder).await;
    world.wait_for_rows(0..TABLES).await;
    member.leave().await;
    let stored = world.stored.lock().unwrap();
    for table in 0..TABLES {
        let records = stored.iter().filter(|record| record.key == table);
        // Only the old records have no epoch.
        let rows = records.map(|record| (record.bytes[0], record.epoch == 0));
        assert!(rows.eq((0..8).map(|row| (row, row < 5))), "{stored:?}");
    }
}
