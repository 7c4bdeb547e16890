//! Globs for paths: `*`, `?`, `[a-z]`, `{a,b}` and `**`. The search enters only folders that can
//! hold a match.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use super::listing::{Listing, Listings, is_trouble};
use super::name_glob::NameGlob;
use alloy_system::{Fault, set_fault};

/// The most alternatives of one pattern. Braces multiply, and more than this are a mistake.
const ALTERNATIVES_MAX: usize = 1024;

const UNREADABLE: Fault = Fault::error(
    "Folder unreadable",
    "cannot search a folder, so its files are not read",
    "Let the agent's user read the folder, or leave it out of the glob.",
);
const NO_MATCH: Fault = Fault::notice(
    "No files",
    "a glob matches no file",
    "Check the path and the mounts, unless the files come later.",
);

/// A compiled glob, together with the glob of paths to leave out.
#[derive(Debug, Clone)]
pub struct Pattern {
    text: Box<str>,
    alternatives: Box<[Box<[Part]>]>,
    exclude: Box<[Vec<Part>]>,
}

/// The result of the search for one pattern.
pub(super) struct Found {
    pub(super) files: Vec<PathBuf>,
    /// The paths that cannot be read, each with its error.
    pub(super) unreadable: Vec<String>,
}

/// The problems of a component's patterns: the first of each kind, and their number.
#[derive(Default)]
pub(super) struct Troubles {
    unreadable: Option<(String, usize)>,
    unmatched: Option<(String, usize)>,
}

/// The reason why a pattern is invalid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PatternError {
    /// The syntax is wrong.
    #[error("the glob {0:?} is wrong: {1}")]
    Syntax(String, &'static str),
    /// The braces have too many combinations.
    #[error("the braces of {0:?} stand for more than {ALTERNATIVES_MAX} patterns")]
    TooMany(String),
}

/// One part of a pattern, between two `/`.
#[derive(Debug, Clone)]
enum Part {
    /// Exactly this name; may also be `..`. In a pattern that is searched, it has all such names that follow each other.
    Literal(Box<str>),
    /// A name that matches this glob.
    Glob(NameGlob),
    /// Any number of folders, including none.
    AnyFolders,
}

impl Pattern {
    /// Compiles a pattern. `exclude` is another pattern for paths to leave out; empty means none.
    ///
    /// # Errors
    /// See [`PatternError`].
    pub fn new(pattern: &str, exclude: &str) -> Result<Self, PatternError> {
        let exclude = if exclude.is_empty() {
            Vec::new()
        } else {
            alternatives(exclude)?
        };
        Ok(Pattern {
            text: pattern.into(),
            alternatives: alternatives(pattern)?
                .into_iter()
                .map(join_literals)
                .collect(),
            exclude: exclude.into(),
        })
    }

    /// Returns the files that match now, sorted and without duplicates. Folders that cannot be read
    /// are treated as empty. Blocks.
    pub fn files(&self) -> Vec<PathBuf> {
        self.walk(&mut Listings::default()).files
    }

    /// Returns the [files](Pattern::files) of each of a component's patterns. Folders that cannot be read and patterns
    /// without a file are problems of the component until its next search. Blocks.
    pub fn search<'a>(patterns: impl IntoIterator<Item = &'a Pattern>) -> Vec<Vec<PathBuf>> {
        let (mut listings, mut troubles) = (Listings::default(), Troubles::default());
        let mut files = Vec::new();
        for pattern in patterns {
            let found = pattern.walk(&mut listings);
            troubles.add(pattern, !found.files.is_empty(), &found.unreadable);
            files.push(found.files);
        }
        troubles.report();
        files
    }

    pub(super) fn walk(&self, listings: &mut Listings<'_>) -> Found {
        let mut walk = Walk {
            listings,
            found: Vec::new(),
            unreadable: BTreeMap::new(),
            visited: HashSet::new(),
            links: BTreeSet::new(),
        };
        for parts in &self.alternatives {
            walk.go(PathBuf::from("/"), parts);
            // Linked folders come last, so that a file that is also reachable without links keeps that path.
            while let Some((rest, folder)) = walk.links.pop_first() {
                walk.go_below(&folder, &parts[parts.len() - rest..]);
            }
            walk.visited.clear();
        }
        walk.found.sort();
        walk.found.dedup();
        walk.found.retain(|path| !self.excludes(path));
        let mut unreadable = Vec::new();
        for (path, error) in walk.unreadable {
            if !self.excludes(&path) && !self.excludes(&path.join("*")) {
                unreadable.push(format!("{}: {error}", path.display()));
            }
        }
        Found {
            files: walk.found,
            unreadable,
        }
    }

    fn excludes(&self, path: &Path) -> bool {
        if self.exclude.is_empty() {
            return false;
        }
        let names: Vec<_> = path
            .iter()
            .skip(1)
            .map(|name| name.to_string_lossy())
            .collect();
        self.exclude.iter().any(|parts| matches(parts, &names))
    }
}

