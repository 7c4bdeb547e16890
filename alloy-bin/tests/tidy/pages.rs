//! Pages as the tests read them: lines with what they are in, headings and their anchors, links, blocks of code.
#![forbid(unsafe_code)]

use std::path::Path;

/// A page in Markdown.
pub struct Page {
    /// From the repository's root.
    pub path: String,
    /// All lines, in their order.
    pub lines: Vec<Line>,
}

/// A line, and where it stands.
pub struct Line {
    /// The line without its line break.
    pub text: String,
    /// Inside a block of code, or one of its fences.
    pub is_code: bool,
}

/// A fenced block.
pub struct Code {
    /// What stands behind the fence: `sh`, `alloy`.
    pub language: String,
    /// The lines between the fences.
    pub text: String,
    /// Of the fence, from 1 on.
    pub line: usize,
    /// What the comment in front of it says to the tests: `<!-- test: WORDS -->`.
    pub mark: String,
}

/// Returns the top folder of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(3)
        .expect("the crate lies in the workspace")
}

/// The README and everything below `docs`.
pub fn pages() -> Vec<Page> {
    pages_in(root())
}

/// Returns the pages of another checkout, such as that of the last release.
pub fn pages_in(root: &Path) -> Vec<Page> {
    let mut files = vec![root.join("README.md")];
    let mut folders = vec![root.join("docs")];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).expect("readable") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                // What mdBook makes of the pages.
                if !path.ends_with("docs/book") {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|extension| extension == "md") {
                files.push(path);
            }
        }
    }
    files.sort();
    let pages: Vec<Page> = files.iter().map(|path| Page::read(root, path)).collect();
    assert!(pages.len() > 50, "{} pages", pages.len());
    pages
}

impl Page {
    fn read(root: &Path, path: &Path) -> Page {
        let text = std::fs::read_to_string(path).expect("readable");
        let relative = path
            .strip_prefix(root)
            .expect("below the root")
            .to_string_lossy()
            .into_owned();
        Page::new(&relative, &text)
    }

    /// Parses the text of a page.
    pub fn new(path: &str, text: &str) -> Page {
        let mut is_inside = false;
        let lines = text.lines().map(|line| {
            let is_fence = line.trim_start().starts_with("```");
            let is_code = is_inside || is_fence;
            is_inside ^= is_fence;
            Line {
                text: line.to_owned(),
                is_code,
            }
        });
        Page {
            path: path.to_owned(),
            lines: lines.collect(),
        }
    }

    /// Returns the lines outside of code blocks, with their numbers.
    pub fn prose(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = self
            .lines
            .iter()
            .enumerate()
            .filter(|(_, line)| !line.is_code);
        lines.map(|(index, line)| (index + 1, line.text.as_str()))
    }

    /// Level and text of each heading.
    pub fn headings(&self) -> impl Iterator<Item = (usize, usize, &str)> {
        self.prose().filter_map(|(line, text)| {
            let level = text.bytes().take_while(|byte| *byte == b'#').count();
            (level > 0).then_some((line, level, text[level..].strip_prefix(' ')?))
        })
    }

    /// As GitHub and mdBook make them.
    pub fn anchors(&self) -> Vec<String> {
        let anchor = |text: &str| {
            let kept = text
                .chars()
                .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
            kept.collect::<String>().to_lowercase().replace(' ', "-")
        };
        self.headings().map(|(_, _, text)| anchor(text)).collect()
    }

    /// Line and target of each `[text](target)`.
    pub fn links(&self) -> Vec<(usize, String)> {
        let mut links = Vec::new();
        for (line, text) in self.prose() {
            for (at, _) in text.match_indices("](") {
                let target = text[at + 2..].split(')').next().unwrap_or_default();
                links.push((line, target.to_owned()));
            }
        }
        links
    }

    /// Returns the fenced blocks.
    pub fn code(&self) -> Vec<Code> {
        let mut blocks: Vec<Code> = Vec::new();
        let mut is_open = false;
        let mut before = "";
        for (index, Line { text, is_code }) in self.lines.iter().enumerate() {
            let fence = text.trim_start().strip_prefix("```");
            match (fence, is_open) {
                (Some(language), false) => {
                    let mark = before
                        .trim()
                        .strip_prefix("<!-- test: ")
                        .and_then(|mark| mark.strip_suffix(" -->"));
                    let mark = mark.unwrap_or_default().to_owned();
                    blocks.push(Code {
                        language: language.to_owned(),
                        text: String::new(),
                        line: index + 1,
                        mark,
                    });
                    is_open = true;
                }
                (Some(_), true) => is_open = false,
                (None, true) => {
                    let block = blocks.last_mut().expect("one is open");
                    block.text += &format!("{text}\n");
                }
                (None, false) => {}
            }
            if !is_code && !text.trim().is_empty() {
                before = text;
            } else if *is_code {
                before = "";
            }
        }
        blocks
    }
}

/// What stands between backticks.
pub fn quoted(text: &str) -> Vec<String> {
    text.split('`')
        .skip(1)
        .step_by(2)
        .map(str::to_owned)
        .collect()
}

/// The page and the anchor that a link on a page leads to.
pub fn resolve(page: &str, target: &str) -> (String, String) {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    if path.is_empty() {
        return (page.to_owned(), anchor.to_owned());
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        match part {
            "." | "" => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    (parts.join("/"), anchor.to_owned())
}

/// The commands of these pages are run one after the other.
pub fn is_walked_through(page: &Page) -> bool {
    let runner = std::fs::read_to_string(root().join("alloy-bin/tests/system/walkthrough.py"))
        .expect("readable");
    runner.contains(&format!("\"{}\"", page.path))
}

/// Fails the test if there are findings, and prints them.
pub fn report(findings: &[String]) {
    assert!(
        findings.is_empty(),
        "{} faults of the pages:\n{}\n",
        findings.len(),
        findings.join("\n")
    );
}
