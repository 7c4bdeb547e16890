//! The blocks that modules consist of: their arguments, and the checks of these.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::git::GitModule;
use alloy_config::{Body, ConversionError, Decode, FromValue, ShownUrl, Value};
use alloy_http::PolledUrl;

/// An `argument` block.
pub(super) struct Argument {
    pub(super) optional: bool,
    pub(super) default: Option<Value>,
}

impl Decode for Argument {
    fn decode(body: &mut Body<'_>) -> Self {
        let _: String = body.optional("comment", String::new());
        let default = body
            .has("default")
            .then(|| body.optional("default", Value::Null));
        let optional = body.optional("optional", default.is_some());
        Argument {
            optional: optional || default.is_some(),
            default,
        }
    }
}

/// An `export` block.
pub(super) struct Export {
    pub(super) value: Value,
}

impl Decode for Export {
    fn decode(body: &mut Body<'_>) -> Self {
        Export {
            value: body.required("value"),
        }
    }
}

/// A `foreach` block. The graph handles its template.
pub(super) struct Foreach {
    /// The list of elements. It is `Value::Unknown` if it is not known yet.
    pub(super) collection: Value,
    pub(super) variable: String,
    id: String,
    /// True if elements that are texts get hashes as their names.
    hash_string_id: bool,
    pub(super) enable_metrics: bool,
}

impl Decode for Foreach {
    fn decode(body: &mut Body<'_>) -> Self {
        let collection: Value = body.required("collection");
        if !matches!(
            collection,
            Value::Array(_) | Value::Unknown("array" | "anything") | Value::Null
        ) {
            body.error_at(
                "collection",
                format!("expected array, got {}", collection.type_name()),
            );
        }
        let variable: String = body.required("var");
        let is_name = variable.chars().all(|c| c.is_alphanumeric() || c == '_')
            && !variable.starts_with(|c: char| c.is_numeric());
        if !is_name {
            body.error_at("var", format!("{variable:?} is not a name"));
        }
        if body.raw_block("template").is_none() {
            body.error("missing required block \"template\"");
        }
        let id = body.optional("id", String::new());
        // The texts of a file or a response may be credentials, unless the configuration says that they are names.
        let is_private = body.is_private("collection") && id.is_empty();
        Foreach {
            collection,
            variable,
            id,
            hash_string_id: body.optional("hash_string_id", is_private),
            enable_metrics: body.optional("enable_metrics", false),
        }
    }
}

impl Foreach {
    /// Returns the elements with the names of their modules. A name stays the same as long as its
    /// element does. Elements with the same name are numbered.
    pub(super) fn items(&self) -> Vec<(String, Value)> {
        // Names are shown everywhere, so they must not contain a credential.
        self.items_named(&|text| !self.hash_string_id && ShownUrl(text).to_string() == text)
    }