impl Troubles {
    /// Adds the result of a pattern.
    pub(super) fn add(&mut self, pattern: &Pattern, has_match: bool, unreadable: &[String]) {
        let count = |kind: &mut Option<(String, usize)>, text: &str| {
            kind.get_or_insert_with(|| (text.to_owned(), 0)).1 += 1;
        };
        if !has_match && unreadable.is_empty() {
            let text = match &*pattern.text {
                "" => "a target has no label __path__",
                text => text,
            };
            count(&mut self.unmatched, text);
        }
        for text in unreadable {
            count(&mut self.unreadable, text);
        }
    }

    /// Lists the problems of the component until its next search.
    pub(super) fn report(self) {
        let summary = |(first, count): (String, usize)| match count {
            1 => first,
            _ => format!("{first}; and {} more", count - 1),
        };
        set_fault(&UNREADABLE, self.unreadable.map(summary));
        set_fault(&NO_MATCH, self.unmatched.map(summary));
    }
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
            _ if part.contains(['*', '?', '[', '\\']) => {
                parts.push(Part::Glob(NameGlob::new(part)?))
            }
            _ => parts.push(Part::Literal(part.into())),
        }
    }
    // A `**` at the end stands for all files below.
    if matches!(parts.last(), Some(Part::AnyFolders)) {
        parts.push(Part::Glob(NameGlob::new("*")?));
    }
    Ok(parts)
}

/// Joins the names that follow each other, because there may be thousands of patterns with a long common path.
fn join_literals(parts: Vec<Part>) -> Box<[Part]> {
    let mut joined = Vec::new();
    for part in parts {
        match (joined.last_mut(), part) {
            (Some(Part::Literal(names)), Part::Literal(name)) => {
                *names = [&**names, &*name].join("/").into();
            }
            (_, part) => joined.push(part),
        }
    }
    joined.into()
}

/// True if a path with these names matches.
fn matches(parts: &[Part], names: &[impl AsRef<str>]) -> bool {
    match (parts.split_first(), names.split_first()) {
        (None, None) => true,
        (Some((Part::AnyFolders, rest)), _) => {
            (0..=names.len()).any(|folders| matches(rest, &names[folders..]))
        }
        (Some((Part::Literal(literal), rest)), Some((name, names))) => {
            **literal == *name.as_ref() && matches(rest, names)
        }
        (Some((Part::Glob(glob), rest)), Some((name, names))) => {
            glob.is_match(name.as_ref()) && matches(rest, names)
        }
        _ => false,
    }
}

/// The search for one pattern.
struct Walk<'a, 'w> {
    listings: &'a mut Listings<'w>,
    found: Vec<PathBuf>,
    unreadable: BTreeMap<PathBuf, String>,
    /// Visited folders below a `**` (device, inode), with the number of parts that were left there.
    /// None is entered twice, so that links cannot form a loop.
    visited: HashSet<(u64, u64, usize)>,
    /// Links to folders below a `**` that are not followed yet, with the number of parts that are
    /// left there.
    links: BTreeSet<(usize, PathBuf)>,
}

