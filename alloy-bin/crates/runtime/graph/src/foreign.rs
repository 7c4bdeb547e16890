//! Configurations of other programs. They are converted each time that they are parsed, so the watcher and the reload
//! treat them like any other file.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use alloy_component::Registration;
use alloy_config::stdlib;
use alloy_config::syntax::ast::Statement;
use alloy_config::syntax::{Diagnostic, Diagnostics, Sources, Span};

use super::check::{Checkup, Original, Parsed};
use super::imports::Contents;
use super::load;

/// Converts the text of a file. It adds its messages, and the source that they point into.
type Converter =
    dyn Fn(&Path, &str, &mut Sources, &mut Diagnostics) -> Option<String> + Send + Sync;

static CONVERTERS: RwLock<Vec<(PathBuf, Arc<Converter>)>> = RwLock::new(Vec::new());

/// Converts the configuration at `path` from now on.
pub fn convert_with(path: &Path, converter: Arc<Converter>) {
    let mut converters = CONVERTERS.write().unwrap_or_else(PoisonError::into_inner);
    converters.push((path.to_owned(), converter));
}

/// Checks a configuration that is in no file, such as the result of a conversion.
pub fn check_text(text: &str, registrations: &[Registration], hostname: &str) -> Checkup {
    let parsed = Parsed::new(Arc::new(Original {
        path: PathBuf::new(),
        texts: vec![(String::new(), text.into())],
    }));
    let stdlib = Arc::new(stdlib(hostname));
    parsed.check(registrations, &stdlib, &Contents::default()).0
}

/// Parses a configuration, after its conversion if it has a converter.
pub(super) fn parse(
    original: &Original,
    sources: &mut Sources,
    diagnostics: &mut Diagnostics,
) -> Vec<Statement> {
    let [(name, text)] = &original.texts[..] else {
        return load::parse_all(&original.texts, sources, diagnostics);
    };
    if let Some(convert) = converter_of(&original.path) {
        let converted = convert(&original.path, text, sources, diagnostics).unwrap_or_default();
        let texts = [(format!("{name} (converted)"), converted.into())];
        return load::parse_all(&texts, sources, diagnostics);
    }
    let statements = load::parse_all(&original.texts, sources, diagnostics);
    if diagnostics.has_errors() && text.lines().any(|line| line.starts_with("scrape_configs:")) {
        *diagnostics = point_to_converter(name, sources).into();
    }
    statements
}

fn converter_of(path: &Path) -> Option<Arc<Converter>> {
    let converters = CONVERTERS.read().unwrap_or_else(PoisonError::into_inner);
    let found = converters.iter().rfind(|(known, _)| known == path);
    found.map(|(_, converter)| converter.clone())
}

/// Returns the one error that replaces the syntax errors on every line of a YAML file.
fn point_to_converter(name: &str, sources: &mut Sources) -> Diagnostic {
    let span = Span {
        source: sources.add(name, ""),
        start: 0,
        end: 0,
    };
    let hint = "convert it with `alloy convert --source-format=prometheus` or `promtail`, or use it with --config.format";
    Diagnostic::error(span, "this is YAML for Prometheus or Promtail")
        .with_hint(Some(hint.to_owned()))
}
