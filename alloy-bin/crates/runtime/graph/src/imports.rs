//! The texts that `import` blocks have read. They are read once for each new configuration and kept
//! while other values change, so that a new target, for example, does not replace a module.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use alloy_config::syntax::ast::Block;
use alloy_config::syntax::{Diagnostic, Diagnostics};
use alloy_config::{Scope, ShownUrl, decode_block};

use super::check::Original;
use super::git::GitModule;
use super::live::blocking;
use super::load::{self, Texts};
use super::modules::{ImportFile, ImportString, ModuleSource};
use super::node::content;
use crate::{Site, Visitor};
use alloy_component::Changes;
use alloy_http::{HttpClient, PolledUrl};
use alloy_system::with_asked_pause;

/// The modules that were read, by the ids of their blocks.
#[derive(Clone, Default)]
pub(super) struct Contents {
    read: BTreeMap<String, Content>,
    /// All files and folders that were read, with the hashes of their contents. The hash is empty
    /// if reading failed.
    files: BTreeMap<PathBuf, String>,
    /// Texts from an earlier time, which are used instead of those on the disk.
    fixed: Arc<Files>,
}

/// The texts of imported files and folders.
pub(super) type Files = BTreeMap<PathBuf, Arc<Texts>>;

/// The texts of a module, and the value of `module_path` in them if it differs from that of the
/// surrounding body.
type Module = (Arc<Texts>, Option<String>);

#[derive(Clone)]
struct Content {
    module_source: ModuleSource,
    texts: Arc<Texts>,
    module_path: Option<String>,
    /// True if the current configuration uses this content.
    is_used: bool,
}

impl Contents {
    /// Returns the contents for a newly read configuration. Files are left out, because they are
    /// read again.
    pub(super) fn without_files(&self) -> Contents {
        let others = self
            .read
            .iter()
            .filter(|(_, content)| !matches!(content.module_source, ModuleSource::File(_)));
        let read = others
            .map(|(id, content)| (id.clone(), content.clone()))
            .collect();
        Contents {
            read,
            files: BTreeMap::new(),
            fixed: self.fixed.clone(),
        }
    }

    /// Returns contents that take these texts instead of reading their files.
    pub(super) fn with_files(self, fixed: Arc<Files>) -> Contents {
        Contents { fixed, ..self }
    }

    /// Returns the texts of the imported files.
    pub(super) fn imported_files(&self) -> Files {
        let mut files = Files::new();
        for content in self.read.values() {
            if let ModuleSource::File(path) = &content.module_source {
                files.insert(path.clone(), content.texts.clone());
            }
        }
        files
    }

    /// Reads the module of a block. Returns `None` if the arguments are known only at run time, or
    /// if the module is on the network and there is no `storage`: the agent's folder, in which
    /// repositories are kept.
    pub(super) fn read(
        &mut self,
        id: &str,
        block: &Block,
        scope: &Scope,
        storage: Option<&Path>,
    ) -> Result<Option<Module>, Diagnostics> {
        let module_source = module_source(block, scope)?;
        if content(&block.statements, scope)?.has_unknown() {
            return Ok(None);
        }
        if let Some(known) = self
            .read
            .get_mut(id)
            .filter(|known| known.module_source == module_source)
        {
            known.is_used = true;
            return Ok(Some((known.texts.clone(), known.module_path.clone())));
        }
        let texts = match &module_source {
            ModuleSource::File(path) => {
                let texts = match self.fixed.get(path) {
                    Some(texts) => Ok(Texts::clone(texts)),
                    None => load::read(path),
                };
                self.files.insert(
                    path.clone(),
                    texts.as_ref().map(load::hash).unwrap_or_default(),
                );
                texts
            }
            ModuleSource::Text(text) => Ok(vec![(format!("{id}: content"), text.as_str().into())]),
            ModuleSource::Http(_) | ModuleSource::Git(_) => {
                let fetcher = storage.and_then(|storage| Fetcher::of(id, &module_source, storage));
                let Some(fetcher) = fetcher else {
                    return Ok(None);
                };
                // This code runs on a thread that may block.
                tokio::runtime::Handle::current().block_on(fetcher.fetch())
            }
        };
        let texts = Arc::new(texts.map_err(|error| {
            Diagnostic::error(block.header(), format!("{}: {error:#}", block.id()))
        })?);
        let module_path = module_source.module_path(&storage.unwrap_or(Path::new("")).join(id));
        let content = Content {
            module_source,
            texts: texts.clone(),
            module_path: module_path.clone(),
            is_used: true,
        };
        self.read.insert(id.to_owned(), content);
        Ok(Some((texts, module_path)))
    }

    /// Reads the module of a block in a check, from the place that the visitor names.
    pub(super) fn read_for(
        &mut self,
        site: Site<'_>,
        visitor: &mut dyn Visitor,
    ) -> Result<Option<Module>, Diagnostics> {
        let Site {
            id, block, scope, ..
        } = site;
        module_source(block, scope)?;
        let Some(redirect) = visitor.import(site) else {
            return self.read(id, block, scope, None);
        };
        let path = PathBuf::from(redirect.path);
        let texts = load::read(&path).map_err(|error| {
            Diagnostic::error(block.header(), format!("{}: {error:#}", block.id()))
        })?;
        let own_folder = ModuleSource::File(path).module_path(Path::new(""));
        Ok(Some((Arc::new(texts), redirect.module_path.or(own_folder))))
    }

