//! The marked value is passed without the type secret: in URLs, parameters, files and responses, and without its quotes.
//! The value must reach its server, and must appear on no page, in no stream, in no output of a command and in no folder's name.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::*;

/// The line that follows the attribute that a block was written for.
const HERE: &str = "// here\n";

/// Values that pass through expressions, modules, rules and labels. `FOLDER` has the files.
const COMPUTED: &str = r#"
livedebugging {
  enabled = true
}
local.file "plain" {
  filename = "FOLDER/plain"
}
local.file "json" {
  filename = "FOLDER/json"
}
remote.http "plain" {
  url    = "http://SERVER/content"
  method = "POST"
  body   = `{"password": "hushhush"}`
}
import.http "library" {
  url = "http://me:hushhush@SERVER/module?key=hushhush"
}
library.writer "a" {
  user = string.trim_space(remote.http.plain.content)
}
foreach "listed" {
  collection = encoding.from_json(local.file.json.content).keys
  var        = "key"
  template {
    loki.write "a" {
      endpoint {
        url = "http://SERVER/push"
        basic_auth {
          username = key
        }
      }
    }
  }
}
foreach "written" {
  collection = ["http://SERVER/push?key=hushhush"]
  var        = "url"
  template {
    loki.write "a" {
      endpoint {
        url = url
      }
    }
  }
}
prometheus.exporter.blackbox "probes" {
  config = "modules: {http: {prober: http}, tcp: {prober: tcp}}"
  target {
    name    = "query"
    module  = "http"
    address = "http://SERVER/probed?key=hushhush"
  }
  target {
    name    = "wrong"
    module  = "tcp"
    address = "http://me:hushhush@SERVER/?key=hushhush"
  }
}
discovery.relabel "rules" {
  targets = array.concat(prometheus.exporter.blackbox.probes.targets, [
    {"__address__" = "SERVER", "__param_label" = local.file.plain.content, "owner" = "oncall:ops@example.test"},
    {"__address__" = "SERVER", "__metrics_path__" = "/path?key=hushhush"},
    {"__address__" = "SERVER", "__param_target" = "me:hushhush@SERVER"},
    {"__address__" = "SERVER/wrong?key=hushhush"},
  ])
  rule {
    target_label = "__param_rule"
    replacement  = "hushhush"
  }
  rule {
    source_labels = ["__param_target"]
    regex         = "(.+)"
    target_label  = "instance"
  }
}
prometheus.scrape "all" {
  targets         = discovery.relabel.rules.output
  params          = {"key" = ["hushhush"]}
  scrape_interval = "500ms"
  scrape_timeout  = "500ms"
  forward_to      = [prometheus.remote_write.out.receiver, otelcol.receiver.prometheus.out.receiver]
}
pyroscope.scrape "all" {
  targets         = [{"__address__" = "SERVER", "service_name" = "a"}]
  params          = {"key" = ["hushhush"]}
  scrape_interval = "2s"
  forward_to      = [pyroscope.write.out.receiver]
}
pyroscope.write "out" {
  endpoint {
    url = "http://SERVER/?key=hushhush"
  }
}
prometheus.remote_write "out" {
  endpoint {
    url = "http://me:hushhush{ \\x@SERVER/a/../written?key=" + local.file.plain.content
    queue_config {
      batch_send_deadline = "100ms"
    }
  }
}
otelcol.receiver.prometheus "out" {
  output {
    metrics = [otelcol.exporter.otlphttp.out.input]
  }
}
otelcol.exporter.otlphttp "out" {
  metrics_endpoint = "http://SERVER/otlp?key=hushhush"
  client {
    endpoint = "http://SERVER"
  }
}
"#;

const MODULE: &str = r#"
declare "writer" {
  argument "user" { }
  loki.write "a" {
    endpoint {
      url = "http://SERVER/push"
      basic_auth {
        username = "user-" + argument.user.value
      }
    }
  }
}
"#;

/// Answers all requests, or refuses all but those that a configuration needs to load.
#[derive(Default)]
struct Backend {
    is_failing: AtomicBool,
    heads: Mutex<BTreeSet<String>>,
}

