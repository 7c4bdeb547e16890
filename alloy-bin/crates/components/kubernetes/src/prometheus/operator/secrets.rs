//! Reads the Secrets and ConfigMaps that monitors refer to. They are read one by one, so the
//! permission to `get` them is sufficient.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use serde::Deserialize;
use tokio::time::Instant;

use alloy_config::Secret;
use alloy_kube_client::{Api, Contents, DataKind, Problem};

/// The time after which an existing object is read again, and the time after which a missing one
/// is.
const AGAIN: Duration = Duration::from_secs(60);
const AGAIN_IF_MISSING: Duration = Duration::from_secs(10);

/// The timeout for reading one object.
const PATIENCE: Duration = Duration::from_secs(10);

/// The objects that were read, and those that are needed.
#[derive(Default)]
pub(super) struct Secrets {
    known: BTreeMap<Place, CachedContents>,
    wanted: Mutex<BTreeSet<Place>>,
    lookups: AtomicU64,
}

/// The location of an object: its kind, the namespace, and the name.
type Place = (DataKind, String, String);

struct CachedContents {
    content: Result<BTreeMap<String, Secret>, String>,
    until: Instant,
}

/// A reference to a key of a Secret or a ConfigMap.
#[derive(Deserialize, Default)]
#[serde(default)]
pub(super) struct Reference {
    pub(super) name: String,
    key: String,
}

/// A reference to a key of either a Secret or a ConfigMap.
#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct EitherReference {
    secret: Option<Reference>,
    config_map: Option<Reference>,
}

impl Secrets {
    /// Returns the value of a key in a Secret.
    pub(super) fn secret(&self, namespace: &str, reference: &Reference) -> Result<String, String> {
        self.value(DataKind::Secret, namespace, reference)
    }

    /// Returns the value of a key in a Secret or a ConfigMap, or `None` if there is no reference.
    pub(super) fn either(
        &self,
        namespace: &str,
        reference: &EitherReference,
    ) -> Result<Option<String>, String> {
        let EitherReference { secret, config_map } = reference;
        let secret = secret
            .as_ref()
            .map(|reference| self.value(DataKind::Secret, namespace, reference));
        let config_map = config_map.as_ref();
        let config_map =
            config_map.map(|reference| self.value(DataKind::ConfigMap, namespace, reference));
        secret.or(config_map).transpose()
    }

    /// Returns the number of values that were asked for so far.
    pub(super) fn lookups(&self) -> u64 {
        self.lookups.load(Relaxed)
    }

    fn value(
        &self,
        kind: DataKind,
        namespace: &str,
        reference: &Reference,
    ) -> Result<String, String> {
        let Reference { name, key } = reference;
        let place = (kind, namespace.to_owned(), name.clone());
        self.lookups.fetch_add(1, Relaxed);
        let known = self.known.get(&place);
        self.wanted
            .lock()
            .expect("no code panics while holding it")
            .insert(place);
        let kind = kind.plural();
        let content = match known.map(|known| &known.content) {
            None => return Err(format!("{kind} {namespace}/{name}: is not read yet")),
            Some(Err(problem)) => return Err(format!("{kind} {namespace}/{name}: {problem}")),
            Some(Ok(content)) => content,
        };
        let value = content.get(key).map(|value| value.expose().to_owned());
        value.ok_or_else(|| format!("{kind} {namespace}/{name}: has no key {key:?}"))
    }

    /// Clears the list of needed objects before their monitors are evaluated again. The next refresh
    /// removes the objects that are no longer needed.
    pub(super) fn begin_anew(&mut self) {
        self.wanted
            .get_mut()
            .expect("no code panics while holding it")
            .clear();
    }

    /// Reads the needed objects that are unknown or out of date. Returns true if anything has
    /// changed.
    pub(super) async fn refresh(&mut self, api: &Api) -> bool {
        let wanted = self
            .wanted
            .get_mut()
            .expect("no code panics while holding it")
            .clone();
        self.known.retain(|place, _| wanted.contains(place));
        let (mut has_changed, mut is_away) = (false, false);
        for place in wanted {
            let before = self.known.get(&place);
            if before.is_some_and(|known| known.until > Instant::now()) {
                continue;
            }
            // If the server does not answer one request, the others are not sent, so that nobody
            // has to wait for their timeouts.
            let content = match is_away {
                true => Err(("the API server does not answer".to_owned(), true)),
                false => {
                    let late = |_| Err(("the API server does not answer".to_owned(), true));
                    tokio::time::timeout(PATIENCE, read(api, &place))
                        .await
                        .unwrap_or_else(late)
                }
            };
            is_away |= matches!(content, Err((_, true)));
            // Known content stays valid while the server can't be reached.
            let content = match (content, before) {
                (
                    Err((_, true)),
                    Some(CachedContents {
                        content: Ok(content),
                        ..
                    }),
                ) => Ok(content.clone()),
                (content, _) => content.map_err(|(problem, _)| problem),
            };
            has_changed |= before.is_none_or(|known| known.content != content);
            let again = if content.is_ok() && !is_away {
                AGAIN
            } else {
                AGAIN_IF_MISSING
            };
            self.known.insert(
                place,
                CachedContents {
                    content,
                    until: Instant::now() + again,
                },
            );
        }
        has_changed
    }

