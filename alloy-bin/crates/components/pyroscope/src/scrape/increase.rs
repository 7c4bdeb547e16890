//! The increase of a profile since the last one. Go counts allocations and contentions from the
//! start of a program; Pyroscope stores what was added in each interval.
//!
//! Samples with the same stack and labels belong together, whatever numbers their locations have in
//! each profile. Samples without an increase are left out, and so are the locations, functions and
//! texts that only they use.
//!
//! Source: <https://github.com/google/pprof/blob/main/proto/profile.proto>.

use std::collections::{HashMap, HashSet};
use std::io::{Read, Write};

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use twox_hash::XxHash3_128;

use super::fetch::is_gzip;
use alloy_formats::wire::{Field, Fields, WholeField, packed_varints};
use alloy_formats::{delimited, put_bytes, put_varint};

/// The maximum size of a profile after decompression.
const PLAIN_BYTES_MAX: u64 = 256 << 20;

const SAMPLE_TYPE: u64 = 1;
const SAMPLE: u64 = 2;
const MAPPING: u64 = 3;
const LOCATION: u64 = 4;
const FUNCTION: u64 = 5;
const TEXT: u64 = 6;
const TIME: u64 = 9;
const DURATION: u64 = 10;
const PERIOD_TYPE: u64 = 11;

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

/// The samples of one stack, added up.
struct Stack<'p> {
    /// The fields of the first sample, without its values.
    rest: Vec<WholeField<'p>>,
    locations: Vec<u64>,
    values: Vec<i64>,
}

impl Increase {
    pub(super) fn new(counted: &'static [&'static str]) -> Self {
        Increase { counted, last: None }
    }

    /// Returns the increase since the last profile, compressed with gzip. `None`: this is the first
    /// profile, or nothing was added.
    pub(super) fn since_last(&mut self, profile: &Bytes) -> anyhow::Result<Option<Bytes>> {
        let plain = plain(profile)?;
        let profile = Parsed::of(&plain)?;
        let is_counted: Vec<bool> = profile.value_names().map(|name| self.counted.contains(&name)).collect();
        let mut order = Vec::new();
        let mut stacks: HashMap<u128, Stack> = HashMap::new();
        for sample in &profile.samples {
            let (identity, stack) = profile.stack(sample)?;
            ensure!(stack.values.len() == is_counted.len(), "a sample has a wrong number of values");
            match stacks.get_mut(&identity) {
                Some(known) => known.values.iter_mut().zip(&stack.values).for_each(|(sum, value)| {
                    *sum = sum.saturating_add(*value);
                }),
                None => {
                    order.push(identity);
                    stacks.insert(identity, stack);
                }
            }
        }
        let counts = |values: &[i64]| -> Vec<i64> {
            values.iter().zip(&is_counted).filter(|(_, counted)| **counted).map(|(value, _)| *value).collect()
        };
        let now = stacks.iter().map(|(identity, stack)| (*identity, counts(&stack.values))).collect();
        let now = Last { values: now, time_ns: profile.time_ns };
        let Some(last) = self.last.replace(now) else { return Ok(None) };
        let sum = |values: &HashMap<u128, Vec<i64>>| {
            values.values().flatten().map(|value| i128::from(*value)).sum::<i128>()
        };
        // A program that was restarted counts from zero again.
        let is_restarted = self.last.as_ref().is_some_and(|now| sum(&now.values) < sum(&last.values));
        if !is_restarted {
            for (identity, stack) in &mut stacks {
                let Some(before) = last.values.get(identity) else { continue };
                let counted = stack.values.iter_mut().zip(&is_counted).filter(|(_, counted)| **counted);
                counted.zip(before).for_each(|((value, _), before)| *value = (*value - before).max(0));
            }
        }
        let increased = order.iter().map(|identity| &stacks[identity]);
        let increased: Vec<&Stack> =
            increased.filter(|stack| stack.values.iter().any(|value| *value != 0)).collect();
        if increased.is_empty() {
            return Ok(None);
        }
        let out = profile.with(&increased, profile.time_ns.saturating_sub(last.time_ns));
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(&out)?;
        Ok(Some(packed.finish()?.into()))
    }
}

