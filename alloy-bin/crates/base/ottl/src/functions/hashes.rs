//! Hashes, encodings and random IDs.

use std::hash::Hasher as _;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use murmur3::{murmur3_32_of_slice, murmur3_x64_128_of_slice};
use rand::RngExt as _;
use sha2::Digest as _;

use super::texts::of_text;
use crate::access::expected;
use crate::call::{Call, Function, Wants, function, may, need};
use crate::context::Scene;
use crate::problem::Fault;
use crate::value::Value;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

pub(super) const ALL: &[Function] = &[
    of_text("SHA256", |text| hex::encode(sha2::Sha256::digest(text))),
    of_text("SHA512", |text| hex::encode(sha2::Sha512::digest(text))),
    of_text("SHA1", |text| hex::encode(sha1::Sha1::digest(text))),
    of_text("MD5", |text| hex::encode(md5::Md5::digest(text))),
    of_text("Murmur3Hash", |text| {
        hex::encode(murmur3_32_of_slice(text.as_bytes(), 0).to_le_bytes())
    }),
    of_text("Murmur3Hash128", |text| {
        hex::encode(murmur3_x64_128_of_slice(text.as_bytes(), 0).to_le_bytes())
    }),
    of_text("XXH3", |text| {
        hex::encode(twox_hash::XxHash3_64::oneshot(text.as_bytes()).to_be_bytes())
    }),
    of_text("XXH128", |text| {
        hex::encode(twox_hash::XxHash3_128::oneshot(text.as_bytes()).to_be_bytes())
    }),
    function("FNV", &[need("target", Wants::Text)], |call, scene| {
        let mut hash = fnv::FnvHasher::default();
        hash.write(call.text(0, scene)?.as_bytes());
        Ok(Value::Int(hash.finish() as i64))
    }),
    function("Hex", &[need("target", Wants::Any)], |call, scene| {
        Ok(Value::text(match call.any(0, scene)? {
            Value::Nil => String::new(),
            Value::Text(text) => hex::encode(text.as_bytes()),
            Value::Bytes(bytes) => hex::encode(&bytes),
            Value::Int(value) => hex::encode(value.to_be_bytes()),
            Value::Double(value) => hex::encode(value.to_be_bytes()),
            Value::Bool(value) => hex::encode([value.into()]),
            other => return Err(expected("a string, bytes, a number or a bool", &other)),
        }))
    }),
    function(
        "Base64Decode",
        &[need("target", Wants::Text)],
        |call, scene| {
            let text = call.text(0, scene)?.replace(['\r', '\n'], "");
            let decoded = STANDARD
                .decode(text)
                .map_err(|_| "the value is not encoded as base64")?;
            Ok(Value::text(String::from_utf8_lossy(&decoded).into_owned()))
        },
    ),
    function(
        "Base64Encode",
        &[need("target", Wants::Text), may("variant", Wants::Text)],
        |call, scene| {
            let text = call.text(0, scene)?;
            let variant = if call.has(1) {
                call.text(1, scene)?
            } else {
                "base64".into()
            };
            Ok(Value::text(match &*variant {
                "base64" => STANDARD.encode(&*text),
                "base64-raw" => STANDARD_NO_PAD.encode(&*text),
                "base64-url" => URL_SAFE.encode(&*text),
                "base64-raw-url" => URL_SAFE_NO_PAD.encode(&*text),
                other => return Err(format!("{other:?} is no kind of base64").into()),
            }))
        },
    ),
    Function {
        check: |call| match call.constant_text(1) {
            Some(name)
                if !name.starts_with("base64")
                    && encoding_rs::Encoding::for_label(name.as_bytes()).is_none() =>
            {
                Err(format!("{name:?} is no encoding that is known here"))
            }
            _ => Ok(()),
        },
        ..function(
            "Decode",
            &[need("target", Wants::Any), need("encoding", Wants::Text)],
            decode,
        )
    },
    function("UUID", &[], |_, _| {
        let id = uuid::Builder::from_random_bytes(rand::rng().random());
        Ok(Value::text(id.into_uuid().to_string()))
    }),
    function("UUIDv7", &[], |_, _| {
        let millis = crate::time::now().as_millisecond() as u64;
        let id = uuid::Builder::from_unix_timestamp_millis(millis, &rand::rng().random());
        Ok(Value::text(id.into_uuid().to_string()))
    }),
];

fn decode<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let value = call.any(0, scene)?;
    let bytes = match &value {
        Value::Bytes(bytes) => &**bytes,
        Value::Text(text) => text.as_bytes(),
        other => return Err(expected("a string or bytes", other)),
    };
    let name = call.text(1, scene)?;
    let engine = match &*name {
        "base64" => &STANDARD,
        "base64-raw" => &STANDARD_NO_PAD,
        "base64-url" => &URL_SAFE,
        "base64-raw-url" => &URL_SAFE_NO_PAD,
        other => {
            let encoding = encoding_rs::Encoding::for_label(other.as_bytes());
            let encoding =
                encoding.ok_or_else(|| format!("{other:?} is no encoding that is known here"))?;
            return Ok(Value::text(
                encoding.decode_without_bom_handling(bytes).0.into_owned(),
            ));
        }
    };
    let decoded = engine
        .decode(bytes)
        .map_err(|_| format!("the value is not encoded as {name}"))?;
    Ok(Value::text(String::from_utf8_lossy(&decoded).into_owned()))
}
