//! Maps the paths of production, and the addresses of modules, to folders of a checkout.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use alloy_config::Value;
use alloy_graph::{Redirect, Site};

use super::bound_block::{Argument, BoundBlock};

/// The arguments that name files to read, beside those whose names end with `_file`.
const OTHER_FILES: [(&str, &str); 4] = [
    ("discovery.file", "files"),
    ("local.file", "filename"),
    ("loki.process", "db"),
    ("loki.secretfilter", "gitleaks_config"),
];
/// The arguments with that ending whose files need not exist.
const OPTIONAL_FILES: [&str; 2] = ["legacy_positions_file", "scrape_failure_log_file"];

/// One `FROM=TO`.
#[derive(Debug, Clone)]
pub(crate) struct Mapping {
    /// A path, the URL of a repository, or the beginning of the URL of a module.
    pub(crate) from: String,
    pub(crate) to: PathBuf,
}

impl FromStr for Mapping {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.rsplit_once('=') {
            Some((from, to)) if !from.is_empty() && !to.is_empty() => Ok(Mapping {
                from: from.to_owned(),
                to: to.into(),
            }),
            _ => Err("expected FROM=TO, such as /etc/alloy=."),
        }
    }
}

/// All mappings. The longest one that fits a path counts.
#[derive(Debug, Clone, Default)]
pub(crate) struct PathMap(pub(crate) Vec<Mapping>);

/// An argument that names a file or several, with the value that it has on this machine.
pub(crate) struct NamedFile {
    pub(crate) argument: Argument,
    pub(crate) is_mapped: bool,
}

impl PathMap {
    /// Maps the files that a component reads, and returns them.
    pub(crate) fn apply(&self, block: &mut BoundBlock) -> Vec<NamedFile> {
        let component = block.block.full_name();
        let mut files = Vec::new();
        for mut argument in block.arguments() {
            let name = argument.name.as_str();
            let is_file = OTHER_FILES.contains(&(component.as_str(), name))
                || (name.ends_with("_file") && !OPTIONAL_FILES.contains(&name));
            if !is_file {
                continue;
            }
            let mapped = self.map_value(&argument.value);
            let is_mapped = mapped != argument.value;
            block.replace(argument.span, mapped.clone());
            argument.value = mapped;
            files.push(NamedFile {
                argument,
                is_mapped,
            });
        }
        files
    }

    /// Returns the place of the module of an `import` block, if a mapping fits.
    pub(crate) fn redirect(&self, site: Site<'_>) -> Option<Redirect> {
        let block = BoundBlock::new(site);
        let text = |name: &str| match block.value(name)? {
            Value::String(text) => Some(text),
            _ => None,
        };
        let mut redirect = Redirect {
            path: self.map(
                &["filename", "url", "repository"]
                    .into_iter()
                    .find_map(text)?,
            )?,
            module_path: None,
        };
        if site.block.full_name() == "import.git" {
            let module = Path::new(&redirect.path).join(text("path")?.trim_start_matches('/'));
            redirect.module_path = Some(redirect.path);
            redirect.path = module.display().to_string();
        }
        Some(redirect)
    }

    fn map_value(&self, value: &Value) -> Value {
        match value {
            Value::String(path) => self.map(path).map_or_else(|| value.clone(), Value::from),
            Value::Array(paths) => Value::array(paths.iter().map(|path| self.map_value(path))),
            other => other.clone(),
        }
    }

    fn map(&self, path: &str) -> Option<String> {
        let fitting = self.0.iter().filter_map(|mapping| {
            let rest = Path::new(path).strip_prefix(&mapping.from).ok()?;
            Some((&mapping.to, rest))
        });
        let (to, rest) = fitting.min_by_key(|(_, rest)| rest.as_os_str().len())?;
        // Collecting removes the slash that an empty rest leaves.
        let mapped: PathBuf = to.join(rest).components().collect();
        Some(mapped.display().to_string())
    }
}
