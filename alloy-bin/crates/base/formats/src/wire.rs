//! Functions that read protobuf: they return the fields of a message without copying them.
//!
//! Wire format: <https://protobuf.dev/programming-guides/encoding/>.

use crate::proto::map_entry;
use crate::protobuf::tag::{I32, I64, LEN, VARINT, delimited};
use crate::utf8;

/// An error: the bytes at which it was found, and a description of the value that was expected.
pub type Fault<'b> = (&'b [u8], &'static str);

/// An iterator over the fields of a message, in the order in which they are encoded.
#[derive(Debug, Clone)]
pub struct Fields<'b> {
    rest: &'b [u8],
}

/// The value of a field as it is encoded.
#[derive(Debug, Clone, Copy)]
pub enum Field<'b> {
    /// A varint: integers, booleans and enums.
    Varint(u64),
    /// Eight bytes: fixed-length integers and doubles.
    Fixed64(u64),
    /// A string, bytes, a message, or a packed list of numbers.
    Bytes(&'b [u8]),
    /// Four bytes.
    Fixed32(u32),
}

/// A field together with its encoded bytes.
#[derive(Debug, Clone, Copy)]
pub struct WholeField<'b> {
    /// The number of the field.
    pub number: u64,
    /// The bytes of the field, including its tag.
    pub whole: &'b [u8],
    /// The value of the field.
    pub value: Field<'b>,
}

impl<'b> WholeField<'b> {
    /// Returns the content of a string, bytes or message field, without its length.
    pub fn content(&self) -> Option<&'b [u8]> {
        self.value.bytes().ok()
    }
}

impl<'b> Fields<'b> {
    /// Returns an iterator over the fields of a message.
    pub fn of(message: &'b [u8]) -> Self {
        Fields { rest: message }
    }

    /// Returns the fields together with their encoded bytes, for code that copies them. If the
    /// message is damaged, the last item is `None`.
    pub fn whole(message: &'b [u8]) -> impl Iterator<Item = Option<WholeField<'b>>> {
        let mut fields = Fields::of(message);
        std::iter::from_fn(move || {
            let start = fields.rest;
            let field = fields.next()?.ok();
            let whole = &start[..start.len() - fields.rest.len()];
            Some(field.map(|(number, value)| WholeField {
                number,
                whole,
                value,
            }))
        })
    }

    /// This and `next` are always inlined: the result has six words, which would go through memory for each field.
    #[inline(always)]
    fn field(&mut self) -> Result<(u64, Field<'b>), Fault<'b>> {
        let start = self.rest;
        let tag = varint(&mut self.rest)?;
        let field = match (tag & 7) as u8 {
            VARINT => Field::Varint(varint(&mut self.rest)?),
            I64 => Field::Fixed64(u64::from_le_bytes(fixed(&mut self.rest)?)),
            LEN => Field::Bytes(delimited_message(&mut self.rest)?),
            I32 => Field::Fixed32(u32::from_le_bytes(fixed(&mut self.rest)?)),
            _ => return Err((start, "a field's tag")),
        };
        if tag >> 3 == 0 {
            Err((start, "a field's number"))
        } else {
            Ok((tag >> 3, field))
        }
    }
}

impl<'b> Iterator for Fields<'b> {
    type Item = Result<(u64, Field<'b>), Fault<'b>>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_err() {
            self.rest = &[];
        }
        Some(field)
    }
}

impl<'b> Field<'b> {
    /// Returns the value of a varint field.
    pub fn integer(self) -> Result<u64, Fault<'b>> {
        if let Field::Varint(value) = self {
            Ok(value)
        } else {
            Err((&[], "a whole number"))
        }
    }

    /// Returns the value of a double field.
    pub(crate) fn double(self) -> Result<f64, Fault<'b>> {
        if let Field::Fixed64(bits) = self {
            Ok(f64::from_bits(bits))
        } else {
            Err((&[], "a double"))
        }
    }

