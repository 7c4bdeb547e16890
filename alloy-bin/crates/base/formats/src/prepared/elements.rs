//! Writes and reads the elements of a snappy block.

/// The farthest distance of a copy that takes three bytes. Others take five. Most encoders have none of these, because
/// they compress 64 KiB at a time, but all decoders know them.
pub(super) const DISTANCE_MAX: usize = u16::MAX as usize;
/// The farthest distance and the greatest length of a copy that takes two bytes; longer ones take three.
pub(super) const NEAR_MAX: usize = 2047;
pub(super) const NEAR_LENGTH_MAX: usize = 11;
/// The longest copy and the longest literal with one byte for their length.
pub(super) const COPY_MAX: usize = 64;
pub(super) const LITERAL_MAX: usize = 60;

pub(super) fn literal_tag(length: usize) -> u8 {
    ((length - 1) << 2) as u8
}

pub(super) fn put_literal(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes.len() {
        0 => return,
        length @ 1..=LITERAL_MAX => out.push(literal_tag(length)),
        length @ ..=0x100 => out.extend_from_slice(&[60 << 2, (length - 1) as u8]),
        length @ ..=0x1_0000 => {
            let [a, b] = ((length - 1) as u16).to_le_bytes();
            out.extend_from_slice(&[61 << 2, a, b]);
        }
        length => {
            let [a, b, c, d] = ((length - 1) as u32).to_le_bytes();
            out.extend_from_slice(&[63 << 2, a, b, c, d]);
        }
    }
    out.extend_from_slice(bytes);
}

/// Returns the number of bytes that a copy of at most [`COPY_MAX`] bytes takes.
pub(super) fn copy_bytes(distance: usize, length: usize) -> usize {
    match distance {
        ..=NEAR_MAX if (4..=NEAR_LENGTH_MAX).contains(&length) => 2,
        ..=DISTANCE_MAX => 3,
        _ => 5,
    }
}

/// Returns the length of a copy that begins with this tag.
pub(super) fn copy_length(tag: u8) -> usize {
    usize::from(if tag & 3 == 1 { (tag >> 2 & 7) + 4 } else { (tag >> 2) + 1 })
}

/// Returns the distance and the length of a copy that takes two or three bytes.
pub(super) fn read_copy(element: &[u8]) -> (usize, usize) {
    let distance = match *element {
        [tag, low] => [low, tag >> 5],
        [_, low, high] => [low, high],
        _ => unreachable!("other copies are not read"),
    };
    (u16::from_le_bytes(distance).into(), copy_length(element[0]))
}

/// Writes a copy of `length` bytes from `distance` bytes before. A long one has several parts of similar lengths, so that
/// each can become longer.
pub(super) fn put_copy(out: &mut Vec<u8>, distance: usize, length: usize) {
    let parts = length.div_ceil(COPY_MAX);
    for part in 0..parts {
        let length = length * (part + 1) / parts - length * part / parts;
        let [a, b, c, d] = (distance as u32).to_le_bytes();
        match copy_bytes(distance, length) {
            2 => out.extend_from_slice(&[b << 5 | ((length - 4) << 2) as u8 | 1, a]),
            3 => out.extend_from_slice(&[((length - 1) << 2) as u8 | 2, a, b]),
            _ => out.extend_from_slice(&[((length - 1) << 2) as u8 | 3, a, b, c, d]),
        }
    }
}

/// An element of a snappy block.
pub(super) enum Element {
    Literal { length: usize },
    Copy { distance: usize, length: usize },
}

/// Reads the first element, and the number of bytes that it takes without those of a literal. `None`: it is cut off.
pub(super) fn read_element(elements: &[u8]) -> Option<(Element, usize)> {
    let (tag, rest) = elements.split_first()?;
    let number = |bytes: usize| {
        let mut number = [0; 4];
        number[..bytes].copy_from_slice(rest.get(..bytes)?);
        Some(u32::from_le_bytes(number) as usize)
    };
    let code = usize::from(tag >> 2);
    Some(match tag & 3 {
        0 if code < LITERAL_MAX => (Element::Literal { length: code + 1 }, 1),
        0 => {
            let bytes = code - LITERAL_MAX + 1;
            (Element::Literal { length: number(bytes)? + 1 }, 1 + bytes)
        }
        kind => {
            let bytes = [1, 2, 4][usize::from(kind) - 1];
            let high = if kind == 1 { usize::from(tag >> 5) << 8 } else { 0 };
            (Element::Copy { distance: number(bytes)? + high, length: copy_length(*tag) }, 1 + bytes)
        }
    })
}
