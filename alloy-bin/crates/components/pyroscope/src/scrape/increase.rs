//! The increase of a profile since the last one. Go counts allocations and contentions from the
//! start of a program; Pyroscope stores what was added in each interval.
//!
//! Samples with the same stack and labels belong together, whatever numbers their locations have in
//! each profile. Samples without an increase are left out, and so are the locations, functions and
//! texts that only they use.

use std::collections::{HashMap, HashSet};
use std::io::Write;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message as _;
use twox_hash::XxHash3_128;

use super::fetch::is_gzip;
use super::pprof::{Label, Profile, Sample};
use alloy_formats::protobuf_elements;
use alloy_server::{BodyError, unpack_body};
use alloy_system::memory::Reservation;

/// The maximum size of a profile after decompression.
const PLAIN_BYTES_MAX: usize = 256 << 20;

/// Remembers the counted values of the last profile.
pub(super) struct Increase {
    /// The names of the counted values.
    counted: &'static [&'static str],
    last: Option<Last>,
}

struct Last {
    /// The counted values of each stack.
    values: HashMap<u128, Vec<i64>>,
    time_ns: i64,
}

impl Increase {
    pub(super) fn new(counted: &'static [&'static str]) -> Self {
        Increase {
            counted,
            last: None,
        }
    }

    /// Returns the increase since the last profile, compressed with gzip. `None`: this is the first
    /// profile, or nothing was added.
    pub(super) fn since_last(
        &mut self,
        profile: &Bytes,
        memory: &mut Reservation,
    ) -> anyhow::Result<Option<Bytes>> {
        let mut profile = Profile::decode(plain(profile, memory)?).context("damaged protobuf")?;
        let counted = self.counted_indexes(&profile);
        let mut stacks = take_stacks(&mut profile)?;
        let mut now = Last {
            values: HashMap::with_capacity(stacks.len()),
            time_ns: profile.time_nanos,
        };
        for (identity, sample) in &stacks {
            now.values.insert(
                *identity,
                counted.iter().map(|index| sample.value[*index]).collect(),
            );
        }
        let total = now.total();
        let Some(last) = self.last.replace(now) else {
            return Ok(None);
        };
        // A program that was restarted counts from zero again.
        if total >= last.total() {
            for (identity, sample) in &mut stacks {
                let Some(before) = last.values.get(identity) else {
                    continue;
                };
                for (index, before) in counted.iter().zip(before) {
                    sample.value[*index] = sample.value[*index].saturating_sub(*before).max(0);
                }
            }
        }
        profile.sample = stacks.into_iter().map(|(_, sample)| sample).collect();
        profile
            .sample
            .retain(|sample| sample.value.iter().any(|value| *value != 0));
        if profile.sample.is_empty() {
            return Ok(None);
        }
        profile.duration_nanos = profile.time_nanos.saturating_sub(last.time_ns).max(0);
        remove_unused(&mut profile);
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(&profile.encode_to_vec())?;
        Ok(Some(packed.finish()?.into()))
    }

    /// Returns the indexes of the counted values in the samples of a profile.
    fn counted_indexes(&self, profile: &Profile) -> Vec<usize> {
        let mut indexes = Vec::new();
        for (index, sample_type) in profile.sample_type.iter().enumerate() {
            if self
                .counted
                .iter()
                .any(|name| name.as_bytes() == profile.text(sample_type.r#type))
            {
                indexes.push(index);
            }
        }
        indexes
    }
}

impl Last {
    fn total(&self) -> i128 {
        self.values
            .values()
            .flatten()
            .map(|value| i128::from(*value))
            .sum()
    }
}

/// Decompresses a profile, and reserves the memory of its decoded form.
fn plain(profile: &Bytes, memory: &mut Reservation) -> anyhow::Result<Bytes> {
    /// The memory of a sample, a location or a label beside its numbers.
    const ELEMENT_BYTES: usize = 128;
    /// A number of one byte becomes eight, and the result is encoded again.
    const RATIO: usize = 10;
    let compression = if is_gzip(profile) {
        alloy_formats::Compression::Gzip
    } else {
        alloy_formats::Compression::None
    };
    let plain = match unpack_body(profile.clone(), compression, PLAIN_BYTES_MAX, memory) {
        Ok(plain) => plain,
        Err(BodyError::TooLarge(_)) => bail!("the profile has more than {PLAIN_BYTES_MAX} bytes"),
        Err(BodyError::Malformed(reason)) => bail!("damaged gzip: {reason}"),
        Err(other) => bail!("{other}"),
    };
    memory.add(plain.len() * RATIO + protobuf_elements(&plain, 2) * ELEMENT_BYTES)?;
    Ok(plain)
}

/// Takes the samples out of a profile, and adds up those with the same stack and labels. Each has an identity, which
/// is the same in later profiles.
fn take_stacks(profile: &mut Profile) -> anyhow::Result<Vec<(u128, Sample)>> {
    let locations = location_identities(profile);
    let mut stacks: Vec<(u128, Sample)> = Vec::new();
    let mut places = HashMap::new();
    for sample in std::mem::take(&mut profile.sample) {
        let mut parts = Vec::with_capacity(sample.location_id.len() + sample.label.len());
        for id in &sample.location_id {
            parts.push(
                locations
                    .get(id)
                    .context("a sample has an unknown location")?
                    .to_le_bytes(),
            );
        }
        parts.extend(
            sample
                .label
                .iter()
                .map(|label| label_identity(profile, label).to_le_bytes()),
        );
        parts[sample.location_id.len()..].sort_unstable();
        let identity = XxHash3_128::oneshot(parts.as_flattened());
        ensure!(
            sample.value.len() == profile.sample_type.len(),
            "a sample has a wrong number of values"
        );
        let place = *places.entry(identity).or_insert(stacks.len());
        match stacks.get_mut(place) {
            None => stacks.push((identity, sample)),
            Some((_, first)) => {
                for (sum, value) in first.value.iter_mut().zip(sample.value) {
                    *sum = sum.saturating_add(value);
                }
            }
        }
    }
    Ok(stacks)
}

/// Returns a hash of the address and the lines of each location, by its ID.
fn location_identities(profile: &Profile) -> HashMap<u64, u128> {
    let names: HashMap<u64, &[u8]> = profile
        .function
        .iter()
        .map(|function| (function.id, profile.text(function.name)))
        .collect();
    let mut identities = HashMap::new();
    for location in &profile.location {
        let mut identity = location.address.to_le_bytes().to_vec();
        for line in &location.line {
            identity.extend_from_slice(&line.line.to_le_bytes());
            identity.extend_from_slice(names.get(&line.function_id).copied().unwrap_or_default());
        }
        identities.insert(location.id, XxHash3_128::oneshot(&identity));
    }
    identities
}

fn label_identity(profile: &Profile, label: &Label) -> u128 {
    let number = label.num.to_le_bytes();
    let parts = [
        profile.text(label.key),
        profile.text(label.str),
        profile.text(label.num_unit),
        &number,
    ];
    XxHash3_128::oneshot(&parts.join(&0xff))
}

/// Removes the locations and functions that no sample uses. Unused texts become empty, so that the others keep their
/// indexes.
fn remove_unused(profile: &mut Profile) {
    let locations: HashSet<u64> = profile
        .sample
        .iter()
        .flat_map(|sample| &sample.location_id)
        .copied()
        .collect();
    profile
        .location
        .retain(|location| locations.contains(&location.id));
    let lines = profile.location.iter().flat_map(|location| &location.line);
    let functions: HashSet<u64> = lines.map(|line| line.function_id).collect();
    profile
        .function
        .retain(|function| functions.contains(&function.id));

    let mut texts = HashSet::from([
        profile.drop_frames,
        profile.keep_frames,
        profile.default_sample_type,
        profile.doc_url,
    ]);
    texts.extend(&profile.comment);
    for value_type in profile.sample_type.iter().chain(&profile.period_type) {
        texts.extend([value_type.r#type, value_type.unit]);
    }
    for mapping in &profile.mapping {
        texts.extend([mapping.filename, mapping.build_id]);
    }
    for function in &profile.function {
        texts.extend([function.name, function.system_name, function.filename]);
    }
    for label in profile.sample.iter().flat_map(|sample| &sample.label) {
        texts.extend([label.key, label.str, label.num_unit]);
    }
    for (index, text) in (0..).zip(&mut profile.string_table) {
        if !texts.contains(&index) {
            text.clear();
        }
    }
}

#[cfg(test)]
mod tests;
