//! The files of a conversion: the original, and those that it or the flags name.

use std::path::{Path, PathBuf};

use alloy_config::syntax::{self, Sources};

use crate::findings::{Findings, Level};
use crate::flags::Flags;
use crate::value::{Context, Value};
use crate::variables::Variables;
use crate::yaml::{self, Node, Place, WEIGHT_MAX};
use crate::{Format, Options, vmagent};

/// The most files of a conversion. Together they may be as large as one.
const FILES_MAX: usize = 10_000;

/// The content of a file.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    Original,
    /// A file of `scrape_config_files`.
    Jobs,
    /// The flags of vmagent, as settings of Prometheus.
    Flags,
    /// The rules of vmagent for the endpoint with this index, or for all endpoints.
    WriteRules(Option<usize>),
    /// The rules of vmagent's stream aggregation.
    Aggregation,
}

/// A file that was parsed.
pub(crate) struct Document {
    pub(crate) role: Role,
    pub(crate) root: Node,
    variables: Variables,
    /// The folder of its relative paths. `None`: the working directory, as for the agent.
    folder: Option<PathBuf>,
}

/// Reads the files.
pub(crate) struct Reader<'a> {
    pub(crate) options: &'a Options<'a>,
    pub(crate) flags: &'a Flags,
    pub(crate) findings: &'a Findings,
}

impl<'a> Reader<'a> {
    /// Returns all files, the original first. `None`: the original is no YAML.
    pub(crate) fn read_all(&self, original: &str) -> Option<Vec<Document>> {
        let is_promtail = self.options.format == Format::Promtail;
        let folder = (!is_promtail).then_some(self.options.folder);
        let first = self.parse(0, original, Role::Original, folder)?;
        let mut all = Vec::new();
        if !is_promtail {
            let context = self.context(&first);
            let root = Value::new(&first.root, &context);
            for glob in root.section().items("scrape_config_files") {
                self.read_jobs(glob, &mut all);
            }
        }
        if self.options.format == Format::Vmagent {
            let text = vmagent::settings_of_flags(self.flags, self.findings);
            let file = self.findings.add_file("extra arguments", &text);
            all.extend(self.parse(file, &text, Role::Flags, None));
            let rules = vmagent::files_of_rules(self.flags).into_iter();
            let rules = rules.map(|(endpoint, path)| (Role::WriteRules(endpoint), path));
            let sums = vmagent::file_of_aggregation(self.flags, self.findings);
            for (role, path) in rules.chain(sums.map(|path| (Role::Aggregation, path))) {
                if let Err(reason) = self.read(Path::new(path), role, &mut all) {
                    let hint = "give the path that the file has on this machine";
                    self.findings
                        .add(Level::LeftOut, Place::START, &reason, hint);
                }
            }
        }
        all.insert(0, first);
        Some(all)
    }

    pub(crate) fn context(&self, document: &'a Document) -> Context<'a> {
        Context {
            options: self.options,
            flags: self.flags,
            variables: &document.variables,
            findings: self.findings,
            folder: document.folder.as_deref(),
        }
    }

    fn read_jobs(&self, glob: Value<'_>, all: &mut Vec<Document>) {
        if glob.has_variables() {
            return glob.expected("a path");
        }
        let Some(text) = glob.text() else {
            return;
        };
        let path = self.options.folder.join(text.trim_start_matches("./"));
        let paths = match self.options.machine.find(&path) {
            Ok(paths) => paths,
            Err(reason) => return glob.report(Level::Fatal, &reason, ""),
        };
        if paths.is_empty() {
            let message = format!("no file matches {path:?}, so it adds no jobs");
            glob.warn(
                &message,
                "convert where these files are, or correct the path",
            );
        }
        for path in paths {
            if let Err(reason) = self.read(&path, Role::Jobs, all) {
                return glob.report(Level::Fatal, &reason, "");
            }
        }
    }

    fn read(&self, path: &Path, role: Role, all: &mut Vec<Document>) -> Result<(), String> {
        let weight: usize = all.iter().map(|document| document.root.weight).sum();
        if all.len() >= FILES_MAX || weight > WEIGHT_MAX {
            let limits = format!("{FILES_MAX} files and {} MiB", WEIGHT_MAX >> 20);
            return Err(format!("the included files exceed the limits of {limits}"));
        }
        let text = normalized(&self.options.machine.read(path)?);
        let file = self.findings.add_file(&path.to_string_lossy(), &text);
        let folder = match self.options.format {
            Format::Prometheus => path.parent(),
            _ => Some(self.options.folder),
        };
        all.extend(self.parse(file, &text, role, folder));
        Ok(())
    }

    fn parse(
        &self,
        file: usize,
        text: &str,
        role: Role,
        folder: Option<&Path>,
    ) -> Option<Document> {
        let (text, variables) = match self.options.format {
            Format::Vmagent => Variables::extract_of_vmagent(text, self.findings),
            _ if self.flags.expands_variables() => Variables::extract(text, self.findings),
            _ => (text.to_owned(), Variables::default()),
        };
        Some(Document {
            role,
            root: yaml::parse(&text, file, self.findings)?,
            variables,
            folder: folder.map(Path::to_owned),
        })
    }
}

/// Returns the text without a byte-order mark, and with line feeds.
pub(crate) fn normalized(text: &str) -> String {
    let text = text.trim_start_matches('\u{feff}');
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Returns true if the text is in the agent's own language.
pub(crate) fn is_converted(text: &str) -> bool {
    // This spares large YAML files a second parser.
    if !text.trim_end().ends_with('}') && !text.contains("\n}") {
        return false;
    }
    let mut sources = Sources::default();
    let source = sources.add("", text);
    let (file, diagnostics) = syntax::parse(&sources, source);
    !diagnostics.has_errors() && !file.statements.is_empty()
}