impl Handler for Backend {
    async fn handle(
        &self,
        _: SocketAddr,
        request: http::Request<hyper::body::Incoming>,
    ) -> Result<http::Response<Body>, HangUp> {
        let head = format!("{} {:?}\n", request.uri(), request.headers());
        self.heads.lock().expect("no panic").insert(head);
        let host = request.headers().get("host");
        let host = host.and_then(|host| host.to_str().ok()).unwrap_or_default();
        Ok(match request.uri().path() {
            "/content" => answer(200, MARK),
            "/module" => answer(200, MODULE.replace("SERVER", host)),
            _ if self.is_failing.load(Ordering::Relaxed) => {
                answer(404, format!("Cannot serve {}", request.uri()))
            }
            "/token" => answer(200, r#"{"access_token": "hushhush"}"#),
            "/metrics" | "/path" => answer(200, "a 1\n"),
            _ => answer(200, r#"{"data": {}}"#),
        })
    }
}

/// Returns the blocks in which the wanted attribute has the result of `change` for its usual value.
fn changed_blocks(is_wanted: Wanted, change: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let changed = |block: String| {
        let (before, after) = block.split_once(HERE)?;
        let (before, value) = before.rsplit_once(" = ")?;
        Some(format!("{before} = {}\n{after}", change(value.trim())?))
    };
    let blocks = blocks_with(is_wanted, HERE).into_iter();
    blocks.filter_map(changed).collect()
}

/// Returns a block for each URL of each component, with this text instead of its server.
fn blocks_with_url(instead: &str) -> Vec<String> {
    let blocks = changed_blocks(
        |_, type_name| matches!(type_name, "string" | "secret"),
        |value| {
            let is_url = value.starts_with("\"http://") && value.contains("SERVER");
            is_url.then(|| format!("\"http://{instead}\""))
        },
    );
    assert!(blocks.len() > 50, "{} URLs", blocks.len());
    blocks
}

/// Checks a configuration without running it, and searches the errors.
fn check(folder: &Path, text: &str) -> Result<(), String> {
    let path = folder.join("checked.alloy");
    std::fs::write(&path, text.replace("SERVER", "127.0.0.1:1")).expect("writable");
    let checked = Checked::load(&path, &registrations(), "host").map(drop);
    checked.inspect_err(|error| assert_hidden(text, error.as_bytes()))
}

fn command(arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_alloy"));
    let output = command.args(arguments).output().expect("it runs");
    let text = [output.stdout, output.stderr].concat();
    assert_ne!(output.status.code(), Some(2), "{arguments:?}");
    assert_hidden(&arguments.join(" "), &text);
    String::from_utf8_lossy(&text).into_owned()
}

/// Reads a stream until it has the expected text and then pauses, or has gone on for a second.
fn search_stream(address: SocketAddr, path: &str, expected: &str) {
    let mut stream = TcpStream::connect(address).expect("it listens");
    let pause = Duration::from_millis(300);
    stream.set_read_timeout(Some(pause)).expect("a time");
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").expect("it reads");
    let (started, mut text, mut buffer) = (Instant::now(), String::new(), [0; 1 << 16]);
    while !text.contains(expected) || started.elapsed() < Duration::from_secs(1) {
        assert!(started.elapsed() < PATIENCE, "{path}: {text}");
        let bytes = stream.read(&mut buffer).unwrap_or_default();
        text += &String::from_utf8_lossy(&buffer[..bytes]);
    }
    assert_hidden(path, text.as_bytes());
}

fn search_names(folder: &Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        assert_hidden("the storage folder", entry.file_name().as_encoded_bytes());
        search_names(&entry.path());
    }
}

fn search_everywhere(agent: &Agent, folder: &Path) {
    agent.search();
    search_names(folder);
    let url = format!("--url=http://{}", agent.address);
    command(&["doctor", &url]);
    command(&["cluster", "status", &url]);
    command(&["cluster", "owners", "--json", &url]);
    command(&["validate", agent.config.to_str().expect("UTF-8")]);
}

#[test]
fn a_password_that_needs_escaping_is_refused_in_every_url() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for sign in ["/", "?", "#"] {
        for block in blocks_with_url(&format!("me:{MARK}{sign}{MARK}@SERVER")) {
            let error = check(folder.path(), &block).expect_err(&block);
            assert!(error.contains("escape the password"), "{block}{error}");
        }
    }
}

