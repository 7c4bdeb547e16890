//! Converts OTLP's JSON to protobuf field by field, without an intermediate tree.
//!
//! The reader follows the specification: IDs are hexadecimal, 64-bit numbers may be strings, and
//! unknown fields are skipped. It also accepts more than the specification requires: names in
//! snake_case, enums by name, and `null` for missing values. serde_json limits the nesting of JSON
//! to 128 levels.

use std::fmt;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::schema::{self, Field, Kind, Message};
use super::{OtlpError, check_otlp};
use alloy_formats::mended_json;
use alloy_formats::protobuf::{put_varint, tag};
use alloy_formats::telemetry::{OtlpBatch, Signal};

/// Protobuf's JSON format accepts both base64 alphabets, with and without padding.
const PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, PADDING);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, PADDING);

/// The reason why a JSON text was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OtlpJsonError {
    /// The text is not valid JSON, or a field has the wrong type. The message names line and
    /// column.
    #[error("not a valid request in JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// The JSON is valid, but the resulting protobuf message is not.
    #[error(transparent)]
    Message(#[from] OtlpError),
}

/// Reads a request from JSON. Invalid UTF-8 becomes U+FFFD. A JSON error names line and column. The
/// message must not be larger than `bytes_max` in protobuf, because a number with two characters in
/// JSON can become eight bytes.
pub fn otlp_from_json(
    signal: Signal,
    text: &[u8],
    bytes_max: usize,
) -> Result<OtlpBatch, OtlpJsonError> {
    match read_sound(signal, text, bytes_max) {
        Err(OtlpJsonError::Json(error)) => match mended_json(text) {
            Some(mended) => read_sound(signal, &mended, bytes_max),
            None => Err(OtlpJsonError::Json(error)),
        },
        read => read,
    }
}

fn read_sound(signal: Signal, text: &[u8], bytes_max: usize) -> Result<OtlpBatch, OtlpJsonError> {
    let mut out = Vec::with_capacity(text.len() / 2);
    let mut json = serde_json::Deserializer::from_slice(text);
    MessageSeed {
        message: schema::request(signal),
        out: &mut out,
        bytes_max,
    }
    .deserialize(&mut json)?;
    json.end()?;
    Ok(check_otlp(signal, Bytes::from(out))?)
}

/// Writes the fields of a message. The caller writes its tag and length.
struct MessageSeed<'o> {
    message: &'static Message,
    out: &'o mut Vec<u8>,
    bytes_max: usize,
}

impl<'de> DeserializeSeed<'de> for MessageSeed<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for MessageSeed<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an object ({})", self.message.name)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(field) = map.next_key_seed(NameSeed(self.message))? {
            match field {
                Some(field) => {
                    let (out, bytes_max) = (&mut *self.out, self.bytes_max);
                    map.next_value_seed(ValueSeed {
                        field,
                        in_list: false,
                        out,
                        bytes_max,
                    })?;
                }
                None => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(())
    }
}

/// Reads the name of a field.
struct NameSeed(&'static Message);

impl<'de> DeserializeSeed<'de> for NameSeed {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for NameSeed {
    type Value = Option<&'static Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.named(name))
    }
}

/// Writes a field with its tag.
struct ValueSeed<'o> {
    field: &'static Field,
    in_list: bool,
    out: &'o mut Vec<u8>,
    bytes_max: usize,
}

impl ValueSeed<'_> {
    fn put<E: Error>(self, wire_type: u8, write: impl FnOnce(&mut Vec<u8>)) -> Result<(), E> {
        put_varint(self.out, tag::of(self.field.number, wire_type));
        write(self.out);
        match self.out.len() > self.bytes_max {
            true => Err(E::custom(format!(
                "the message is larger than {} bytes in protobuf",
                self.bytes_max
            ))),
            false => Ok(()),
        }
    }

    fn put_bytes<E: Error>(self, bytes: &[u8]) -> Result<(), E> {
        self.put(tag::LEN, |out| {
            put_varint(out, bytes.len() as u64);
            out.extend_from_slice(bytes);
        })
    }

    /// Writes a whole number to a field of any numeric type.
    fn whole<E: Error>(self, value: i128) -> Result<(), E> {
        let out_of_range = || {
            E::custom(format!(
                "{value} is out of the range of the field {}",
                self.field.name
            ))
        };
        match self.field.kind {
            Kind::Int => {
                let value = i64::try_from(value).map_err(|_| out_of_range())?;
                self.put(tag::VARINT, |out| put_varint(out, value as u64))
            }
            Kind::Uint | Kind::Uint64 => {
                let value = u64::try_from(value).map_err(|_| out_of_range())?;
                self.put(tag::VARINT, |out| put_varint(out, value))
            }
            Kind::Enum(..) => {
                let value = i32::try_from(value).map_err(|_| out_of_range())?;
                self.put(tag::VARINT, |out| put_varint(out, i64::from(value) as u64))
            }
            Kind::Sint => {
                let value = i32::try_from(value).map_err(|_| out_of_range())?;
                self.put(tag::VARINT, |out| {
                    put_varint(out, u64::from((value << 1 ^ value >> 31) as u32))
                })
            }
            Kind::Fixed32 => {
                let value = u32::try_from(value).map_err(|_| out_of_range())?;
                self.put(tag::I32, |out| out.extend_from_slice(&value.to_le_bytes()))
            }
            Kind::Fixed64 => {
                let value = u64::try_from(value).map_err(|_| out_of_range())?;
                self.put(tag::I64, |out| out.extend_from_slice(&value.to_le_bytes()))
            }
            Kind::Sfixed64 => {
                let value = i64::try_from(value).map_err(|_| out_of_range())?;
                self.put(tag::I64, |out| out.extend_from_slice(&value.to_le_bytes()))
            }
            Kind::Double => self.double(value as f64),
            _ => Err(self.mismatch("a number")),
        }
    }

    fn double<E: Error>(self, value: f64) -> Result<(), E> {
        match self.field.kind {
            Kind::Double => self.put(tag::I64, |out| out.extend_from_slice(&value.to_le_bytes())),
            // `1e3` and `5.0` are whole numbers, too.
            _ if value.fract() == 0.0 && value.abs() < (1_u64 << 53) as f64 => {
                self.whole(value as i128)
            }
            _ => Err(self.mismatch("a number with a fraction")),
        }
    }

    fn mismatch<E: Error>(&self, got: &str) -> E {
        E::custom(format!("{got} does not fit the field {}", self.field.name))
    }
}

