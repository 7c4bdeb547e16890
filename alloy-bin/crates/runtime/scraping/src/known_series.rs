//! The series of a target's last page. Each page is compared with them series by series: known ones stay in their
//! groups, new ones form a new group, and those that have ended get a staleness marker. So a scrape costs what has changed.
//!
//! Groups that are mostly ended, or too many small ones, are *retired*: their lines count as new on the next page. Series
//! are compared by the fingerprints of their labels whenever lines come and go, so this changes no sample.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use super::body::Body;
use super::group::{Group, LINE_BYTES, Lines};
use super::handed_page;
use super::owed_markers::OwedMarkers;
use super::page::{Counts, Exemplars, Found, FoundSamples, NewSeries, Reading, Renames, State};
use alloy_formats::ByHash;
use alloy_formats::telemetry::{KnownSamples, Metadata, STALE_NAN, SampleBatch};
use alloy_system::memory::StatePool;

/// A group with fewer lines is small: it does not fill a record of the log.
const SMALL_LINES: usize = 384;
/// Maximum number of small groups. Each costs some 60 bytes of log for each scrape; joining them costs their labels.
const SMALL_GROUPS_MAX: usize = 16;
/// The number of pages without a change after which small groups are joined, and fingerprints are forgotten.
const CALM_PAGES: u8 = 32;

/// The series of a target.
#[derive(Default)]
pub(crate) struct KnownSeries {
    /// The oldest comes first.
    groups: Vec<Group>,
    metadata: Option<Arc<Vec<Metadata>>>,
    exemplars: Exemplars,
    renames: Renames,
    /// The number of pages since series last came or went.
    calm_pages: u8,
    /// The last page of the previous owner, until it is read.
    inherited: Option<Box<[u8]>>,
    owed: Option<Box<OwedMarkers>>,
}

/// The samples of a scrape, before the values of the agent's own series are known.
pub(super) struct Followed {
    groups: Vec<KnownSamples>,
    /// The index of the group whose last places are the agent's own series.
    own: Option<usize>,
    metadata: Option<Arc<Vec<Metadata>>>,
    /// The number of samples of the page, without markers.
    pub(super) samples: usize,
    /// The number of series that the page before did not have.
    pub(super) added: usize,
}

impl Followed {
    /// Returns the batch for the receivers. `own` are the values of the agent's own series.
    pub(super) fn into_batch(mut self, own: &[f64], reading: Reading<'_>) -> SampleBatch {
        if let Some(index) = self.own {
            let points = &mut self.groups[index].points;
            let first = points.len() - reading.own.len();
            points[first..]
                .iter_mut()
                .zip(own)
                .for_each(|(point, value)| *point = (reading.time_ms, *value));
        }
        self.groups.retain(|group| !group.is_empty());
        // A series that has got its own timestamps has a sample in the newest group, and a later marker in an older one.
        self.groups.reverse();
        SampleBatch::of_groups(reading.lane, self.groups, self.metadata)
    }
}

impl KnownSeries {
    /// Restores the series from the result of the previous owner's [`hand_over`](KnownSeries::hand_over). If that cannot
    /// be read, the old series end without markers.
    pub(super) fn inherit(handed: &[u8]) -> Self {
        KnownSeries {
            inherited: Some(handed.into()),
            ..KnownSeries::default()
        }
    }

    /// Returns the data that the next owner needs to find the series that end. `None` if there are no series, or the
    /// data has `bytes_max` bytes or more.
    pub(super) fn hand_over(&self, bytes_max: usize) -> Option<Vec<u8>> {
        if let Some(inherited) = &self.inherited {
            return (inherited.len() < bytes_max).then(|| inherited.to_vec());
        }
        let mut page = Vec::new();
        self.groups
            .iter()
            .for_each(|group| group.write_lines(&mut page));
        if page.is_empty() {
            None
        } else {
            handed_page::pack(&page, bytes_max)
        }
    }

    /// Returns the series for the member that takes over if this one fails, in a format that [`KnownSeries::inherit`] reads.
    /// Series that would take more than `bytes_max` bytes are left out.
    pub(super) fn copy(&self, bytes_max: usize) -> Vec<u8> {
        self.add_frames(handed_page::ZSTD_HEAD.to_vec(), bytes_max)
    }