    /// Returns the time at which an object has to be read again.
    pub(super) fn until(&self) -> Option<Instant> {
        self.known.values().map(|known| known.until).min()
    }
}

/// Returns the content. An error comes with true if only the connection to the server is the
/// problem.
async fn read(api: &Api, place: &Place) -> Result<BTreeMap<String, Secret>, (String, bool)> {
    let (kind, namespace, name) = place;
    let contents =
        Contents::get(api, *kind, namespace, name)
            .await
            .map_err(|problem: Problem| {
                let is_of_the_way = problem.code().is_none_or(|code| code >= 500 || code == 429);
                (problem.to_string(), is_of_the_way)
            })?;
    Ok(contents.texts(*kind))
}

#[cfg(test)]
impl Secrets {
    /// Returns the Secrets and ConfigMaps of a test table.
    pub(super) fn of(table: &serde_json::Value) -> Self {
        let mut secrets = Secrets::default();
        for kind in [DataKind::Secret, DataKind::ConfigMap] {
            for object in table[kind.plural()].as_array().into_iter().flatten() {
                let contents: Contents =
                    serde_json::from_value(object.clone()).expect("it has data");
                let text = |name: &str| {
                    object["metadata"][name]
                        .as_str()
                        .unwrap_or_default()
                        .to_owned()
                };
                let until = Instant::now() + AGAIN;
                let known = CachedContents {
                    content: Ok(contents.texts(kind)),
                    until,
                };
                secrets
                    .known
                    .insert((kind, text("namespace"), text("name")), known);
            }
        }
        secrets
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;
    use alloy_kube_client::Access;
    use alloy_testing::Scripted;

    #[tokio::test]
    async fn what_was_read_stays_good_while_nobody_can_be_asked_and_no_longer() {
        let content =
            |password: &str| format!(r#"{{"data": {{"p": "{}"}}}}"#, STANDARD.encode(password));
        let gone = r#"{"code": 404, "message": "not found"}"#.to_owned();
        // Special characters in a name are escaped, so the path can't lead to another resource.
        let path = "/api/v1/namespaces/shop/secrets/a%2F..%2Fb";
        let lines = [
            (path, 200, content("first")),
            (path, 503, "trouble".to_owned()),
            (path, 200, content("second")),
            (path, 404, gone),
        ];
        let server = Scripted::start(lines).await.unwrap();
        let api = Api::shared(&Access::at(&server.url())).unwrap();
        let mut secrets = Secrets::default();
        let reference = |key: &str| Reference {
            name: "a/../b".to_owned(),
            key: key.to_owned(),
        };
        let is_due = |secrets: &mut Secrets| {
            secrets
                .known
                .values_mut()
                .for_each(|known| known.until = Instant::now());
        };
        assert!(
            secrets
                .secret("shop", &reference("p"))
                .unwrap_err()
                .ends_with("is not read yet")
        );
        assert!(secrets.refresh(&api).await);
        assert_eq!(
            secrets.secret("shop", &reference("p")),
            Ok("first".to_owned())
        );
        assert!(
            secrets
                .secret("shop", &reference("q"))
                .unwrap_err()
                .ends_with("has no key \"q\"")
        );
        assert!(
            !secrets.refresh(&api).await,
            "it is not asked for again so soon"
        );
        for (has_changed, expected) in
            [(false, Some("first")), (true, Some("second")), (true, None)]
        {
            is_due(&mut secrets);
            assert_eq!(secrets.refresh(&api).await, has_changed);
            assert_eq!(
                secrets.secret("shop", &reference("p")).ok().as_deref(),
                expected
            );
        }
        assert!(
            secrets
                .secret("shop", &reference("p"))
                .unwrap_err()
                .contains("not found")
        );
        secrets.begin_anew();
        assert!(!secrets.refresh(&api).await);
        assert_eq!(secrets.until(), None, "what nobody asks for is forgotten");
        assert_eq!(server.mistakes(), [""; 0]);
    }
}
