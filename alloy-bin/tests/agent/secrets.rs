//! A marked value is in every secret argument of every component, and in URLs. No page, API answer, metric, log line or
//! support bundle shows it, whether the configuration works or not, and no redirect takes it to another origin.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};

use alloy_bin::components::registrations;
use alloy_bin::testing::process::{Flags, Process, free_addresses};
use alloy_bin::testing::server::{Body, Handler, HangUp, Server, answer};
use alloy_bin::testing::wait::{PATIENCE, until};
use alloy_config::{AskedBody, Fallback, What};
use alloy_graph::Checked;

mod ordinary_ways;

const MARK: &str = "hushhush";
/// Passwords in URLs that are no secrets by their type. `SERVER` is the address of a server that redirects all requests.
const URLS: &str = r#"
prometheus.exporter.blackbox "urls" {
  config  = "modules: {http: {prober: http, http: {headers: {Cookie: probed, X-Key: probed}}}}"
  targets = [
    {name = "a", module = "http", address = "http://me:hushhush@SERVER/a"},
    {name = "b", module = "http", address = "me:hushhush@SERVER"},
    {name = "c", module = "http", address = "http://hushhush@SERVER/c"},
  ]
}
prometheus.scrape "urls" {
  targets         = array.concat(prometheus.exporter.blackbox.urls.targets, [{"__address__" = "me:hushhush@SERVER"}])
  scrape_interval = "500ms"
  scrape_timeout  = "500ms"
  forward_to      = []
}
foreach "urls" {
  collection = ["me:hushhush@(SERVER)/"]
  var        = "each"
  template {
    prometheus.exporter.mysql "a" {
      data_source_name = each
    }
  }
}
"#;

/// Arguments that are not required, but without which a component is invalid or listens on a fixed port.
const NEEDED: [&str; 13] = [
    "username",
    "client_id",
    "region",
    "client",
    "output",
    "otlp",
    "listener",
    "address",
    "listen_address",
    "listen_port",
    "resolver",
    "static",
    "hostnames",
];

/// A certificate and its key.
static PEM: LazyLock<[String; 2]> = LazyLock::new(|| {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    [made.cert.pem(), made.signing_key.serialize_pem()]
});

/// A choice of attributes by their names and types.
type Wanted = fn(&str, &str) -> bool;

/// Returns the paths of the wanted attributes.
fn find_paths<'a>(
    body: &'a AskedBody,
    is_wanted: Wanted,
    above: &[&'a str],
    paths: &mut BTreeSet<Vec<&'a str>>,
) {
    for asked in body.asked.iter().filter(|asked| !asked.is_refused) {
        let path = [above, &[asked.name.as_str()]].concat();
        match &asked.what {
            What::Attribute { type_name, .. } if is_wanted(&asked.name, type_name) => {
                paths.insert(path);
            }
            What::Block(inner) => find_paths(inner, is_wanted, &path, paths),
            _ => {}
        }
    }
}

/// Writes a body with the secret at this path, followed by `beside`, and with all that the body needs. All addresses are
/// on loopback.
fn write_body(body: &AskedBody, path: &[&str], beside: &str) -> String {
    let (mut text, mut written) = (String::new(), BTreeSet::new());
    let target = path.first().copied().unwrap_or_default();
    let has = |name: &str| body.asked.iter().any(|asked| asked.name == name);
    let partners: &[&str] = match target {
        "cert_pem" | "key_pem" | "ca_pem" | "client_ca_pem" => &["cert_pem", "key_pem"],
        "access_key" | "secret_key" => &["access_key", "secret_key"],
        "proxy_connect_header" => &["proxy_url"],
        _ => &[],
    };
    for asked in body
        .asked
        .iter()
        .filter(|asked| !asked.is_refused && written.insert(&asked.name))
    {
        let name = asked.name.as_str();
        let is_address = ["url", "endpoint", "host", "api_server", "token_url"].contains(&name)
            || name == "server" && !matches!(asked.what, What::Block(_));
        let is_needed = is_address
            || partners.contains(&name)
            || NEEDED.contains(&name)
            || name == "protocol" && matches!(asked.what, What::Block(_))
            || name == "client_secret" && has("token_url");
        match &asked.what {
            What::Block(inner) if name == target => {
                text += &format!("{name} {{\n{}}}\n", write_body(inner, &path[1..], beside))
            }
            What::Block(inner) if is_needed => {
                text += &format!("{name} {{\n{}}}\n", write_body(inner, &[], ""))
            }
            What::Attribute { type_name, default }
                if name == target || is_needed || *default == Fallback::Required =>
            {
                text += &format!(
                    "{name} = {}\n{}",
                    value(name, type_name),
                    if name == target { beside } else { "" }
                );
            }
            _ => {}
        }
    }
    text
}

