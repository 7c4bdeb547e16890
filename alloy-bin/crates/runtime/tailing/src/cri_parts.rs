//! Characters that a container runtime has split. containerd and CRI-O cut a long line after a number of bytes, and write
//! each part as a line of its own: `TIME stdout P text`. Decoding each part alone would destroy such a character.

use bytes::Bytes;

/// Returns true if the line is a part that the next line of its stream continues.
pub fn is_cri_part(line: &[u8]) -> bool {
    head(line).is_some_and(|head| head.is_partial)
}

/// Moves the last bytes of each split character to the part in which it begins.
pub(super) fn join_characters(lines: &mut [Bytes]) {
    // For stdout and stderr: the part that ends inside a character.
    let mut open: [Option<usize>; 2] = [None, None];
    for index in 0..lines.len() {
        let Some(Head {
            stream,
            is_partial,
            bytes,
        }) = head(&lines[index])
        else {
            continue;
        };
        if let Some(earlier) = open[stream].take() {
            let line = lines[index].clone();
            let count = line[bytes..]
                .iter()
                .take(3)
                .take_while(|byte| **byte & 0xc0 == 0x80)
                .count();
            lines[earlier] = [&lines[earlier], &line[bytes..bytes + count]]
                .concat()
                .into();
            lines[index] = [&line[..bytes], &line[bytes + count..]].concat().into();
        }
        if is_partial && lines[index].last().is_some_and(|last| !last.is_ascii()) {
            open[stream] = Some(index);
        }
    }
}

/// The fields before the text.
struct Head {
    stream: usize,
    is_partial: bool,
    bytes: usize,
}

fn head(line: &[u8]) -> Option<Head> {
    let mut fields = line.splitn(4, |byte| *byte == b' ');
    let (_time, stream, tags, text) = (
        fields.next()?,
        fields.next()?,
        fields.next()?,
        fields.next()?,
    );
    let stream = [b"stdout", b"stderr"]
        .iter()
        .position(|name| *name == stream)?;
    let is_tagged = matches!(tags, [b'P' | b'F'] | [b'P' | b'F', b':', ..]);
    is_tagged.then(|| Head {
        stream,
        is_partial: tags[0] == b'P',
        bytes: line.len() - text.len(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_is_joined_in_its_own_stream() {
        let lines: [&[u8]; 5] = [
            b"t stdout P a\xe2",
            b"t stderr F \x82",
            b"t stdout P \x82\xacb\xc3",
            b"t stdout F \xa9",
            b"\xa9",
        ];
        let mut lines = lines.map(Bytes::from_static);
        join_characters(&mut lines);
        let expected = [
            "t stdout P a€",
            "t stderr F \u{fffd}",
            "t stdout P bé",
            "t stdout F ",
            "\u{fffd}",
        ];
        assert_eq!(
            lines.map(|line| String::from_utf8_lossy(&line).into_owned()),
            expected
        );
    }
}