impl<'de> DeserializeSeed<'de> for ValueSeed<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueSeed<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value for the field {}", self.field.name)
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        if self.in_list {
            Err(self.mismatch("null in a list"))
        } else {
            Ok(())
        }
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        match self.field.kind {
            Kind::Bool => self.put(tag::VARINT, |out| out.push(u8::from(value))),
            _ => Err(self.mismatch("true or false")),
        }
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.whole(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.whole(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.double(value)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        match self.field.kind {
            Kind::Text => self.put_bytes(text.as_bytes()),
            Kind::Id => match hex::decode(text).ok() {
                Some(id) => self.put_bytes(&id),
                None => Err(self.mismatch("what is not hexadecimal")),
            },
            Kind::Bytes => match STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text)) {
                Ok(bytes) => self.put_bytes(&bytes),
                Err(_) => Err(self.mismatch("what is not base64")),
            },
            Kind::Enum(prefix, names) => {
                let short = text.strip_prefix(prefix);
                match short.and_then(|short| names.iter().position(|name| *name == short)) {
                    Some(value) => self.whole(value as i128),
                    None => match text.parse::<i32>() {
                        Ok(value) => self.whole(value.into()),
                        Err(_) => Err(self.mismatch("an unknown name")),
                    },
                }
            }
            Kind::Double => match text {
                "NaN" => self.double(f64::NAN),
                "Infinity" => self.double(f64::INFINITY),
                "-Infinity" => self.double(f64::NEG_INFINITY),
                _ => match text.parse::<f64>() {
                    Ok(value) if value.is_finite() => self.double(value),
                    _ => Err(self.mismatch("text that is not a number")),
                },
            },
            Kind::Int
            | Kind::Uint
            | Kind::Uint64
            | Kind::Sint
            | Kind::Fixed32
            | Kind::Fixed64
            | Kind::Sfixed64 => {
                match text
                    .parse::<i64>()
                    .map(i128::from)
                    .or_else(|_| text.parse::<u64>().map(i128::from))
                {
                    Ok(value) => self.whole(value),
                    Err(_) => Err(self.mismatch("text that is not a whole number")),
                }
            }
            Kind::Bool | Kind::Message(_) => Err(self.mismatch("text")),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if !self.field.is_repeated || self.in_list {
            return Err(self.mismatch("a list"));
        }
        let (field, bytes_max) = (self.field, self.bytes_max);
        while list
            .next_element_seed(ValueSeed {
                field,
                in_list: true,
                out: &mut *self.out,
                bytes_max,
            })?
            .is_some()
        {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        let Kind::Message(message) = self.field.kind else {
            return Err(self.mismatch("an object"));
        };
        if self.field.is_repeated && !self.in_list {
            return Err(self.mismatch("an object that is not in a list"));
        }
        put_varint(self.out, tag::of(self.field.number, tag::LEN));
        // Most messages are shorter than 128 bytes, so one byte is reserved for the length. A
        // longer message is moved to make room for a longer length.
        let length_at = self.out.len();
        self.out.push(0);
        MessageSeed {
            message,
            out: &mut *self.out,
            bytes_max: self.bytes_max,
        }
        .visit_map(map)?;
        let length = self.out.len() - length_at - 1;
        let mut prefix = Vec::with_capacity(10);
        put_varint(&mut prefix, length as u64);
        self.out.splice(length_at..=length_at, prefix);
        Ok(())
    }
}
