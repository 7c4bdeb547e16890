//! The arguments of `prometheus.exporter.redis`, with Alloy's names and defaults.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use alloy_config::{Body, Decode, Secret, only};
use alloy_formats::telemetry::Page;
use alloy_http::{Text, TlsOptions};
use percent_encoding::percent_decode_str;

use super::address::Place;

/// The decoded block.
pub struct Arguments {
    pub(super) connection: Connection,
    pub(super) scripts: Vec<String>,
    pub(super) options: Options,
}

/// The way to the server.
pub(super) struct Connection {
    pub(super) place: Place,
    pub(super) password_file: Option<PasswordFile>,
    pub(super) tls: TlsOptions,
    pub(super) timeout: Duration,
    pub(super) sets_name: bool,
}

/// A file that each scrape reads.
#[derive(Clone)]
pub(super) enum PasswordFile {
    Plain(PathBuf),
    /// An object of JSON with the password of each address.
    Map(PathBuf),
}

/// The choice of the series.
pub(super) struct Options {
    pub(super) namespace: String,
    pub(super) config_command: String,
    pub(super) keys: BTreeSet<Keys>,
    pub(super) streams: BTreeSet<Keys>,
    pub(super) counted: BTreeSet<Keys>,
    /// Patterns of Lua whose captures name groups of keys.
    pub(super) groups: Vec<String>,
    pub(super) groups_max: usize,
    /// The number of keys that the server looks at for one `SCAN`.
    pub(super) batch: u64,
    pub(super) shows_values: bool,
    /// True if keys are checked on all masters of the server's cluster.
    pub(super) checks_cluster: bool,
    pub(super) lists_clients: bool,
    pub(super) shows_ports: bool,
    pub(super) shows_system: bool,
    pub(super) pings: bool,
}

/// A key, or a pattern for keys.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Keys {
    pub(super) database: u32,
    pub(super) text: String,
    pub(super) is_pattern: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        only(body, "is_tile38", false, "run redis_exporter for Tile38");
        // These concern only the metrics of Go's runtime.
        for name in ["include_exporter_metrics", "redis_metrics_only"] {
            body.optional(name, false);
        }
        let mut scripts: Vec<String> = body.optional("script_paths", Vec::new());
        let script: String = body.optional("script_path", String::new());
        if !script.is_empty() && !scripts.is_empty() {
            body.error_at(
                "script_paths",
                "script_path is set, too; remove one of them",
            );
        }
        scripts.extend(script.split_terminator(',').map(str::to_owned));
        Arguments {
            connection: connection(body),
            scripts,
            options: options(body),
        }
    }
}

fn connection(body: &mut Body<'_>) -> Connection {
    let address: Secret = body.required("redis_addr");
    let mut place = Place::parse(address.expose()).unwrap_or_else(|error| {
        if body.has("redis_addr") {
            body.error_at("redis_addr", error);
        }
        Place::unix("")
    });
    let user: String = body.optional("redis_user", String::new());
    let password: Secret = body.optional("redis_password", Secret::default());
    if place.user.is_empty() {
        place.user = user;
    }
    if place.password.is_empty() {
        place.password = password;
    }
    let plain = path(body, "redis_password_file").map(PasswordFile::Plain);
    let map = path(body, "redis_password_map_file").map(PasswordFile::Map);
    if plain.is_some() && map.is_some() {
        let message = "redis_password_file is set, too; remove one of them";
        body.error_at("redis_password_map_file", message);
    }
    let tls = TlsOptions {
        ca: path(body, "tls_ca_cert_file").map(Text::File),
        certificate: path(body, "tls_client_cert_file").map(Text::File),
        key: path(body, "tls_client_key_file").map(Text::File),
        insecure_skip_verify: body.optional("skip_tls_verification", false),
        ..TlsOptions::default()
    };
    if tls.certificate.is_some() != tls.key.is_some() {
        body.error("set both tls_client_cert_file and tls_client_key_file, or neither");
    }
    Connection {
        place,
        password_file: plain.or(map),
        tls,
        timeout: body.optional("connection_timeout", Duration::from_secs(15)),
        sets_name: body.optional("set_client_name", true),
    }
}

fn options(body: &mut Body<'_>) -> Options {
    let namespace = body.optional("namespace", "redis".to_owned());
    if !namespace.is_empty() && !Page::is_valid::<&str>(&namespace, &[]) {
        body.error_at(
            "namespace",
            "must consist of letters, digits and underscores",
        );
    }
    let batch = body.optional("check_key_groups_batch_size", 10_000);
    if batch == 0 {
        body.error_at("check_key_groups_batch_size", "must be above zero");
    }
    let mut both = |patterns, single| {
        let mut all = keys(body, patterns, |text| text.contains(['*', '?', '[']));
        all.append(&mut keys(body, single, |_| false));
        all
    };
    Options {
        namespace,
        keys: both("check_keys", "check_single_keys"),
        streams: both("check_streams", "check_single_streams"),
        counted: keys(body, "count_keys", |_| true),
        config_command: body.optional("config_command", "CONFIG".to_owned()),
        groups: body.optional("check_key_groups", Vec::new()),
        groups_max: body.optional::<u64>("max_distinct_key_groups", 100) as usize,
        batch,
        shows_values: body.optional("export_key_values", true),
        checks_cluster: body.optional("is_cluster", false),
        lists_clients: body.optional("export_client_list", false),
        shows_ports: body.optional("export_client_port", false),
        shows_system: body.optional("incl_system_metrics", false),
        pings: body.optional("ping_on_connect", false),
    }
}

fn path(body: &mut Body<'_>, name: &str) -> Option<PathBuf> {
    let path: String = body.optional(name, String::new());
    (!path.is_empty()).then(|| path.into())
}

/// Reads a list of keys such as `db1=queue`. As in Alloy, an element may have several, separated by commas.
fn keys(body: &mut Body<'_>, name: &str, is_pattern: fn(&str) -> bool) -> BTreeSet<Keys> {
    let (elements, mut all): (Vec<String>, _) = (body.optional(name, Vec::new()), BTreeSet::new());
    for written in elements.iter().flat_map(|element| element.split(',')) {
        let (database, text) = written.split_once('=').unwrap_or(("0", written));
        let text = text.trim().replace('+', " ");
        let text = percent_decode_str(&text).decode_utf8_lossy().into_owned();
        match database.trim().trim_start_matches("db").parse() {
            _ if text.is_empty() => {}
            Ok(database) => {
                let is_pattern = is_pattern(&text);
                all.insert(Keys {
                    database,
                    text,
                    is_pattern,
                });
            }
            Err(_) => {
                let message = format!(
                    "{written:?} names no database; write db0=key, and %3D for an equals sign in a key"
                );
                body.error_at(name, message);
            }
        }
    }
    all
}
