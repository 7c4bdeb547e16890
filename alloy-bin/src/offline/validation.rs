//! The checks of `alloy validate` beyond those of a start: it loads the files that components name, and lists everything
//! that it cannot check on this machine.

use std::io::ErrorKind;
use std::path::Path;

use alloy_component::Registration;
use alloy_config::Value;
use alloy_config::syntax::{Diagnostic, Diagnostics, Span};
use alloy_graph::{Checkup, Redirect, Site, Visitor, check_with};
use anyhow::ensure;
use serde::Serialize;

use super::bound_block::{Argument, BoundBlock};
use super::builder::Builder;
use super::path_map::{NamedFile, PathMap};
use super::variables::{stdlib, unset_variables};

/// The components that load their files when they are built, and do nothing else then.
const LOADERS: [&str; 5] = [
    "discovery.file",
    "local.file",
    "loki.process",
    "loki.secretfilter",
    "prometheus.exporter.blackbox",
];
/// The arguments whose files are no secrets, so that a checkout has them.
const PUBLIC_FILES: [&str; 3] = ["config_file", "db", "gitleaks_config"];
/// The maximum size of a file with certificates. The authorities of a whole system take 250 KiB.
const PEM_BYTES_MAX: u64 = 8 << 20;

/// A part of a configuration that cannot be checked on this machine.
#[derive(Debug, PartialEq, Serialize)]
pub(crate) struct Unchecked {
    /// `variable`, `file`, `module` or `network`.
    kind: &'static str,
    /// The position in the configuration, as `FILE:LINE:COLUMN`.
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<String>,
    message: String,
}

impl std::fmt::Display for Unchecked {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.position {
            Some(position) => write!(formatter, "{position}: {}", self.message),
            None => formatter.write_str(&self.message),
        }
    }
}

/// Checks a configuration and its files. It opens no connection.
pub(crate) fn validate(
    path: &Path,
    registrations: &[Registration],
    hostname: &str,
    paths: &PathMap,
) -> anyhow::Result<(Checkup, Vec<Unchecked>)> {
    let mut validation = Validation {
        paths,
        builder: Builder::new()?,
        unchecked: Vec::new(),
    };
    let stdlib = stdlib(hostname, None);
    let checkup = check_with(path, registrations, stdlib, Some(&mut validation));
    for name in unset_variables() {
        validation.unchecked.push(Unchecked {
            kind: "variable",
            position: None,
            message: format!("values that depend on the variable {name:?}, which is not set"),
        });
    }
    Ok((checkup, validation.unchecked))
}

struct Validation<'a> {
    paths: &'a PathMap,
    builder: Builder,
    unchecked: Vec<Unchecked>,
}

impl Visitor for Validation<'_> {
    fn component(
        &mut self,
        site: Site<'_>,
        registration: Registration,
        diagnostics: &mut Diagnostics,
    ) -> Option<Value> {
        let (name, header) = (registration.name, site.block.header());
        if name.starts_with("remote") {
            let message = format!("the content of {}, which is on the network", site.id);
            self.note("network", site, header, message);
        }
        let mut block = BoundBlock::new(site);
        diagnostics.extend(whatever_is_unknown(registration, &block));
        let files = self.paths.apply(&mut block);
        let are_there = self.check_files(site, &block, &files, diagnostics);
        if files.is_empty() || !are_there || !LOADERS.contains(&name) {
            return None;
        }
        let context = match self.builder.build(site.id, registration, &block) {
            Ok(built) => built.context,
            Err(found) => {
                diagnostics.extend(found);
                return None;
            }
        };
        if let Some(trouble) = context.health.trouble() {
            let message = format!("{}: {trouble}", site.block.id());
            diagnostics.push(Diagnostic::warning(header, message));
        } else if context.exports.value() == Value::object([("targets", Value::array([]))])
            && name == "discovery.file"
        {
            let message = format!("the files of {}, which finds no target here", site.id);
            self.note("file", site, header, message);
        }
        // The blocks that use the text of a file can now be checked with it.
        (name == "local.file").then(|| context.exports.value())
    }

    fn settings(&mut self, site: Site<'_>, diagnostics: &mut Diagnostics) {
        let mut block = BoundBlock::new(site);
        let files = self.paths.apply(&mut block);
        self.check_files(site, &block, &files, diagnostics);
    }

    fn import(&mut self, site: Site<'_>) -> Option<Redirect> {
        let redirect = self.paths.redirect(site);
        if let (None, Some(Value::String(path))) =
            (&redirect, BoundBlock::new(site).value("filename"))
            && path.starts_with('/')
            && !Path::new(&*path).exists()
        {
            let message = format!("the module {path}; --map names its place in a checkout");
            self.note("module", site, site.block.header(), message);
        }
        redirect
    }

    fn unread(&mut self, site: Site<'_>) {
        let arguments = BoundBlock::new(site).arguments();
        let reason = match site.block.full_name().as_str() {
            "import.git" | "import.http" => "it is on the network; --map names a copy",
            _ if arguments.iter().any(|one| one.name == "filename") => "its path is not known",
            _ => "its text is not known",
        };
        let message = format!("the module {} and its uses: {reason}", site.id);
        self.note("module", site, site.block.header(), message);
    }
}

