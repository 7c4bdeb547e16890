//! Sizes that are compared with their normal values, such as the series of each target.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use super::blame::{Blame, Reload};

/// The factors by which a size has to fall or to rise.
const FALL: f32 = 10.0;
const RISE: f32 = 5.0;
/// The weight of a new value. With the shortest window, the normal value follows within about an hour.
const WEIGHT: f32 = 1.0 / 240.0;
/// The numbers of normal windows that clear a reload. A size falls at once, and may take minutes to rise.
const FALL_CHANCES: u32 = 2;
const RISE_CHANCES: u32 = 20;

/// The normal values of some sizes, by key.
#[derive(Default)]
pub(super) struct Levels {
    normal: HashMap<u64, f32>,
    pub(super) fallen: Deviation,
    pub(super) risen: Deviation,
}

/// The sizes that deviate in one direction.
#[derive(Default)]
pub(super) struct Deviation {
    /// The one with the greatest difference.
    pub(super) worst: Option<Outlier>,
    pub(super) count: usize,
    pub(super) blame: Blame,
}

/// A size that deviates.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outlier {
    pub(super) key: u64,
    pub(super) size: u64,
    pub(super) normal: u64,
}

impl Levels {
    /// Creates the levels of a single size, with the key 0, that is normally 0.
    pub(super) fn of_one() -> Self {
        Levels {
            normal: HashMap::from([(0, 0.0)]),
            ..Levels::default()
        }
    }

    /// Compares the sizes; `None` is one that is not known now. A rise counts only if it is at least `least_rise`.
    pub(super) fn close_window(
        &mut self,
        now: Instant,
        sizes: &[(u64, Option<u64>)],
        least_rise: f32,
    ) {
        let (mut fallen, mut risen) = (Vec::new(), Vec::new());
        let mut next = HashMap::with_capacity(sizes.len());
        for &(key, size) in sizes {
            let known = self.normal.get(&key).copied();
            let Some(mut normal) = known.or(size.map(|size| size as f32)) else {
                continue;
            };
            if let Some(size) = size {
                let (value, rounded) = (size as f32, normal.round() as u64);
                let outlier = Outlier {
                    key,
                    size,
                    normal: rounded,
                };
                if normal >= 1.0 && value * FALL <= normal {
                    fallen.push(outlier);
                } else if value >= normal * RISE && value >= normal + least_rise {
                    risen.push(outlier);
                } else {
                    normal += (value - normal) * WEIGHT;
                }
            }
            next.insert(key, normal);
        }
        self.normal = next;
        self.fallen.close_window(now, &fallen, &mut self.normal);
        self.risen.close_window(now, &risen, &mut self.normal);
    }

    /// Handles a reload that affects the component. Later sizes are compared with these from before it.
    pub(super) fn handle_reload(
        &mut self,
        suspect: Option<&Arc<Reload>>,
        sizes: &[(u64, Option<u64>)],
    ) {
        if self.fallen.worst.is_none() && self.risen.worst.is_none() {
            for (key, size) in sizes {
                self.normal.extend(size.map(|size| (*key, size as f32)));
            }
        }
        self.fallen.handle_reload(suspect, FALL_CHANCES);
        self.risen.handle_reload(suspect, RISE_CHANCES);
    }

    /// Returns the number of sizes that have a normal value.
    pub(super) fn count(&self) -> usize {
        self.normal.len()
    }
}

impl Deviation {
    fn close_window(&mut self, now: Instant, outliers: &[Outlier], normal: &mut HashMap<u64, f32>) {
        let difference = |outlier: &Outlier| outlier.size.abs_diff(outlier.normal);
        self.worst = outliers.iter().copied().max_by_key(difference);
        self.count = outliers.len();
        if outliers.is_empty() {
            self.blame.handle_normal();
        } else if self.blame.handle_deviation(now) {
            self.worst = None;
            for outlier in outliers {
                normal.insert(outlier.key, outlier.size as f32);
            }
        }
    }

    fn handle_reload(&mut self, suspect: Option<&Arc<Reload>>, chances: u32) {
        if self.blame.handle_reload(suspect, chances) {
            self.worst = None;
        }
    }
}
