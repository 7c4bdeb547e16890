//! A plain search to compare with: a regular expression for each name, and a listing for each glob.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::files::PatternError;
use crate::files::paths::{expand, leads_up};

enum Part {
    Literal(String),
    Glob(Regex),
    AnyFolders,
}

pub(super) fn files(pattern: &str, exclude: &str) -> Vec<PathBuf> {
    let mut walk = Walk::default();
    for parts in &alternatives(pattern).unwrap() {
        walk.go(PathBuf::from("/"), parts);
        while let Some((rest, folder)) = walk.links.pop_first() {
            walk.go_below(&folder, &parts[parts.len() - rest..]);
        }
        walk.visited.clear();
    }
    walk.found.sort();
    walk.found.dedup();
    let exclude = alternatives(exclude).unwrap();
    walk.found.retain(|path| {
        let names = Vec::from_iter(path.iter().skip(1).map(|name| name.to_string_lossy()));
        !exclude.iter().any(|parts| matches(parts, &names))
    });
    walk.found
}

fn alternatives(pattern: &str) -> Result<Vec<Vec<Part>>, PatternError> {
    let absolute = |pattern: &str| match std::path::absolute(pattern) {
        Ok(path) => path.to_string_lossy().into_owned(),
        Err(_) => pattern.to_owned(),
    };
    expand(pattern)?
        .iter()
        .map(|alternative| parts(&absolute(alternative)))
        .collect()
}

fn parts(pattern: &str) -> Result<Vec<Part>, PatternError> {
    let mut parts: Vec<Part> = Vec::new();
    for part in pattern.split('/').filter(|part| !part.is_empty()) {
        let is_repeated = part == "**" && matches!(parts.last(), Some(Part::AnyFolders));
        match part {
            _ if is_repeated => {}
            "**" => parts.push(Part::AnyFolders),
            _ if part.contains(['*', '?', '[', '\\']) => parts.push(Part::Glob(compile(part)?)),
            _ => parts.push(Part::Literal(part.to_owned())),
        }
    }
    // A `**` at the end stands for all files below.
    if matches!(parts.last(), Some(Part::AnyFolders)) {
        parts.push(Part::Glob(compile("*")?));
    }
    Ok(parts)
}

/// True if a path with these names matches.
fn matches(parts: &[Part], names: &[impl AsRef<str>]) -> bool {
    match (parts.split_first(), names.split_first()) {
        (None, None) => true,
        (Some((Part::AnyFolders, rest)), _) => {
            (0..=names.len()).any(|folders| matches(rest, &names[folders..]))
        }
        (Some((Part::Literal(literal), rest)), Some((name, names))) => {
            literal == name.as_ref() && matches(rest, names)
        }
        (Some((Part::Glob(glob), rest)), Some((name, names))) => {
            glob.is_match(name.as_ref()) && matches(rest, names)
        }
        _ => false,
    }
}

/// One search for files.
#[derive(Default)]
struct Walk {
    found: Vec<PathBuf>,
    /// Visited folders below a `**` (device, inode), with the number of parts that were left there.
    /// None is entered twice, so that links cannot form a loop.
    visited: HashSet<(u64, u64, usize)>,
    /// Links to folders below a `**` that are not followed yet, with the number of parts that are
    /// left there.
    links: BTreeSet<(usize, PathBuf)>,
}

impl Walk {
    /// Adds the files below `folder` that match the parts.
    fn go(&mut self, mut folder: PathBuf, parts: &[Part]) {
        let literals = parts
            .iter()
            .take_while(|part| matches!(part, Part::Literal(_)))
            .count();
        for part in &parts[..literals] {
            if let Part::Literal(name) = part {
                folder.push(name);
            }
        }
        match parts[literals..].split_first() {
            None if !folder.is_dir() && folder.symlink_metadata().is_ok() => {
                self.found.push(folder);
            }
            Some((Part::AnyFolders, _)) => self.go_below(&folder, &parts[literals..]),
            Some((Part::Glob(glob), rest)) => {
                for (path, kind) in entries(&folder) {
                    let is_match = path
                        .file_name()
                        .is_some_and(|name| glob.is_match(&name.to_string_lossy()));
                    if !is_match {
                        continue;
                    }
                    if !rest.is_empty() {
                        self.go(path, rest);
                    } else if kind.is_file() || (kind.is_symlink() && !path.is_dir()) {
                        self.found.push(path);
                    }
                }
            }
            _ => {}
        }
    }

    /// Does the same as [`Walk::go`] for parts that begin with `**`.
    fn go_below(&mut self, folder: &Path, parts: &[Part]) {
        let Ok(metadata) = fs::metadata(folder) else {
            return;
        };
        if !self
            .visited
            .insert((metadata.dev(), metadata.ino(), parts.len()))
        {
            return;
        }
        self.go(folder.to_owned(), &parts[1..]);
        for (path, kind) in entries(folder) {
            if kind.is_dir() {
                self.go_below(&path, parts);
            } else if kind.is_symlink() && path.is_dir() && !leads_up(&path) {
                self.links.insert((parts.len(), path));
            }
        }
    }
}

fn entries(folder: &Path) -> Vec<(PathBuf, fs::FileType)> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let with_type = |entry: fs::DirEntry| (entry.path(), entry.file_type().unwrap());
    entries.map(with_type).collect()
}

/// Compiles the glob to a regular expression that matches whole names.
pub(super) fn compile(glob: &str) -> Result<Regex, PatternError> {
    let error = |reason: &'static str| PatternError::Syntax(glob.to_owned(), reason);
    let mut expression = String::from("(?s)^");
    let mut characters = glob.chars();
    while let Some(character) = characters.next() {
        match character {
            '*' => expression.push_str(".*"),
            '?' => expression.push('.'),
            '[' => set(&mut characters, &mut expression).ok_or_else(|| error("a [ has no ]"))?,
            '\\' => literal(
                characters
                    .next()
                    .ok_or_else(|| error("nothing follows the last \\"))?,
                &mut expression,
            ),
            other => literal(other, &mut expression),
        }
    }
    expression.push('$');
    Regex::new(&expression).map_err(|_| error("a range in [ ] ends before it begins"))
}

/// Translates the set that follows a `[`.
fn set(characters: &mut std::str::Chars<'_>, expression: &mut String) -> Option<()> {
    expression.push('[');
    let mut is_first = true;
    let mut next = characters.next()?;
    if next == '^' || next == '!' {
        expression.push('^');
        next = characters.next()?;
    }
    while next != ']' || is_first {
        match next {
            '-' if !is_first && !characters.as_str().starts_with(']') => expression.push('-'),
            '\\' => literal(characters.next()?, expression),
            other => literal(other, expression),
        }
        is_first = false;
        next = characters.next()?;
    }
    expression.push(']');
    Some(())
}

fn literal(character: char, expression: &mut String) {
    expression.push_str(&regex::escape(character.encode_utf8(&mut [0; 4])));
}