    /// Renames the storage folders in `folder` that have the text of an element instead of its hash, or the reverse.
    pub(super) fn rename_folders(&self, folder: &Path) -> std::io::Result<()> {
        let items = self.items();
        let is_in_use = |former: &str| items.iter().any(|(name, _)| name == former);
        for formers in [self.items_named(&|_| true), self.items_named(&|_| false)] {
            for ((former, _), (name, _)) in formers.iter().zip(&items) {
                let (from, to) = (folder.join(former), folder.join(name));
                if former != name && from.exists() && !to.exists() && !is_in_use(former) {
                    std::fs::rename(from, to)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the elements with their names. `may_show` tells whether a text may be part of a name.
    fn items_named(&self, may_show: &dyn Fn(&str) -> bool) -> Vec<(String, Value)> {
        let Value::Array(elements) = &self.collection else {
            return Vec::new();
        };
        let mut items: Vec<(String, Value)> = Vec::new();
        let mut counts = std::collections::HashMap::<String, usize>::new();
        for element in elements.iter() {
            let name = self.name(element, may_show);
            let count = counts.entry(name.clone()).or_default();
            *count += 1;
            items.push((format!("foreach_{name}_{count}"), element.clone()));
        }
        items
    }

    fn name(&self, element: &Value, may_show: &dyn Fn(&str) -> bool) -> String {
        /// The maximum length of a name: a longer one cannot be the name of a folder.
        const NAME_BYTES_MAX: usize = 64;
        let named = match element {
            Value::Object(fields) if !self.id.is_empty() => fields.get(&self.id).unwrap_or(element),
            other => other,
        };
        let hashed =
            |text: &str| format!("{:016x}", twox_hash::XxHash64::oneshot(0, text.as_bytes()));
        match named {
            Value::String(text) if may_show(text) => {
                let safe: String = text
                    .chars()
                    .map(|c| if c.is_ascii_alphanumeric() { c } else { '_' })
                    .collect();
                if safe.len() > NAME_BYTES_MAX {
                    hashed(text)
                } else {
                    safe
                }
            }
            Value::String(text) => hashed(text),
            Value::Number(number) => number.to_string().replace(['.', '-'], "_"),
            Value::Bool(value) => value.to_string(),
            other => hashed(&serde_json::to_string(other).unwrap_or_default()),
        }
    }
}

/// The source from which an `import` block reads its module.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ModuleSource {
    File(PathBuf),
    Text(String),
    Http(Box<PolledUrl>),
    Git(Box<GitModule>),
}

impl ModuleSource {
    /// Returns the value of `module_path` in the module. Returns `None` if it is the same as in the
    /// surrounding body. `folder` belongs to the block and contains repositories.
    pub(super) fn module_path(&self, folder: &Path) -> Option<String> {
        match self {
            ModuleSource::File(path) if path.is_dir() => Some(path.display().to_string()),
            ModuleSource::File(path) => Some(folder_of(path)),
            ModuleSource::Text(_) => None,
            ModuleSource::Http(request) => Some(
                request
                    .url
                    .rsplit_once('/')
                    .map_or("", |(folder, _)| folder)
                    .to_owned(),
            ),
            ModuleSource::Git(module) => Some(module.checkout(folder).display().to_string()),
        }
    }
}

/// Returns the folder that contains a file.
pub(super) fn folder_of(path: &Path) -> String {
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder.display().to_string(),
        _ => ".".to_owned(),
    }
}

/// The arguments of `import.file`.
pub(super) struct ImportFile(pub(super) PathBuf);

impl Decode for ImportFile {
    fn decode(body: &mut Body<'_>) -> Self {
        // Files are always watched and also checked periodically, whatever these arguments say.
        let _: Detector = body.optional("detector", Detector);
        let _: Duration = body.optional("poll_frequency", Duration::from_secs(60));
        ImportFile(PathBuf::from(body.required::<String>("filename")))
    }
}

struct Detector;

impl FromValue for Detector {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(value, &[("fsnotify", ()), ("poll", ())]).map(|()| Detector)
    }
}

/// The arguments of `import.string`.
pub(super) struct ImportString(pub(super) String);

impl Decode for ImportString {
    fn decode(body: &mut Body<'_>) -> Self {
        // `local.file` may mark its content as secret, but a module is not secret.
        match body.required("content") {
            Value::Secret(secret) => ImportString(secret.expose().to_owned()),
            Value::String(text) => ImportString(text.to_string()),
            Value::Unknown(_) | Value::Null => ImportString(String::new()),
            other => {
                body.error_at(
                    "content",
                    format!("expected string, got {}", other.type_name()),
                );
                ImportString(String::new())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_with_a_credential_in_its_name_is_renamed_with_its_content() {
        let collection =
            Value::array(["plain", "http://a:secret@b/", "http://b/?a=secret"].map(Value::from));
        let (variable, id) = ("url".to_owned(), String::new());
        let foreach = Foreach {
            collection,
            variable,
            id,
            hash_string_id: false,
            enable_metrics: false,
        };
        let folder = tempfile::tempdir().unwrap();
        for former in [
            "foreach_plain_1",
            "foreach_http___a_secret_b__1",
            "foreach_http___b__a_secret_1",
        ] {
            std::fs::create_dir_all(folder.path().join(former).join("wal")).unwrap();
        }
        foreach.rename_folders(folder.path()).unwrap();
        for (name, _) in foreach.items() {
            assert!(
                !name.contains("secret") && folder.path().join(&name).join("wal").exists(),
                "{name}"
            );
        }
    }
}