    /// Returns the content of a length-delimited field.
    pub fn bytes(self) -> Result<&'b [u8], Fault<'b>> {
        if let Field::Bytes(bytes) = self {
            Ok(bytes)
        } else {
            Err((&[], "bytes behind their length"))
        }
    }

    /// Returns the value of a string field.
    pub fn text(self) -> Result<&'b str, Fault<'b>> {
        let bytes = self.bytes()?;
        utf8::checked(bytes).ok_or((bytes, "valid UTF-8"))
    }

    /// Appends the values of a repeated field of signed varints. The field is packed, or contains
    /// one value.
    pub(crate) fn signed_integers(self, all: &mut Vec<i64>) -> Result<(), Fault<'b>> {
        let mut packed = match self {
            Field::Bytes(packed) => packed,
            field => {
                all.push(unzigzag(field.integer()?));
                return Ok(());
            }
        };
        while !packed.is_empty() {
            all.push(unzigzag(varint(&mut packed)?));
        }
        Ok(())
    }

    /// Appends the values of a repeated field of doubles. The field is packed, or contains one
    /// value.
    pub(crate) fn doubles(self, all: &mut Vec<f64>) -> Result<(), Fault<'b>> {
        let mut packed = match self {
            Field::Bytes(packed) => packed,
            field => {
                all.push(field.double()?);
                return Ok(());
            }
        };
        while !packed.is_empty() {
            all.push(f64::from_le_bytes(fixed(&mut packed)?));
        }
        Ok(())
    }
}

/// Returns the content of the fields 1 and 2 of a message in which both are strings, bytes or messages. Such are
/// the name and the value of an attribute. In protobuf the last one of several fields is the valid one.
#[inline]
pub fn pair(message: &[u8]) -> (&[u8], &[u8]) {
    if let Some((first, rest)) = short_field(message, delimited(map_entry::KEY))
        && let Some((second, [])) = short_field(rest, delimited(map_entry::VALUE))
    {
        return (first, second);
    }
    long_pair(message)
}

fn long_pair(message: &[u8]) -> (&[u8], &[u8]) {
    let mut pair = (&[][..], &[][..]);
    for field in Fields::of(message).flatten() {
        match field {
            (map_entry::KEY, Field::Bytes(bytes)) => pair.0 = bytes,
            (map_entry::VALUE, Field::Bytes(bytes)) => pair.1 = bytes,
            _ => {}
        }
    }
    pair
}

/// Returns the content of the first field and the bytes after it, if the field has this tag and a length below
/// 128.
#[inline]
pub fn short_field(message: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    match message {
        [first, length @ 0..0x80, behind @ ..] if *first == tag => {
            behind.split_at_checked((*length).into())
        }
        _ => None,
    }
}

/// Decodes signed numbers that were encoded so that those close to zero need few bytes: 0, 1, 2, 3
/// become 0, -1, 1, -2.
pub fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

/// Returns the numbers of a packed field.
pub fn packed_varints(mut packed: &[u8]) -> impl Iterator<Item = Result<u64, Fault<'_>>> {
    std::iter::from_fn(move || {
        let next = (!packed.is_empty()).then(|| varint(&mut packed));
        if matches!(next, Some(Err(_))) {
            packed = &[];
        }
        next
    })
}

/// Removes a length and the bytes after it from `rest`, and returns these bytes.
#[inline(always)]
pub(crate) fn delimited_message<'b>(rest: &mut &'b [u8]) -> Result<&'b [u8], Fault<'b>> {
    let start = *rest;
    let length = varint(rest)?;
    let length = usize::try_from(length)
        .ok()
        .filter(|length| *length <= rest.len());
    let (message, behind) =
        rest.split_at(length.ok_or((start, "as many bytes as the length says"))?);
    *rest = behind;
    Ok(message)
}