    /// Discards contents that the new configuration does not use.
    pub(super) fn settle(&mut self) {
        self.read
            .retain(|_, content| std::mem::take(&mut content.is_used));
    }

    /// Returns all texts of a configuration, for its hash.
    pub(super) fn texts<'a>(
        &'a self,
        original: &'a Original,
    ) -> impl Iterator<Item = &'a (String, Arc<str>)> {
        original
            .texts
            .iter()
            .chain(self.read.values().flat_map(|content| content.texts.iter()))
    }

    /// Returns the files and folders that were read, with the hashes of their contents.
    pub(super) fn files(&self, original: &Original) -> BTreeMap<PathBuf, String> {
        let mut files = self.files.clone();
        files.insert(original.path.clone(), load::hash(&original.texts));
        files
    }

    /// Fetches modules again periodically, as long as the result is kept, and reports those that
    /// have changed.
    pub(super) fn poll(&self, changes: &Arc<Changes>, storage: &Path) -> JoinSet<()> {
        let mut pollers = JoinSet::new();
        for (id, content) in &self.read {
            if let Some(fetcher) = Fetcher::of(id, &content.module_source, storage)
                && let Some(every) = fetcher.every()
            {
                pollers.spawn(alloy_system::inherit(poll(
                    fetcher,
                    every,
                    content.texts.clone(),
                    changes.clone(),
                )));
            }
        }
        pollers
    }

    /// Replaces the texts of a module.
    pub(super) fn replace(&mut self, id: &str, texts: Texts) {
        if let Some(content) = self.read.get_mut(id) {
            content.texts = Arc::new(texts);
        }
    }
}

fn module_source(block: &Block, scope: &Scope) -> Result<ModuleSource, Diagnostics> {
    Ok(match block.full_name().as_str() {
        "import.file" => ModuleSource::File(decode_block::<ImportFile>(block, scope)?.0),
        "import.string" => ModuleSource::Text(decode_block::<ImportString>(block, scope)?.0),
        "import.git" => ModuleSource::Git(Box::new(decode_block(block, scope)?)),
        _ => ModuleSource::Http(Box::new(decode_block(block, scope)?)),
    })
}

/// Fetches the module of one `import` block from the network.
struct Fetcher {
    id: String,
    source: Source,
}

enum Source {
    Http(Box<PolledUrl>, HttpClient),
    /// The repository, and the folder in which it is kept.
    Git(Box<GitModule>, PathBuf),
}

impl Fetcher {
    /// Returns `None` if the module is not on the network.
    fn of(id: &str, module_source: &ModuleSource, storage: &Path) -> Option<Fetcher> {
        let source = match module_source {
            ModuleSource::Http(request) => Source::Http(request.clone(), request.client()),
            ModuleSource::Git(module) => Source::Git(module.clone(), storage.join(id)),
            ModuleSource::File(_) | ModuleSource::Text(_) => return None,
        };
        Some(Fetcher {
            id: id.to_owned(),
            source,
        })
    }

    /// Returns the time between two requests, or `None` if there is only one.
    fn every(&self) -> Option<Duration> {
        let every = match &self.source {
            Source::Http(request, _) => request.poll_frequency,
            Source::Git(module, _) => module.pull_frequency,
        };
        Some(every).filter(|every| !every.is_zero())
    }

    async fn fetch(&self) -> anyhow::Result<Texts> {
        match &self.source {
            Source::Http(request, client) => Ok(vec![(
                ShownUrl(&request.url).to_string(),
                request.fetch(client).await?.into(),
            )]),
            Source::Git(module, folder) => {
                let (module, folder) = (module.clone(), folder.clone());
                let (texts, trouble) = blocking(move || module.fetch(&folder)).await?;
                if let Some(error) = trouble {
                    self.warn(&error);
                }
                Ok(texts)
            }
        }
    }

    fn warn(&self, error: &anyhow::Error) {
        let error = format!("{error:#}");
        tracing::warn!(
            import = self.id,
            error,
            "cannot fetch a module; its previous version stays in use"
        );
    }
}

async fn poll(fetcher: Fetcher, every: Duration, mut known: Arc<Texts>, changes: Arc<Changes>) {
    let mut pause = every;
    loop {
        tokio::time::sleep(pause).await;
        let (fetched, asked) = with_asked_pause(std::pin::pin!(fetcher.fetch())).await;
        pause = every.max(asked);
        match fetched {
            Ok(texts) if texts == *known => {}
            Ok(texts) => {
                known = Arc::new(texts.clone());
                changes.note(|news| drop(news.imports.insert(fetcher.id.clone(), texts)));
            }
            Err(error) => fetcher.warn(&error),
        }
    }
}
