//! Hashes, encodings and random IDs.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use rand::RngExt as _;
use sha2::Digest as _;

use super::texts::of_text;
use crate::access::expected;
use crate::call::{Call, Function, Wants, function, may, need};
use crate::context::Scene;
use crate::problem::Fault;
use crate::value::Value;
use alloy_formats::hex;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

pub(super) const ALL: &[Function] = &[
    of_text("SHA256", |text| hex(&sha2::Sha256::digest(text))),
    of_text("SHA512", |text| hex(&sha2::Sha512::digest(text))),
    of_text("SHA1", |text| hex(&sha1::Sha1::digest(text))),
    of_text("MD5", |text| hex(&md5::Md5::digest(text))),
    of_text("Murmur3Hash", |text| {
        hex(&murmur3_32(text.as_bytes()).to_le_bytes())
    }),
    of_text("Murmur3Hash128", |text| hex(&murmur3_128(text.as_bytes()))),
    of_text("XXH3", |text| {
        hex(&twox_hash::XxHash3_64::oneshot(text.as_bytes()).to_be_bytes())
    }),
    of_text("XXH128", |text| {
        hex(&twox_hash::XxHash3_128::oneshot(text.as_bytes()).to_be_bytes())
    }),
    function("FNV", &[need("target", Wants::Text)], |call, scene| {
        Ok(Value::Int(fnv(call.text(0, scene)?.as_bytes()) as i64))
    }),
    function("Hex", &[need("target", Wants::Any)], |call, scene| {
        Ok(Value::text(match call.any(0, scene)? {
            Value::Nil => String::new(),
            Value::Text(text) => hex(text.as_bytes()),
            Value::Bytes(bytes) => hex(&bytes),
            Value::Int(value) => hex(&value.to_be_bytes()),
            Value::Double(value) => hex(&value.to_be_bytes()),
            Value::Bool(value) => hex(&[value.into()]),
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
        let mut id: u128 = rand::rng().random();
        id = id & !(0xf << 76) & !(0x3 << 62) | 4 << 76 | 2 << 62;
        Ok(Value::text(uuid(id)))
    }),
    function("UUIDv7", &[], |_, _| {
        let millis = crate::time::now().as_millisecond() as u128;
        let id: u128 = rand::rng().random();
        let id =
            id & ((1 << 80) - 1) & !(0xf << 76) & !(0x3 << 62) | millis << 80 | 7 << 76 | 2 << 62;
        Ok(Value::text(uuid(id)))
    }),
];

fn uuid(id: u128) -> String {
    let digits = format!("{id:032x}");
    let parts = [
        &digits[..8],
        &digits[8..12],
        &digits[12..16],
        &digits[16..20],
        &digits[20..],
    ];
    parts.join("-")
}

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

/// FNV-1a with 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

/// MurmurHash3 with 32 bits. Source: <https://github.com/aappleby/smhasher/wiki/MurmurHash3>.
fn murmur3_32(bytes: &[u8]) -> u32 {
    let scramble = |word: u32| {
        word.wrapping_mul(0xcc9e_2d51)
            .rotate_left(15)
            .wrapping_mul(0x1b87_3593)
    };
    let word = |part: &[u8]| {
        part.iter()
            .rev()
            .fold(0_u32, |word, byte| word << 8 | u32::from(*byte))
    };
    let mut hash = 0_u32;
    let (blocks, tail) = bytes.as_chunks::<4>();
    for block in blocks {
        hash = (hash ^ scramble(word(block)))
            .rotate_left(13)
            .wrapping_mul(5)
            .wrapping_add(0xe654_6b64);
    }
    hash ^= scramble(word(tail)) ^ bytes.len() as u32;
    hash = (hash ^ hash >> 16).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ hash >> 13).wrapping_mul(0xc2b2_ae35);
    hash ^ hash >> 16
}

/// MurmurHash3 with 128 bits for 64-bit machines, as two little-endian numbers.
fn murmur3_128(bytes: &[u8]) -> [u8; 16] {
    const ONE: u64 = 0x87c3_7b91_1142_53d5;
    const TWO: u64 = 0x4cf5_ad43_2745_937f;
    let word = |part: &[u8]| {
        part.iter()
            .rev()
            .fold(0_u64, |word, byte| word << 8 | u64::from(*byte))
    };
    let first = |word: u64| word.wrapping_mul(ONE).rotate_left(31).wrapping_mul(TWO);
    let second = |word: u64| word.wrapping_mul(TWO).rotate_left(33).wrapping_mul(ONE);
    let (mut low, mut high) = (0_u64, 0_u64);
    let (blocks, tail) = bytes.as_chunks::<16>();
    for block in blocks {
        low = (low ^ first(word(&block[..8])))
            .rotate_left(27)
            .wrapping_add(high);
        low = low.wrapping_mul(5).wrapping_add(0x52dc_e729);
        high = (high ^ second(word(&block[8..])))
            .rotate_left(31)
            .wrapping_add(low);
        high = high.wrapping_mul(5).wrapping_add(0x3849_5ab5);
    }
    high ^= second(word(tail.get(8..).unwrap_or_default()));
    low ^= first(word(&tail[..tail.len().min(8)]));
    let length = bytes.len() as u64;
    (low, high) = (low ^ length, high ^ length);
    low = low.wrapping_add(high);
    high = high.wrapping_add(low);
    let finish = |hash: u64| {
        let hash = (hash ^ hash >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
        let hash = (hash ^ hash >> 33).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
        hash ^ hash >> 33
    };
    (low, high) = (finish(low), finish(high));
    low = low.wrapping_add(high);
    high = high.wrapping_add(low);
    let mut out = [0; 16];
    out[..8].copy_from_slice(&low.to_le_bytes());
    out[8..].copy_from_slice(&high.to_le_bytes());
    out
}
