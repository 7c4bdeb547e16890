//! Source maps: which place in which source file a place in a minified file comes from
//! (<https://tc39.es/ecma426/>).

use serde::Deserialize;
use url::Url;

/// A parsed map.
#[derive(Debug, Default)]
pub(super) struct SourceMap {
    /// Sorted by place in the minified file.
    segments: Vec<Segment>,
    sources: Vec<String>,
    names: Vec<String>,
}

/// The beginning of a piece of the minified file. Lines and columns are counted from 0.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Segment {
    at: (u32, u32),
    /// The source and the place in it, and the name. `None` if the piece was made by the compiler.
    from: Option<From>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct From {
    source: u32,
    line: u32,
    column: u32,
    name: Option<u32>,
}

/// A place in a source file.
#[derive(Debug, PartialEq)]
pub(super) struct SourceLocation<'m> {
    pub(super) file: &'m str,
    /// Counted from 1.
    pub(super) line: u32,
    /// Counted from 0.
    pub(super) column: u32,
    /// The original name of the function or the variable, if it was renamed.
    pub(super) name: Option<&'m str>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct File {
    source_root: Option<String>,
    sources: Vec<Option<String>>,
    names: Vec<String>,
    mappings: String,
    sections: Vec<Section>,
}

/// Some compilers join the maps of several files.
#[derive(Deserialize)]
struct Section {
    offset: Offset,
    map: File,
}

#[derive(Deserialize, Clone, Copy, Default)]
struct Offset {
    line: u32,
    column: u32,
}

impl SourceMap {
    /// Parses a map. The names of source files are relative to the address of the minified file.
    pub(super) fn parse(json: &[u8], address: &str) -> Result<Self, String> {
        // Servers may put this line in front, so that browsers do not run the file.
        let json = match json.strip_prefix(b")]}'") {
            Some(rest) => rest
                .iter()
                .position(|byte| *byte == b'\n')
                .map_or(rest, |end| &rest[end..]),
            None => json,
        };
        let file: File = serde_json::from_slice(json).map_err(|error| error.to_string())?;
        let base = Url::parse(address).ok();
        let mut map = SourceMap::default();
        map.add(&file, Offset::default(), base.as_ref())?;
        for section in &file.sections {
            map.add(&section.map, section.offset, base.as_ref())?;
        }
        map.segments.sort_by_key(|segment| segment.at);
        Ok(map)
    }

    fn add(&mut self, file: &File, offset: Offset, base: Option<&Url>) -> Result<(), String> {
        let (first_source, first_name) = (self.sources.len() as i64, self.names.len() as i64);
        let root = file.source_root.as_deref().unwrap_or_default();
        let sources = file
            .sources
            .iter()
            .map(|source| source.as_deref().unwrap_or_default());
        self.sources
            .extend(sources.map(|source| absolute(root, source, base)));
        self.names.extend_from_slice(&file.names);
        let number =
            |value: i64| u32::try_from(value).map_err(|_| "a number is negative or too large");
        // Source, line, column and name. Each segment has the differences from the last one.
        let mut last = [0, 0, 0, 0];
        for (line, segments) in (i64::from(offset.line)..).zip(file.mappings.split(';')) {
            let mut column = if line == i64::from(offset.line) {
                i64::from(offset.column)
            } else {
                0
            };
            for segment in segments.split(',').filter(|segment| !segment.is_empty()) {
                let (fields, length) =
                    fields(segment).ok_or_else(|| format!("{segment:?} is no segment"))?;
                column += fields[0];
                last.iter_mut()
                    .zip(&fields[1..])
                    .for_each(|(last, more)| *last += more);
                let [source, source_line, source_column, name] = last;
                let from = From {
                    source: number(first_source + source)?,
                    line: number(source_line)?,
                    column: number(source_column)?,
                    name: if length == 5 {
                        Some(number(first_name + name)?)
                    } else {
                        None
                    },
                };
                let at = (number(line)?, number(column)?);
                self.segments.push(Segment {
                    at,
                    from: (length > 1).then_some(from),
                });
            }
        }
        Ok(())
    }

    /// Returns the origin of a place in the minified file: a line counted from 1, and a column as a
    /// browser names it.
    pub(super) fn source_location(&self, line: u32, column: u32) -> Option<SourceLocation<'_>> {
        let at = (line.checked_sub(1)?, column);
        let behind = self.segments.partition_point(|segment| segment.at <= at);
        let segment = self.segments[..behind]
            .last()
            .filter(|segment| segment.at.0 == at.0)?;
        let From {
            source,
            line,
            column,
            name,
        } = segment.from?;
        let name = name.and_then(|name| self.names.get(name as usize));
        Some(SourceLocation {
            file: self.sources.get(source as usize)?,
            line: line + 1,
            column,
            name: name.map(String::as_str),
        })
    }

    /// Returns the number of bytes in memory.
    pub(super) fn bytes(&self) -> usize {
        let texts = self.sources.iter().chain(&self.names);
        self.segments.len() * size_of::<Segment>()
            + texts
                .map(|text| size_of::<String>() + text.len())
                .sum::<usize>()
    }
}

/// Returns the address of a source file, or its path if the address of the minified file is unknown.
fn absolute(root: &str, source: &str, base: Option<&Url>) -> String {
    if source.starts_with('/') || Url::parse(source).is_ok() {
        return source.to_owned();
    }
    let path = match root {
        "" => source.to_owned(),
        root => format!("{}/{source}", root.trim_end_matches('/')),
    };
    // A relative root is the root of the project, not a folder of the server.
    let base = if root.is_empty() { base } else { None };
    base.and_then(|base| base.join(&path).ok())
        .map_or(path, String::from)
}

/// Decodes a segment: up to five numbers in base64, each with the sign in its last bit.
fn fields(segment: &str) -> Option<([i64; 5], usize)> {
    let (mut fields, mut length) = ([0; 5], 0);
    let (mut value, mut shift) = (0_i64, 0);
    for byte in segment.bytes() {
        let digit = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            _ => return None,
        };
        if shift > 30 {
            return None;
        }
        value |= i64::from(digit & 31) << shift;
        shift += 5;
        if digit & 32 == 0 {
            *fields.get_mut(length)? = if value & 1 == 0 {
                value >> 1
            } else {
                -(value >> 1)
            };
            length += 1;
            (value, shift) = (0, 0);
        }
    }
    (shift == 0 && matches!(length, 1 | 4 | 5)).then_some((fields, length))
}
