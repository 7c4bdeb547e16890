//! Source maps: which place in which source file a place in a minified file comes from
//! (<https://tc39.es/ecma426/>).

use sourcemap::{DecodedMap, RawToken};
use url::Url;

/// A parsed map, without the text of its sources.
#[derive(Debug)]
pub(super) struct SourceMap(sourcemap::SourceMap);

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

impl SourceMap {
    /// Parses a map. The names of source files are relative to the address of the minified file.
    pub(super) fn parse(json: &[u8], address: &str) -> Result<Self, String> {
        let text = alloy_config::decode_text_lossy(json);
        let decoded = sourcemap::decode_slice(text.as_bytes()).and_then(|decoded| match decoded {
            DecodedMap::Regular(map) => Ok(map),
            // Some compilers join the maps of several files.
            DecodedMap::Index(sections) => sections.flatten(),
            DecodedMap::Hermes(map) => Ok((*map).clone()),
        });
        let mut map = decoded.map_err(|error| error.to_string())?;
        let root = map.get_source_root().unwrap_or_default().to_owned();
        map.set_source_root(None::<&str>);
        let base = Url::parse(address).ok();
        for index in 0..map.get_source_count() {
            let source = map.get_source(index).unwrap_or_default();
            map.set_source(index, &absolute(&root, source, base.as_ref()));
            // These texts are most of the file, and would fill the cache.
            map.set_source_contents(index, None);
        }
        Ok(SourceMap(map))
    }

    /// Returns the origin of a place in the minified file: a line counted from 1, and a column as a
    /// browser names it.
    pub(super) fn source_location(&self, line: u32, column: u32) -> Option<SourceLocation<'_>> {
        let line = line.checked_sub(1)?;
        // The crate would go back to an earlier line, which says nothing about this one.
        let token = self
            .0
            .lookup_token(line, column)
            .filter(|token| token.get_dst_line() == line)?;
        Some(SourceLocation {
            file: token.get_source()?,
            line: token.get_src_line().checked_add(1)?,
            column: token.get_src_col(),
            name: token.get_name(),
        })
    }

    /// Returns the number of bytes in memory.
    pub(super) fn bytes(&self) -> usize {
        let texts = self.0.sources().chain(self.0.names());
        self.0.get_token_count() as usize * size_of::<RawToken>()
            + texts
                .map(|text| 2 * size_of::<Box<str>>() + text.len())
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the origin of a place, as `FILE:LINE:COLUMN`.
    #[track_caller]
    fn check(json: &str, (line, column): (u32, u32), expected: Option<&str>) {
        let map = SourceMap::parse(json.as_bytes(), "http://a/js/b.js").unwrap();
        let found = map.source_location(line, column);
        let found = found.map(|at| format!("{}:{}:{}", at.file, at.line, at.column));
        assert_eq!(found.as_deref(), expected);
    }

    #[test]
    fn a_place_has_the_origin_of_the_last_segment_in_its_line() {
        let map = r#"{"sources": ["../c.ts"], "mappings": "EACE,E;;EAAA"}"#;
        check(map, (1, 3), Some("http://a/c.ts:2:2"));
        for unmapped in [(0, 0), (1, 1), (1, 4), (2, 9), (3, 1)] {
            check(map, unmapped, None);
        }
        check(&format!(")]}}'\n{map}"), (1, 2), Some("http://a/c.ts:2:2"));
        check(&format!("\u{feff}{map}"), (1, 2), Some("http://a/c.ts:2:2"));
        let sections =
            format!(r#"{{"sections": [{{"offset": {{"line": 4, "column": 10}}, "map": {map}}}]}}"#);
        check(&sections, (5, 12), Some("http://a/c.ts:2:2"));
        check(&sections, (7, 2), Some("http://a/c.ts:2:2"));
    }

    #[test]
    fn a_root_applies_to_relative_sources() {
        let map = r#"{"sourceRoot": "src/", "sources": ["c.ts", "webpack://d.ts"], "mappings": "AAAA,CCAA"}"#;
        check(map, (1, 0), Some("src/c.ts:1:0"));
        check(map, (1, 1), Some("webpack://d.ts:1:0"));
    }

    #[test]
    fn the_text_of_sources_is_not_kept() {
        let json = br#"{"sources": ["c.ts"], "sourcesContent": ["text"], "mappings": "AAAA"}"#;
        let map = SourceMap::parse(json, "").unwrap();
        assert_eq!(map.0.get_source_contents(0), None);
    }
}
