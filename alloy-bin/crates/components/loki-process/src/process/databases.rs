//! The databases of `stage.geoip`. Stages with the same file share it in memory, also over a reload.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::SystemTime;

use anyhow::Context as _;

use crate::stages::{GeoDatabase, Pipeline};

/// The path of a database, and the time of its last change.
type Version = (PathBuf, Option<SystemTime>);

/// The databases in use.
static OPEN: Mutex<Option<HashMap<Version, Weak<GeoDatabase>>>> = Mutex::new(None);

/// Gives each stage its database. A file that has changed is read again.
pub(super) fn open(pipeline: &Pipeline) -> anyhow::Result<()> {
    for stage in pipeline.geo_stages() {
        let changed = std::fs::metadata(&stage.path)
            .and_then(|metadata| metadata.modified())
            .ok();
        let key = (PathBuf::from(&stage.path), changed);
        let mut open = OPEN.lock().unwrap_or_else(PoisonError::into_inner);
        let open = open.get_or_insert_default();
        open.retain(|_, database| database.strong_count() > 0);
        let database = match open.get(&key).and_then(Weak::upgrade) {
            Some(database) => database,
            None => {
                let database = GeoDatabase::open_readfile(&stage.path);
                let database =
                    database.with_context(|| format!("stage.geoip: cannot read {}", stage.path))?;
                Arc::new(database)
            }
        };
        open.insert(key, Arc::downgrade(&database));
        let _ = stage.database.set(database);
    }
    Ok(())
}