impl Validation<'_> {
    /// Checks each file by itself, and returns true if all are there.
    fn check_files(
        &mut self,
        site: Site<'_>,
        block: &BoundBlock,
        files: &[NamedFile],
        diagnostics: &mut Diagnostics,
    ) -> bool {
        let mut are_there = true;
        for file in files {
            let Argument { name, span, .. } = &file.argument;
            let path = match &file.argument.value {
                Value::String(path) if !path.is_empty() => Path::new(&**path),
                other => {
                    are_there &= !other.has_unknown();
                    continue;
                }
            };
            let shown = path.display();
            if let Err(error) = readable(path) {
                are_there = false;
                let is_public = PUBLIC_FILES.contains(&name.as_str())
                    || (name == "filename" && block.value("is_secret") != Some(true.into()));
                if file.is_mapped && is_public {
                    diagnostics.error(*span, format!("{name}: cannot read {shown}: {error}"));
                } else {
                    self.note("file", site, *span, format!("the file {shown}: {error}"));
                }
            } else if let Err(error) = check_pem(&file.argument, path) {
                let message = format!("{name}: {shown}: {error:#}");
                diagnostics.push(Diagnostic::warning(*span, message));
            }
        }
        are_there
    }

    fn note(&mut self, kind: &'static str, site: Site<'_>, span: Span, message: String) {
        let unchecked = Unchecked {
            kind,
            position: Some(site.sources.location(span).to_string()),
            message,
        };
        // A module that is used twice names its files twice.
        if !self.unchecked.contains(&unchecked) {
            self.unchecked.push(unchecked);
        }
    }
}

fn readable(path: &Path) -> std::io::Result<()> {
    // Opening a pipe would wait for a writer.
    if !std::fs::metadata(path)?.is_file() {
        let reason = "it is not a regular file";
        return Err(std::io::Error::new(ErrorKind::InvalidInput, reason));
    }
    std::fs::File::open(path).map(drop)
}

/// Reads a certificate or a key of TLS as clients and servers do. Other files pass.
fn check_pem(argument: &Argument, path: &Path) -> anyhow::Result<()> {
    if !argument.inside.iter().any(|block| block.starts_with("tls")) {
        return Ok(());
    }
    let is_small = std::fs::metadata(path)?.len() <= PEM_BYTES_MAX;
    ensure!(is_small, "has more than {PEM_BYTES_MAX} bytes");
    let pem = std::fs::read(path)?;
    match argument.name.as_str() {
        "key_file" => alloy_http::private_key(&pem).map(drop),
        _ => alloy_http::certificates(&pem).map(drop),
    }
}

/// Returns the findings about known arguments that an unknown text hides: a block with such a text makes none of its own
/// checks. They count if they are the same for two different texts that the block accepts.
fn whatever_is_unknown(registration: Registration, block: &BoundBlock) -> Diagnostics {
    let arguments = block.arguments();
    let (unknown, known): (Vec<_>, Vec<_>) = arguments
        .iter()
        .partition(|argument| matches!(argument.value, Value::Unknown("string" | "anything")));
    let mut certain = Diagnostics::default();
    if unknown.is_empty() {
        return certain;
    }
    let [empty, filled] = ["", "text"].map(|text| {
        let mut block = block.clone();
        for argument in &unknown {
            block.replace(argument.span, text.into());
        }
        (registration.check)(&block.block, &block.scope)
    });
    let is_about = |arguments: &[&Argument], found: &Diagnostic| {
        let mut spans = arguments.iter().map(|argument| argument.span);
        spans.any(|span| (span.start..span.end).contains(&found.span.start))
    };
    let mut all = empty.iter().chain(filled.iter());
    if all.any(|found| is_about(&unknown, found)) {
        return certain;
    }
    for found in empty.iter() {
        if is_about(&known, found) && filled.iter().any(|other| other == found) {
            certain.push(found.clone());
        }
    }
    certain
}