fn plain(profile: &Bytes) -> anyhow::Result<Bytes> {
    if !is_gzip(profile) {
        return Ok(profile.clone());
    }
    let mut plain = Vec::new();
    MultiGzDecoder::new(&profile[..])
        .take(PLAIN_BYTES_MAX + 1)
        .read_to_end(&mut plain)
        .context("damaged gzip")?;
    ensure!(plain.len() as u64 <= PLAIN_BYTES_MAX, "the profile has more than {PLAIN_BYTES_MAX} bytes");
    Ok(plain.into())
}

/// A profile whose parts are slices of its bytes.
#[derive(Default)]
struct Parsed<'p> {
    texts: Vec<&'p [u8]>,
    samples: Vec<&'p [u8]>,
    /// The identity of each location, which is the same in later profiles, and its functions.
    locations: HashMap<u64, (u128, Vec<u64>)>,
    sample_types: Vec<&'p [u8]>,
    fields: Vec<WholeField<'p>>,
    time_ns: i64,
}

impl<'p> Parsed<'p> {
    fn of(profile: &'p [u8]) -> anyhow::Result<Self> {
        let mut parsed = Parsed::default();
        for field in Fields::whole(profile) {
            let field = field.context("damaged protobuf")?;
            match (field.number, field.value) {
                (SAMPLE, Field::Bytes(sample)) => parsed.samples.push(sample),
                (TEXT, Field::Bytes(text)) => parsed.texts.push(text),
                (SAMPLE_TYPE, Field::Bytes(of)) => parsed.sample_types.push(of),
                (TIME, Field::Varint(time)) => parsed.time_ns = time as i64,
                _ => {}
            }
            parsed.fields.push(field);
        }
        let functions = parsed.messages(FUNCTION).map(|function| {
            let name = parsed.texts.get(integer(function, 2) as usize).copied().unwrap_or_default();
            (integer(function, 1), name)
        });
        let functions: HashMap<u64, &[u8]> = functions.collect();
        let locations = parsed.messages(LOCATION).map(|location| {
            let mut identity = integer(location, 3).to_le_bytes().to_vec();
            let mut used = Vec::new();
            for line in contents(location, 4) {
                let function = integer(line, 1);
                identity.extend_from_slice(&integer(line, 2).to_le_bytes());
                identity.extend_from_slice(functions.get(&function).copied().unwrap_or_default());
                used.push(function);
            }
            (integer(location, 1), (XxHash3_128::oneshot(&identity), used))
        });
        parsed.locations = locations.collect();
        Ok(parsed)
    }