fn value(name: &str, type_name: &str) -> String {
    match (name, type_name) {
        ("proxy_url", _) => format!("\"http://me:{MARK}@SERVER\""),
        ("data_source_name", _) => format!("\"me:{MARK}@(SERVER)/\""),
        ("data_source_names", _) => format!("[\"postgresql://me:{MARK}@SERVER/\"]"),
        ("redis_addr", _) => format!("\"redis://me:{MARK}@SERVER\""),
        ("token_url", _) => "\"http://SERVER/token\"".to_owned(),
        ("url" | "endpoint" | "host" | "api_server" | "server", _) => {
            "\"http://SERVER\"".to_owned()
        }
        ("metrics_endpoint" | "logs_endpoint" | "traces_endpoint", _) => {
            "\"http://SERVER\"".to_owned()
        }
        // Readers of PEM skip the text in front of it.
        ("key_pem", _) => format!("`{MARK}\n{}`", PEM[1]),
        ("cert_pem" | "ca_pem" | "client_ca_pem", "string") => format!("`{}`", PEM[0]),
        ("cert_pem" | "ca_pem" | "client_ca_pem", _) => format!("`{MARK}\n{}`", PEM[0]),
        ("config", _) => format!("\"modules: {{a: {{prober: http}}}} # {MARK}\""),
        ("listen_address", _) => "\"127.0.0.1\"".to_owned(),
        ("listen_port", _) => "0".to_owned(),
        ("hostnames", _) => "[\"SERVER\"]".to_owned(),
        ("address", _) => "\"127.0.0.1:0\"".to_owned(),
        (_, "map(secret)") => format!("{{\"x-a\" = \"{MARK}\"}}"),
        (_, "map(list(secret))") => format!("{{\"x-a\" = [\"{MARK}\"]}}"),
        (_, kind) if kind.ends_with("secret") => format!("\"{MARK}\""),
        (_, kind) if kind.starts_with("list(") => "[]".to_owned(),
        ("role", _) => "\"pod\"".to_owned(),
        _ => "\"a\"".to_owned(),
    }
}

/// Returns a block for each secret argument of each component.
fn blocks(beside: &str) -> Vec<String> {
    blocks_with(|_, type_name| type_name.contains("secret"), beside)
}

/// Returns a block for each wanted attribute of each component.
fn blocks_with(is_wanted: Wanted, beside: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    for registration in registrations() {
        let (body, mut paths) = (registration.arguments(), BTreeSet::new());
        find_paths(&body, is_wanted, &[], &mut paths);
        for path in paths {
            let (name, label) = (registration.name(), blocks.len());
            let mut body = write_body(&body, &path, beside);
            if name.starts_with("otelcol.receiver.") {
                body = body.replace("http://SERVER", "127.0.0.1:0");
            } else if name.ends_with(".rules.kubernetes") {
                body = body.replace("127.0.0.1:0", "http://SERVER");
            } else if name == "discovery.dockerswarm" {
                body = body.replace("\"pod\"", "\"nodes\"");
            } else if name == "discovery.azure" && path[0] != "oauth" {
                body += "managed_identity { }\n";
            }
            blocks.push(format!("{name} \"s{label}\" {{\n{body}}}\n"));
        }
    }
    blocks
}

fn get(address: SocketAddr, path: &str) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a time");
    stream
        .write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())
        .expect("it reads");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("it answers");
    answer
}

fn assert_hidden(place: &str, text: &[u8]) {
    let text = String::from_utf8_lossy(text);
    if let Some(at) = text.find(MARK) {
        let before = &text[text.floor_char_boundary(at.saturating_sub(300))..at];
        panic!("{place} shows a secret: {before}{MARK}");
    }
}