impl Walk<'_, '_> {
    /// Adds the files below `folder` that match the parts.
    fn go(&mut self, mut folder: PathBuf, mut parts: &[Part]) {
        if let [Part::Literal(names), rest @ ..] = parts {
            folder.push(&**names);
            parts = rest;
        }
        if let ([], Some(parent)) = (parts, folder.parent()) {
            self.listings.watch(parent);
        }
        match parts.split_first() {
            None if !folder.is_dir()
                && self
                    .checked(&folder, fs::symlink_metadata(&folder))
                    .is_some() =>
            {
                self.found.push(folder);
            }
            Some((Part::AnyFolders, _)) => self.go_below(&folder, parts),
            Some((Part::Glob(glob), rest)) => {
                for entry in self.list(&folder).matching(glob) {
                    let (path, kind) = (folder.join(&entry.name), entry.kind);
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
        self.listings.watch(folder);
        let Some(metadata) = self.checked(folder, fs::metadata(folder)) else {
            return;
        };
        if !self
            .visited
            .insert((metadata.dev(), metadata.ino(), parts.len()))
        {
            return;
        }
        self.go(folder.to_owned(), &parts[1..]);
        for entry in &self.list(folder).entries {
            let (path, kind) = (folder.join(&entry.name), entry.kind);
            if kind.is_dir() {
                self.go_below(&path, parts);
            } else if kind.is_symlink() && path.is_dir() && !leads_up(&path) {
                self.links.insert((parts.len(), path));
            }
        }
    }

    fn list(&mut self, folder: &Path) -> Rc<Listing> {
        let listing = self.listings.of(folder);
        if let Some(error) = &listing.error {
            self.unreadable.insert(folder.to_owned(), error.to_string());
        }
        listing
    }

    /// Keeps the error of an operation on a path, unless it only means that nothing is there.
    fn checked<T>(&mut self, path: &Path, result: io::Result<T>) -> Option<T> {
        let keep = |error: io::Error| {
            if is_trouble(&error) {
                self.unreadable.insert(path.to_owned(), error.to_string());
            }
        };
        result.map_err(keep).ok()
    }
}

/// True if a link leads to a folder that contains the link. Everything below would be found again
/// and again.
pub(super) fn leads_up(link: &Path) -> bool {
    let folder = link.parent().map(fs::canonicalize);
    matches!((fs::canonicalize(link), folder), (Ok(target), Some(Ok(folder))) if folder.starts_with(&target))
}

/// Expands a pattern with braces to all patterns without braces. Braces may contain `/` and other braces.
pub(super) fn expand(pattern: &str) -> Result<Vec<String>, PatternError> {
    // Each pair of braces takes a pass over the pattern, also if it has only one choice.
    if special(pattern).filter(|(_, byte)| *byte == b'{').count() > ALTERNATIVES_MAX {
        return Err(PatternError::TooMany(pattern.to_owned()));
    }
    let mut done = Vec::new();
    let mut open = vec![pattern.to_owned()];
    while let Some(pattern) = open.pop() {
        if done.len() + open.len() >= ALTERNATIVES_MAX {
            return Err(PatternError::TooMany(pattern));
        }
        match first_braces(&pattern) {
            None => done.push(pattern),
            Some((begin, end)) => {
                for choice in choices(&pattern[begin + 1..end]) {
                    open.push(format!(
                        "{}{choice}{}",
                        &pattern[..begin],
                        &pattern[end + 1..]
                    ));
                }
            }
        }
    }
    Ok(done)
}

/// Returns the position of the first complete pair of braces that is not inside another pair.
fn first_braces(pattern: &str) -> Option<(usize, usize)> {
    let (mut depth, mut begin) = (0, 0);
    for (at, byte) in special(pattern) {
        match byte {
            b'{' if depth == 0 => (depth, begin) = (1, at),
            b'{' => depth += 1,
            b'}' if depth == 1 => return Some((begin, at)),
            b'}' if depth > 1 => depth -= 1,
            _ => {}
        }
    }
    None
}

fn choices(inner: &str) -> Vec<&str> {
    let (mut depth, mut begin, mut choices) = (0, 0, Vec::new());
    for (at, byte) in special(inner) {
        match byte {
            b'{' => depth += 1,
            b'}' => depth -= 1,
            b',' if depth == 0 => {
                choices.push(&inner[begin..at]);
                begin = at + 1;
            }
            _ => {}
        }
    }
    choices.push(&inner[begin..]);
    choices
}

/// Returns the bytes that can have a special meaning: those without a `\` before them and outside
/// of `[ ]`.
fn special(pattern: &str) -> impl Iterator<Item = (usize, u8)> {
    let (mut is_escaped, mut set_begin) = (false, None);
    pattern.bytes().enumerate().filter(move |(at, byte)| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        match byte {
            b'\\' => is_escaped = true,
            b'[' if set_begin.is_none() && pattern[at + 1..].contains(']') => set_begin = Some(*at),
            b']' if set_begin.is_some_and(|begin| begin + 1 < *at) => set_begin = None,
            _ => return set_begin.is_none(),
        }
        false
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_reports_what_it_cannot_read_and_what_matches_nothing() {
        let (folder, account) = (
            tempfile::tempdir().unwrap(),
            alloy_system::Account::default(),
        );
        let titles = |glob: &str| {
            let pattern = Pattern::new(&format!("{}/{glob}", folder.path().display()), "").unwrap();
            account.enter(|| Pattern::search([&pattern]));
            account
                .problems()
                .iter()
                .map(|problem| problem.title)
                .collect::<Vec<_>>()
        };
        // Not even root can read a link that leads to itself.
        std::os::unix::fs::symlink("loop", folder.path().join("loop")).unwrap();
        fs::write(folder.path().join("a.log"), "").unwrap();
        assert_eq!(titles("*/*.log"), ["Folder unreadable"]);
        assert_eq!(titles("missing/*.log"), ["No files"]);
        assert_eq!(titles("*.log"), [""; 0]);
    }

    #[test]
    fn globs_find_what_people_expect() {
        let folder = tempfile::tempdir().unwrap();
        let root = fs::canonicalize(folder.path()).unwrap();
        for file in [
            "a.log",
            "b.log",
            "b.txt",
            "x/a.log",
            "x/y/c.log",
            "x/y/d.log.gz",
            ".hidden.log",
        ] {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), "").unwrap();
        }
        fs::create_dir(root.join("folder.log")).unwrap();
        std::os::unix::fs::symlink(&root, root.join("x/circle")).unwrap();
        std::os::unix::fs::symlink(root.join("b.txt"), root.join("link.log")).unwrap();
        let check = |pattern: &str, exclude: &str, expected: &[&str]| {
            let full = |text: &str| {
                if text.is_empty() {
                    String::new()
                } else {
                    format!("{}/{text}", root.display())
                }
            };
            let found = Pattern::new(&full(pattern), &full(exclude))
                .unwrap()
                .files();
            let found: Vec<_> = found
                .iter()
                .map(|path| path.strip_prefix(&root).unwrap().to_str().unwrap())
                .collect();
            assert_eq!(found, expected, "{pattern} without {exclude:?}");
        };
        check("a.log", "", &["a.log"]);
        check("missing.log", "", &[]);
        check("?.log", "", &["a.log", "b.log"]);
        check("[b-z].*", "", &["b.log", "b.txt"]);
        check("*.log", "{a,.hidden}.log", &["b.log", "link.log"]);
        check("{a,b}.{log,txt}", "", &["a.log", "b.log", "b.txt"]);
        check("{x/y/c,{a,b}}.log", "", &["a.log", "b.log", "x/y/c.log"]);
        check("*/*.log", "", &["x/a.log"]);
        check("**/[ac].log", "", &["a.log", "x/a.log", "x/y/c.log"]);
        check("x/**", "", &["x/a.log", "x/y/c.log", "x/y/d.log.gz"]);
        check("x/**/**/*.log", "**/y/*", &["x/a.log"]);
        check("folder.log", "", &[]);
        // Links to folders are followed, but each folder is searched once.
        let other = tempfile::tempdir().unwrap();
        fs::create_dir(other.path().join("deep")).unwrap();
        fs::write(other.path().join("deep/e.log"), "").unwrap();
        std::os::unix::fs::symlink(other.path(), root.join("x/y/linked")).unwrap();
        std::os::unix::fs::symlink(other.path(), root.join("x/other")).unwrap();
        std::os::unix::fs::symlink("..", other.path().join("deep/up")).unwrap();
        check("**/e.log", "", &["x/other/deep/e.log"]);
        check("x/**/[ce].log", "", &["x/other/deep/e.log", "x/y/c.log"]);
        // A special character with a `\` before it is an ordinary part of the name.
        fs::write(root.join("{b}.log"), "").unwrap();
        fs::write(root.join("\u{e4}.txt"), "").unwrap();
        check(r"\{b\}.log", "", &["{b}.log"]);
        check(r"{\{b\},a}.log", "", &["a.log", "{b}.log"]);
        check("[{]b[}].log", "", &["{b}.log"]);
        check("?.txt", "b.*", &["\u{e4}.txt"]);
    }

    #[test]
    fn names_that_are_not_utf_8_are_found() {
        use std::os::unix::ffi::OsStrExt;
        let folder = tempfile::tempdir().unwrap();
        let path = folder
            .path()
            .join(std::ffi::OsStr::from_bytes(b"caf\xe9.log"));
        fs::write(&path, "").unwrap();
        assert_eq!(
            Pattern::new(&format!("{}/caf?.log", folder.path().display()), "")
                .unwrap()
                .files(),
            [path]
        );
    }

    #[test]
    fn bad_patterns_are_refused() {
        assert!(Pattern::new("/a[", "").is_err());
        assert!(Pattern::new("/a", "/[").is_err());
        assert!(matches!(
            Pattern::new(&"{a,b}".repeat(11), ""),
            Err(PatternError::TooMany(_))
        ));
        assert!(Pattern::new("/a{b", "").is_ok(), "a lone brace is a name");
    }
}