    fn messages(&self, number: u64) -> impl Iterator<Item = &'p [u8]> {
        self.fields.iter().filter(move |field| field.number == number).filter_map(WholeField::content)
    }

    fn value_names(&self) -> impl Iterator<Item = &'p str> {
        self.sample_types.iter().map(|of| {
            let name = self.texts.get(integer(of, 1) as usize).copied().unwrap_or_default();
            std::str::from_utf8(name).unwrap_or_default()
        })
    }

    /// Reads a sample, and returns it with the identity of its stack and labels.
    fn stack(&self, sample: &'p [u8]) -> anyhow::Result<(u128, Stack<'p>)> {
        let mut stack = Stack { rest: Vec::new(), locations: Vec::new(), values: Vec::new() };
        let (mut values, mut labels) = (Vec::new(), Vec::new());
        for field in Fields::whole(sample) {
            let field = field.context("a damaged sample")?;
            match (field.number, field.value) {
                (1, value) => integers(value, &mut stack.locations)?,
                (2, value) => {
                    integers(value, &mut values)?;
                    continue;
                }
                (3, Field::Bytes(label)) => labels.push(self.label(label)),
                _ => {}
            }
            stack.rest.push(field);
        }
        stack.values = values.into_iter().map(|value| value as i64).collect();
        labels.sort_unstable();
        let mut identity = Vec::with_capacity(16 * (stack.locations.len() + labels.len()));
        for location in &stack.locations {
            let (location, _) = self.locations.get(location).context("a sample has an unknown location")?;
            identity.extend_from_slice(&location.to_le_bytes());
        }
        labels.iter().for_each(|label| identity.extend_from_slice(&label.to_le_bytes()));
        Ok((XxHash3_128::oneshot(&identity), stack))
    }

    fn label(&self, label: &[u8]) -> u128 {
        let text = |field| self.texts.get(integer(label, field) as usize).copied().unwrap_or_default();
        let number = integer(label, 3).to_le_bytes();
        XxHash3_128::oneshot(&[text(1), b"\xff", text(2), b"\xff", text(4), b"\xff", &number].concat())
    }

    /// Encodes the profile with these stacks instead of all samples.
    fn with(&self, stacks: &[&Stack], duration_ns: i64) -> Vec<u8> {
        let locations: HashSet<u64> = stacks.iter().flat_map(|stack| &stack.locations).copied().collect();
        let functions = locations.iter().filter_map(|location| self.locations.get(location));
        let functions: HashSet<u64> = functions.flat_map(|(_, functions)| functions).copied().collect();
        let mut out = Vec::new();
        for stack in stacks {
            let mut sample: Vec<u8> = stack.rest.iter().flat_map(|field| field.whole).copied().collect();
            let mut values = Vec::new();
            stack.values.iter().for_each(|value| put_varint(&mut values, *value as u64));
            put_bytes(&mut sample, delimited(2), &values);
            put_bytes(&mut out, delimited(SAMPLE as u8), &sample);
        }
        let is_used = |field: &&WholeField| match (field.number, field.content()) {
            (SAMPLE | DURATION | TEXT, _) => false,
            (LOCATION, Some(location)) => locations.contains(&integer(location, 1)),
            (FUNCTION, Some(function)) => functions.contains(&integer(function, 1)),
            _ => true,
        };
        let mut texts = HashSet::new();
        for field in self.fields.iter().filter(is_used) {
            out.extend_from_slice(field.whole);
            let names: &[u64] = match field.number {
                SAMPLE_TYPE | PERIOD_TYPE => &[1, 2],
                MAPPING => &[5, 6],
                FUNCTION => &[2, 3, 4],
                _ => &[],
            };
            match field.content().filter(|_| !names.is_empty()) {
                Some(message) => texts.extend(names.iter().map(|name| integer(message, *name))),
                // All other fields that are numbers may be places of texts: keeping a text that
                // nothing uses does no harm.
                None => {
                    let mut numbers = Vec::new();
                    if field.number != LOCATION && integers(field.value, &mut numbers).is_ok() {
                        texts.extend(numbers);
                    }
                }
            }
        }
        for label in stacks.iter().flat_map(|stack| &stack.rest).filter(|field| field.number == 3) {
            let label = label.content().unwrap_or_default();
            texts.extend([1, 2, 4].map(|name| integer(label, name)));
        }
        for (place, text) in self.texts.iter().enumerate() {
            // The places of the others stay the same.
            let text = if texts.contains(&(place as u64)) { *text } else { b"" };
            put_bytes(&mut out, delimited(TEXT as u8), text);
        }
        out.push((DURATION as u8) << 3);
        put_varint(&mut out, duration_ns.max(0) as u64);
        out
    }
}

/// Returns the last value of a field of integers, or zero.
fn integer(message: &[u8], number: u64) -> u64 {
    let fields = Fields::of(message).flatten().filter(|(other, _)| *other == number);
    fields.filter_map(|(_, value)| value.integer().ok()).last().unwrap_or_default()
}

/// Returns the messages in a repeated field.
fn contents(message: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    let fields = Fields::of(message).flatten().filter(move |(other, _)| *other == number);
    fields.filter_map(|(_, value)| value.bytes().ok())
}

/// Appends the values of a repeated field of integers, which is packed or contains one value.
fn integers(field: Field<'_>, all: &mut Vec<u64>) -> anyhow::Result<()> {
    match field {
        Field::Varint(value) => all.push(value),
        Field::Bytes(packed) => {
            for value in packed_varints(packed) {
                all.push(value.map_err(|(_, expected)| anyhow!("damaged protobuf: expected {expected}"))?);
            }
        }
        _ => return Err(anyhow!("damaged protobuf: expected whole numbers")),
    }
    Ok(())
}

#[cfg(test)]
mod tests;