/// Records the heads of requests, and redirects them if it has another server.
struct Origin {
    next: Option<SocketAddr>,
    heads: Mutex<Vec<String>>,
}

impl Handler for Origin {
    async fn handle(
        &self,
        _: SocketAddr,
        request: http::Request<hyper::body::Incoming>,
    ) -> Result<http::Response<Body>, HangUp> {
        self.heads.lock().expect("no panic").push(format!(
            "{} {:?}",
            request.uri(),
            request.headers()
        ));
        if request.uri().path() == "/token" {
            return Ok(answer(200, r#"{"access_token": "probed"}"#));
        }
        let Some(next) = self.next else {
            return Ok(answer(200, r#"{"data": {}}"#));
        };
        let mut response = answer(307, "");
        let location = format!("http://{next}{}", request.uri().path());
        response
            .headers_mut()
            .insert("location", location.parse().expect("a URL"));
        Ok(response)
    }
}

async fn origin(next: Option<SocketAddr>) -> Server<Origin> {
    Server::start(
        ([127, 0, 0, 1], 0).into(),
        Arc::new(Origin {
            next,
            heads: Mutex::default(),
        }),
    )
    .await
    .expect("a free port")
}

/// An agent whose configuration is replaced.
struct Agent {
    process: Process,
    address: SocketAddr,
    config: PathBuf,
    log: PathBuf,
}

impl Agent {
    fn start(folder: &Path) -> Self {
        let (address, config) = (
            free_addresses(1).expect("a free port")[0],
            folder.join("config.alloy"),
        );
        std::fs::write(&config, "").expect("writable");
        let flags = Flags {
            config: config.clone(),
            folder: folder.to_owned(),
            name: "one",
            address,
            join: &[],
        };
        let start = crate::no_clouds::start_without_clouds(&flags);
        let (log, process) = (start.log.clone(), Process::start(start).expect("it starts"));
        until("it is ready", [&process], || process.is_ready());
        Agent {
            process,
            address,
            config,
            log,
        }
    }

    /// Loads a configuration, and returns the answer.
    fn load(&self, text: &str, server: SocketAddr) -> String {
        let text = format!("logging {{\nlevel = \"debug\"\n}}\n{text}")
            .replace("SERVER", &server.to_string());
        let new = self.config.with_extension("new");
        std::fs::write(&new, text)
            .and_then(|()| std::fs::rename(&new, &self.config))
            .expect("writable");
        let answer = get(self.address, "/-/reload");
        assert_hidden("the answer to a reload", &answer);
        String::from_utf8_lossy(&answer).into_owned()
    }

    /// Loads `always` with the blocks, except those that are refused. Returns the errors of these.
    fn load_most(&self, blocks: &[String], always: &str, server: SocketAddr) -> Vec<String> {
        let (mut running, mut refused) = (blocks.to_vec(), Vec::new());
        loop {
            let answer = self.load(&(running.concat() + always), server);
            if answer.contains("config reloaded") {
                return refused;
            }
            let text = std::fs::read_to_string(&self.config).expect("readable");
            let line = answer.lines().find_map(|line| {
                line.strip_prefix("Error: ")?
                    .split(':')
                    .nth(1)?
                    .parse()
                    .ok()
            });
            let headers = text
                .lines()
                .take(line.expect("a place"))
                .filter(|line| line.ends_with("\" {") && !line.starts_with(' '));
            let (header, before) = (headers.last().expect("a block"), running.len());
            running.retain(|block| !block.starts_with(header));
            assert!(running.len() < before, "{answer}");
            refused.push(answer);
        }
    }

    /// Searches the API, the log, the support bundle, and all pages that links lead to. Returns the number of pages.
    fn search(&self) -> usize {
        let api = [
            "/api/v0/problems",
            "/api/v0/web/components",
            "/api/v0/cluster/members",
            "/api/v0/cluster/ownership",
        ];
        let mut open: Vec<String> = ["/", "/metrics", "/-/healthy"]
            .iter()
            .chain(&api)
            .map(|path| (*path).to_owned())
            .collect();
        let components = self
            .process
            .get("/api/v0/web/components")
            .expect("it answers");
        for component in serde_json::from_str::<Vec<serde_json::Value>>(&components).expect("JSON")
        {
            open.push(format!(
                "/api/v0/web/components/{}",
                component["localID"].as_str().expect("an id")
            ));
        }
        let mut seen = BTreeSet::new();
        while let Some(path) = open.pop() {
            if !seen.insert(path.clone()) {
                continue;
            }
            let page = get(self.address, &path);
            assert_hidden(&path, &page);
            let page = String::from_utf8_lossy(&page);
            let links = page
                .split("href=\"")
                .skip(1)
                .filter_map(|rest| rest.split(['"', '#']).next());
            open.extend(
                links
                    .filter(|link| link.starts_with('/') && !link.starts_with("/-/"))
                    .map(|link| link.replace("&amp;", "&")),
            );
        }
        let bundle = get(self.address, "/-/support?duration=1");
        let files = unzipped(&bundle);
        assert!(files.len() > 5, "{} files", files.len());
        files
            .iter()
            .for_each(|file| assert_hidden("the support bundle", file));
        assert_hidden("the log", &std::fs::read(&self.log).expect("readable"));
        seen.len()
    }
}

/// Returns the name and the content of each file in a ZIP archive.
fn unzipped(answer: &[u8]) -> Vec<Vec<u8>> {
    let mut rest = &answer[answer
        .windows(4)
        .position(|start| start == b"PK\x03\x04")
        .expect("an archive")..];
    let mut files = Vec::new();
    while rest.starts_with(b"PK\x03\x04") {
        let number = |at: usize, bytes: usize| {
            rest[at..at + bytes]
                .iter()
                .rev()
                .fold(0, |sum, byte| sum << 8 | usize::from(*byte))
        };
        let (start, length) = (30 + number(26, 2) + number(28, 2), number(18, 4));
        let mut file = rest[30..start].to_vec();
        flate2::read::DeflateDecoder::new(&rest[start..start + length])
            .read_to_end(&mut file)
            .expect("deflate");
        files.push(file);
        rest = &rest[start + length..];
    }
    files
}

#[test]
fn a_typing_error_beside_a_secret_does_not_show_it() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("broken.alloy");
    for beside in [
        "typo = 1\n",
        "typo = = 1\n",
        &format!("// {MARK}\ntypo = coalesce(\"{MARK}\")\n"),
    ] {
        for block in blocks(beside) {
            std::fs::write(&path, &block).expect("writable");
            let Err(error) = Checked::load(&path, &registrations(), "host") else {
                panic!("{block}")
            };
            assert!(error.contains("typo"), "{error}");
            assert_hidden(&block, error.as_bytes());
        }
    }
    let agent = Agent::start(folder.path());
    assert!(
        agent
            .load(
                &(blocks("typo = 1\n")[..10].concat() + URLS + "typo = 1"),
                agent.address
            )
            .contains("typo")
    );
    agent.search();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_agent_shows_no_secret_and_sends_none_to_another_origin() {
    let other = origin(None).await;
    let first = origin(Some(other.address())).await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let agent = Agent::start(folder.path());
    let heads = |server: &Server<Origin>| server.handler().heads.lock().expect("no panic").concat();
    let all = blocks("");
    assert!(all.len() > 200, "{} secret arguments", all.len());
    let mut refused = Vec::new();
    // The time for a page grows with the number of components.
    for part in all.chunks(70) {
        // A few arguments are valid only with others that this test does not write. Their errors are searched instead.
        let errors = agent.load_most(part, URLS, first.address());
        until("the probe is redirected", [&agent.process], || {
            heads(&other).contains("Blackbox")
        });
        assert!(agent.search() > part.len() - errors.len());
        refused.extend(errors);
        assert!(refused.len() < all.len() / 10, "{refused:#?}");
    }
    println!(
        "{} of {} arguments were refused: {refused:#?}",
        refused.len(),
        all.len()
    );
    for secret in [MARK, "probed", "authorization"] {
        assert!(
            heads(&first).contains(secret) && !heads(&other).contains(secret),
            "{secret}"
        );
    }
}