    /// Returns all series for a later run on this agent, also inherited ones that no scrape has read. `None`: there are none.
    pub(super) fn whole_copy(&self) -> Option<Vec<u8>> {
        match &self.inherited {
            Some(inherited) => Some(inherited.to_vec()),
            None => (self.lines() > 0).then(|| self.copy(usize::MAX)),
        }
    }

    /// Does the same as [`KnownSeries::copy`] with the state of the target's reducer. `None`: the state alone is too long.
    pub(super) fn copy_with_state(&self, state: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
        let head = (state.len() < bytes_max).then(|| handed_page::head_with_state(state))?;
        Some(self.add_frames(head, bytes_max))
    }

    /// Returns the series of the last page, and the state of a reducer if the previous owner has sent one.
    pub(super) fn last_page(&mut self, reading: Reading<'_>) -> (SampleBatch, Option<Vec<u8>>) {
        let state = self
            .inherited
            .as_deref()
            .and_then(handed_page::state)
            .map(<[u8]>::to_vec);
        self.read_inherited(reading);
        let samples = |group: &Group| {
            let mut samples = group.samples(vec![(0, 0.0); group.len()]);
            samples.ended = group.ended.clone();
            samples
        };
        let groups = self.groups.iter().map(samples).collect();
        (SampleBatch::of_groups(reading.lane, groups, None), state)
    }

    fn add_frames(&self, mut copy: Vec<u8>, bytes_max: usize) -> Vec<u8> {
        for group in &self.groups {
            if copy.len() + group.lines.text.frame().len() <= bytes_max {
                group.write_frame(&mut copy);
            }
        }
        copy
    }