/// Removes a base-128 varint from `rest`, and returns it.
#[inline(always)]
pub fn varint<'b>(rest: &mut &'b [u8]) -> Result<u64, Fault<'b>> {
    // Tags and the lengths of names and of most values are below 128.
    if let [byte @ 0..0x80, behind @ ..] = *rest {
        *rest = behind;
        return Ok(u64::from(*byte));
    }
    long_varint(rest)
}

#[cold]
fn long_varint<'b>(rest: &mut &'b [u8]) -> Result<u64, Fault<'b>> {
    let start = *rest;
    let mut value = 0;
    for (index, byte) in start.iter().take(10).enumerate() {
        // The tenth byte can contain only one more bit.
        if index == 9 && *byte > 1 {
            break;
        }
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            *rest = &start[index + 1..];
            return Ok(value);
        }
    }
    Err((start, "a number of at most 64 bits"))
}

#[inline]
fn fixed<'b, const LENGTH: usize>(rest: &mut &'b [u8]) -> Result<[u8; LENGTH], Fault<'b>> {
    let (bytes, behind) = rest
        .split_first_chunk()
        .ok_or((*rest, "a number of fixed length"))?;
    *rest = behind;
    Ok(*bytes)
}

#[cfg(test)]
mod tests {
    use super::{Fields, pair};
    use crate::protobuf::{delimited, fixed64, put_bytes, put_double, put_integer, varint};

    #[test]
    fn fields_come_back_as_they_were_written_and_damage_is_the_end() {
        let mut message = Vec::new();
        put_integer(&mut message, varint(1), 300);
        put_double(&mut message, fixed64(2), 1.5);
        put_bytes(&mut message, delimited(3), b"text");
        let fields: Vec<_> = Fields::whole(&message)
            .map(|field| field.expect("it is sound"))
            .collect();
        let seen: Vec<_> = fields
            .iter()
            .map(|field| (field.number, field.whole.len()))
            .collect();
        assert_eq!(seen, [(1, 3), (2, 9), (3, 6)]);
        assert_eq!(
            (fields[0].content(), fields[2].content()),
            (None, Some(b"text".as_slice()))
        );
        assert_eq!(
            fields
                .iter()
                .map(|field| field.whole)
                .collect::<Vec<_>>()
                .concat(),
            message
        );
        for cut in 1..message.len() {
            let sound = Fields::whole(&message[..cut])
                .take_while(Option::is_some)
                .count();
            let whole = [3, 12, 18].iter().filter(|end| **end <= cut).count();
            assert_eq!(sound, whole, "cut at {cut}");
            assert_eq!(
                Fields::whole(&message[..cut]).any(|field| field.is_none()),
                ![3, 12].contains(&cut)
            );
        }
        assert!(
            Fields::whole(&[0xff; 12])
                .next()
                .expect("something")
                .is_none()
        );
    }

    #[test]
    fn a_pair_is_read_whatever_its_lengths_and_its_order_are() {
        let check = |fields: &[(u8, &[u8])], expected: (&[u8], &[u8])| {
            let mut message = Vec::new();
            fields
                .iter()
                .for_each(|(number, bytes)| put_bytes(&mut message, delimited(*number), bytes));
            assert!(pair(&message) == expected, "{fields:?}");
        };
        let long = [b'x'; 300];
        check(&[(1, b"name"), (2, b"value")], (b"name", b"value"));
        check(&[(1, b"name"), (2, &long)], (b"name", &long));
        check(&[(1, &long), (2, b"")], (&long, b""));
        check(&[(2, b"value"), (1, b"name")], (b"name", b"value"));
        check(
            &[(1, b"old"), (2, b"value"), (1, b"new")],
            (b"new", b"value"),
        );
        check(
            &[(1, b"name"), (2, b"value"), (3, b"unknown")],
            (b"name", b"value"),
        );
        check(&[(2, b"value")], (b"", b"value"));
        check(&[(1, b"name")], (b"name", b""));
        check(&[], (b"", b""));
    }
}