#[test]
fn a_secret_without_its_quotes_is_not_shown() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let is_secret: Wanted = |_, type_name| type_name.ends_with("secret");
    let blocks = changed_blocks(is_secret, |_| Some("VALUE".to_owned()));
    let mistakes = [
        " = hushhush",
        ": hushhush",
        " hushhush",
        " = 1hushhush",
        " = hushhush.hushhush-hushhush",
        " = Bearer hushhush",
        " = $hushhush",
        " = sys.env(hushhush)",
        " = \"hushhush\nhushhush\"",
    ];
    for (block, mistake) in blocks.iter().zip(mistakes.iter().cycle()) {
        let error = check(folder.path(), &block.replace(" = VALUE", mistake)).expect_err(block);
        let line = block.lines().position(|line| line.contains("VALUE"));
        let place = format!("checked.alloy:{}:", line.expect("a line") + 1);
        assert!(error.contains(&place), "{error}");
    }
    let path = folder.path().join("command.alloy");
    for mistake in mistakes {
        std::fs::write(&path, blocks[0].replace(" = VALUE", mistake)).expect("writable");
        let path = path.to_str().expect("UTF-8");
        assert!(command(&["validate", "--json", path]).contains("\"line\""));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credential_that_is_no_secret_by_its_type_reaches_its_server_and_nothing_else() {
    let backend = Arc::new(Backend::default());
    let server = Server::start(([127, 0, 0, 1], 0).into(), backend.clone());
    let server = server.await.expect("a free port");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (folder, address) = (folder.path(), server.address());
    std::fs::write(folder.join("plain"), MARK).expect("writable");
    std::fs::write(folder.join("json"), r#"{"keys": ["hushhush"]}"#).expect("writable");
    let in_folder = |text: &str| text.replace("FOLDER", folder.to_str().expect("UTF-8"));
    let computed = in_folder(COMPUTED);
    let ways = [
        blocks_with_url(&format!("{MARK}:{MARK}@SERVER")),
        blocks_with_url(&format!("SERVER/token?key={MARK}")),
        changed_blocks(
            |name, _| name.ends_with("_file"),
            |_| Some(in_folder("\"FOLDER/plain\"")),
        ),
    ];
    let agent = Agent::start(folder);
    let has_got = |parts: &[&str]| {
        let heads = backend.heads.lock().expect("no panic");
        let has_all = |head: &String| parts.iter().all(|part| head.contains(part));
        heads.iter().any(has_all)
    };
    for is_failing in [false, true] {
        backend.is_failing.store(is_failing, Ordering::Relaxed);
        for mut blocks in ways.clone() {
            blocks.retain(|block| check(folder, block).is_ok());
            assert!(blocks.len() > 10, "{blocks:?}");
            backend.heads.lock().expect("no panic").clear();
            agent.load_most(&blocks, &computed, address);
            until("the values reach the server", [&agent.process], || {
                // The password is `hushhush{ \x`.
                has_got(&["/a/../written?key=hushhush", "bWU6aHVzaGh1c2h7IFx4"])
                    && has_got(&["/metrics?key=hushhush&label=hushhush&rule=hushhush"])
                    && has_got(&["/probed?key=hushhush"])
                    && has_got(&["/debug/pprof/", "key=hushhush"])
            });
            search_everywhere(&agent, folder);
        }
    }
    search_stream(agent.address, "/api/v0/events", "data:");
    for id in [
        "discovery.relabel.rules",
        "prometheus.exporter.blackbox.probes",
        "prometheus.remote_write.out",
    ] {
        let path = format!("/api/v0/web/debug/{id}");
        search_stream(agent.address, &path, "event: item");
    }

    let page = |path: &str| String::from_utf8_lossy(&get(agent.address, path)).into_owned();
    let targets = page("/targets");
    assert!(targets.contains("oncall:ops@example.test"), "{targets}");
    assert!(targets.contains(&format!("http://{address}/path?key=(secret)")));
    assert!(page("/component/local.file.plain").contains("content = (8 bytes)"));
    assert!(page("/targets?search=hushh").contains("No target matches"));

    let wrong = "prometheus.scrape \"wrong\" {\ntargets = []\nforward_to = []\n\
                 scrape_interval = local.file.plain.content\n}\n";
    let error = agent.load(&(computed + wrong), address);
    assert!(error.contains("(8 bytes) is not a duration"), "{error}");
}