    /// Returns a number that changes when series come or go.
    pub(super) fn revision(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for group in &self.groups {
            (group.id, group.ended.len()).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Refuses a page that has more lines than the last one, if there is no memory to keep them.
    pub(super) fn check_room(&self, found: &Found, pool: &StatePool) -> anyhow::Result<()> {
        let NewSeries { lines, dropped, .. } = &found.new;
        if found.new.is_empty() {
            return Ok(());
        }
        let states = found.known.iter().flat_map(|known| &known.states);
        let known = states.filter(|state| **state == State::Found).count();
        let (before, now) = (self.lines(), known + lines.len() + dropped.len());
        let has_room = now <= before
            || now * LINE_BYTES <= pool.bytes_max_for(before * LINE_BYTES)
            || Lines::known(&[lines.as_slice(), dropped].concat(), lines.len()).is_some();
        anyhow::ensure!(
            has_room,
            "there is no memory to keep the {now} series of the page: components may keep {} bytes in all; raise the memory limit (--memory.budget)",
            pool.bytes()
        );
        Ok(())
    }

    /// Notes the markers of a batch that the receivers have refused.
    pub(super) fn owe_markers(&mut self, refused: &SampleBatch) {
        OwedMarkers::add(&mut self.owed, refused);
    }

    /// Returns true if receivers have refused markers that are not sent yet.
    pub(super) fn owes_markers(&self) -> bool {
        self.owed.is_some()
    }

    /// Moves these markers to `markers`, except for those of series that the `newest` batch has.
    pub(super) fn add_owed_markers(
        &mut self,
        newest: &SampleBatch,
        time_ms: i64,
        markers: &mut SampleBatch,
    ) {
        if let Some(owed) = self.owed.take() {
            owed.write(newest, time_ms, markers);
        }
    }

    /// Returns true if there was a scrape, and the last one had no series but those of the agent.
    pub(super) fn has_only_own(&self) -> bool {
        self.groups.iter().any(Group::has_own) && self.lines() == 0
    }

    /// Returns about the number of lines of the last page.
    pub(super) fn lines(&self) -> usize {
        self.groups
            .iter()
            .map(|group| group.lines.all.len().saturating_sub(group.ended.len()))
            .sum()
    }

    /// Prepares for pages that are read with other parameters than `reading`, which may give the series other labels.
    pub(super) fn retire(&mut self, reading: Reading<'_>) {
        self.read_inherited(reading);
        self.renames = Renames::default();
        self.groups
            .iter_mut()
            .for_each(|group| group.is_retired = true);
    }

    /// Adds the series of another member's [`copy`](KnownSeries::copy) to those that end unless the next page has them.
    pub(super) fn add(&mut self, handed: &[u8], reading: Reading<'_>) {
        self.retire(reading);
        self.inherited = Some(handed.into());
        self.read_inherited(reading);
    }

    /// Reads a page without changing anything, and counts its samples even if it is refused.
    pub(super) fn read(
        &self,
        page: &mut Body<'_>,
        reading: Reading<'_>,
        counts: &mut Counts,
    ) -> anyhow::Result<Found> {
        reading.read(page, &self.groups, &self.exemplars, &self.renames, counts)
    }

    /// Takes the result of the last call of `read`, or `None` after a scrape without a page.
    pub(super) fn follow(&mut self, found: Option<Found>, reading: Reading<'_>) -> Followed {
        self.read_inherited(reading);
        let metadata_before = self.metadata.clone();
        let (mut known, mut new, samples) = match found {
            Some(found) => {
                (self.metadata, self.exemplars) = (found.metadata, found.exemplars);
                self.renames = found.renames;
                (found.known, found.new, found.samples)
            }
            None => (Vec::new(), NewSeries::default(), 0),
        };
        known.extend(self.groups[known.len()..].iter().map(FoundSamples::none));
        let had_lines = self
            .groups
            .iter()
            .any(|group| !group.is_retired && group.lines.series > 0);
        // The agent's own series share a record with those of the page.
        let keeps_own = |group: &Group| {
            group.has_own() && !group.is_retired && (new.is_empty() || !group.lines.all.is_empty())
        };
        let own = self.groups.iter().position(keeps_own);
        let (mut groups, went, used) = self.end_missing(known, own, &mut new, reading);
        let added = new
            .seen
            .iter()
            .filter(|(series, seen)| seen.first.is_some() && !went.contains_key(series))
            .count();
        let has_changed = !went.is_empty() || !new.is_empty();
        self.calm_pages = if has_changed {
            0
        } else {
            self.calm_pages.saturating_add(1)
        };
        self.retire_wasteful(&used);
        if !new.is_empty() || own.is_none() {
            let own_names = if own.is_none() { reading.own } else { &[] };
            groups.push(self.add_group(new, own_names, had_lines, reading));
        }
        let own = own.or(groups.len().checked_sub(1));
        Followed {
            groups,
            own,
            metadata: with_ended_families(self.metadata.clone(), metadata_before),
            samples,
            added,
        }
    }

    /// Returns staleness markers for all series, including the agent's own.
    pub(super) fn end_all(&mut self, reading: Reading<'_>) -> SampleBatch {
        self.retire(reading);
        if !self.groups.iter().any(Group::has_own) {
            self.add_group(NewSeries::default(), reading.own, false, reading);
        }
        let reading = Reading {
            own: &[],
            ..reading
        };
        let known = self.groups.iter().map(FoundSamples::none).collect();
        let (groups, ..) = self.end_missing(known, None, &mut NewSeries::default(), reading);
        self.groups.clear();
        let mut markers = Followed {
            groups,
            own: None,
            metadata: self.metadata.take(),
            samples: 0,
            added: 0,
        }
        .into_batch(&[], reading);
        if let Some(owed) = self.owed.take() {
            owed.write(&markers.clone(), reading.time_ms, &mut markers);
        }
        markers
    }

    /// Ends the series that the page does not have in their groups, and the agent's own unless they are in the group `own`.
    /// Returns the samples of each group, the fingerprints of the series that have left their groups, and the number of lines
    /// that each group has on the page.
    fn end_missing(
        &mut self,
        known: Vec<FoundSamples>,
        own: Option<usize>,
        new: &mut NewSeries,
        reading: Reading<'_>,
    ) -> (Vec<KnownSamples>, ByHash<bool>, Vec<usize>) {
        // The value is true if the series has got its marker.
        let mut went = ByHash::default();
        let (mut all, mut used) = (
            Vec::with_capacity(known.len() + 1),
            Vec::with_capacity(known.len()),
        );
        for (number, (group, found)) in self.groups.iter_mut().zip(known).enumerate() {
            let (
                series,
                FoundSamples {
                    states,
                    points,
                    extras,
                },
            ) = (group.lines.series, found);
            let mut samples = group.samples(points);
            (samples.ended, samples.extras) = (group.ended.clone(), extras);
            let own_places = if own != Some(number) && group.has_own() {
                series..group.len()
            } else {
                0..0
            };
            for place in (0..series)
                .filter(|place| states[*place] == State::Missing)
                .chain(own_places)
            {
                new.reserve_own(reading);
                let fingerprint = group.fingerprints()[place];
                let gets_marker = place >= series || group.lines.all[place].gets_marker();
                let goes_on = new
                    .seen
                    .get(&fingerprint)
                    .is_some_and(|seen| seen.gets_marker);
                let is_marked = went.entry(fingerprint).or_default();
                if gets_marker && !goes_on && !std::mem::replace(is_marked, true) {
                    samples.points[place] = (reading.time_ms, STALE_NAN);
                } else {
                    samples.ended.push(place as u32);
                }
                group.ended.push(place as u32);
            }
            used.push(
                states
                    .iter()
                    .filter(|state| **state == State::Found)
                    .count(),
            );
            all.push(samples);
        }
        (all, went, used)
    }

    /// Removes or retires the groups that cost more than a new one. `used` are the numbers of their lines on the page.
    fn retire_wasteful(&mut self, used: &[usize]) {
        let small = used
            .iter()
            .filter(|used| (1..SMALL_LINES).contains(used))
            .count();
        let joins_small = small > SMALL_GROUPS_MAX || small > 1 && self.calm_pages == CALM_PAGES;
        let (mut used, is_calm) = (used.iter().copied(), self.calm_pages > CALM_PAGES);
        self.groups.retain_mut(|group| {
            let used = used.next().expect("each group has a number");
            group.is_retired |=
                2 * used < group.lines.all.len() || joins_small && used < SMALL_LINES;
            if is_calm {
                group.fingerprints.take();
            }
            used > 0 || group.has_own()
        });
    }

    /// Makes a group of the new series, and returns their samples. Their fingerprints are only worth keeping if `is_changing`.
    fn add_group(
        &mut self,
        mut new: NewSeries,
        own: &'static [&'static str],
        is_changing: bool,
        reading: Reading<'_>,
    ) -> KnownSamples {
        let series = new.lines.len();
        new.lines.append(&mut new.dropped);
        let group = Group::new(Lines::shared(new.lines, series, new.text), own, reading);
        if is_changing {
            new.fingerprints.extend(reading.fingerprints_of(own));
            group.fingerprints.get_or_init(|| new.fingerprints.into());
        }
        new.points.resize(group.len(), (0, 0.0));
        let mut samples = group.samples(new.points);
        samples.extras = new.extras;
        if !group.lines.text.is_long() {
            own.iter()
                .for_each(|name| reading.target.push_own(&mut new.labels, name, 0, 0.0));
            samples = samples.with_labels(Arc::new(new.labels));
        }
        self.groups.reserve_exact(1);
        self.groups.push(group);
        samples
    }

    /// Makes a retired group of the previous owner's page. All other groups are retired already.
    fn read_inherited(&mut self, reading: Reading<'_>) {
        let Some(handed) = self.inherited.take() else {
            return;
        };
        let read = |page: &mut Body<'_>, format| {
            self.read(page, Reading { format, ..reading }, &mut Counts::default())
                .ok()
        };
        if let Some(found) = handed_page::unpack(&handed, read) {
            self.metadata = with_ended_families(self.metadata.take(), found.metadata);
            self.add_group(found.new, &[], true, reading);
            self.groups
                .iter_mut()
                .for_each(|group| group.is_retired = true);
        }
    }
}

/// Returns the metadata of a page, with the families that only the page before had. Their markers need their types.
fn with_ended_families(
    page: Option<Arc<Vec<Metadata>>>,
    before: Option<Arc<Vec<Metadata>>>,
) -> Option<Arc<Vec<Metadata>>> {
    match (page, before) {
        (Some(page), Some(before)) if !Arc::ptr_eq(&page, &before) => {
            let names = HashSet::<&str>::from_iter(page.iter().map(|about| &*about.family));
            let ended = before.iter().filter(|old| !names.contains(&*old.family));
            Some(Arc::new(page.iter().chain(ended).cloned().collect()))
        }
        (page, before) => page.or(before),
    }
}

#[cfg(test)]
mod tests;
