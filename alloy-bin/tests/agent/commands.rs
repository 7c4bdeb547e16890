//! The commands beside `alloy run`, as a shell sees them: what they print, where, and how they end.

mod offline;
mod pipeline_tests;
mod running_agent;

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use tempfile::TempDir;

/// A folder with files, and commands that run in it.
struct World(TempDir);

impl World {
    fn new(files: &[(&str, &str)]) -> World {
        let folder = tempfile::tempdir().expect("a temporary folder");
        for (name, text) in files {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("writable");
            std::fs::write(path, text).expect("writable");
        }
        World(folder)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.path().join(name)).expect("a file")
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_alloy"));
        command.args(line.split(' ')).current_dir(self.0.path());
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Exit code, standard output, standard error.
    fn run(&self, line: &str) -> (i32, String, String) {
        told(self.command(line).output().expect("it starts"))
    }

    fn check(&self, line: &str, code: i32, stdout: &str, stderr: &str) {
        let (found, out, err) = self.run(line);
        assert_eq!(
            (out.as_str(), err.as_str(), found),
            (stdout, stderr, code),
            "alloy {line}"
        );
    }
}

fn told(output: Output) -> (i32, String, String) {
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (
        output.status.code().unwrap_or(-1),
        text(output.stdout),
        text(output.stderr),
    )
}

const VALID: &str = "local.file_match \"a\" {\n\tpath_targets = []\n}\n";

#[test]
fn fmt_reads_the_encodings_that_run_reads() {
    let world = World::new(&[]);
    let files: [(&str, &[u8]); 4] = [
        ("marked", b"\xef\xbb\xbfa=1"),
        ("little", b"\xff\xfea\0=\x001\0"),
        ("big", b"\xfe\xff\0a\0=\x001"),
        ("latin", b"a=\"\xe4\""),
    ];
    for (name, bytes) in files {
        std::fs::write(world.0.path().join(name), bytes).expect("a writable folder");
    }
    world.check("fmt marked little big", 0, &"a = 1\n".repeat(3), "");
    let refusal = "latin is neither UTF-8 nor UTF-16 with a byte-order mark\n";
    world.check("fmt latin", 1, "", refusal);
}

#[test]
fn fmt_prints_writes_and_tests() {
    let world = World::new(&[
        ("a.alloy", "a=1"),
        ("b.alloy", "b = 2\n"),
        ("bad.alloy", "c = "),
    ]);
    world.check("fmt a.alloy b.alloy", 0, "a = 1\nb = 2\n", "");
    world.check(
        "fmt -t a.alloy b.alloy",
        1,
        "",
        "a.alloy is not formatted\n",
    );
    world.check("fmt --test b.alloy", 0, "", "");
    let (code, out, err) = world.run("fmt -w bad.alloy a.alloy none.alloy");
    assert!(code == 1 && out.is_empty(), "{out}");
    assert!(
        err.starts_with("Error: bad.alloy:1:4: expected an expression"),
        "{err}"
    );
    assert!(
        err.ends_with("cannot read none.alloy: No such file or directory (os error 2)\n"),
        "{err}"
    );
    assert_eq!(
        (
            world.read("a.alloy").as_str(),
            world.read("bad.alloy").as_str()
        ),
        ("a = 1\n", "c = ")
    );
    world.check("fmt -t a.alloy b.alloy", 0, "", "");
    world.check(
        "fmt -w -",
        1,
        "",
        "--write needs files; standard input cannot be written to\n",
    );
    assert_eq!(world.run("fmt -w -t a.alloy").0, 2);
    for line in ["fmt -", "fmt", "fmt --write=false"] {
        let mut child = world
            .command(line)
            .stdin(Stdio::piped())
            .spawn()
            .expect("it starts");
        child
            .stdin
            .take()
            .expect("piped")
            .write_all(b"x  =  1 // y")
            .expect("open");
        let output = child.wait_with_output().expect("it ends");
        assert_eq!(told(output), (0, "x = 1 // y\n".to_owned(), String::new()));
    }
}

#[test]
fn the_version_has_three_flags() {
    for flag in ["-v", "-V", "--version"] {
        World::new(&[]).check(
            flag,
            0,
            concat!("alloy ", env!("CARGO_PKG_VERSION"), "\n"),
            "",
        );
    }
}

#[test]
fn validate_says_of_each_configuration_whether_it_would_run() {
    let wrong = "prometheus.scrape \"a\" {\n\ttargets    = []\n\tforward_to = [loki.write.b.receiver]\n\turll       = 1\n}\n\nlogging {\n\tlevel = \"loud\"\n}\n";
    let world = World::new(&[
        ("a.alloy", VALID),
        ("folder/b.alloy", VALID),
        ("folder/c.alloy", "logging { }\n"),
        ("wrong.alloy", wrong),
    ]);
    world.check(
        "validate a.alloy folder",
        0,
        "a.alloy: valid, 1 component\nfolder: valid, 1 component\n",
        "",
    );
    let (code, out, err) = world.run("validate wrong.alloy a.alloy none.alloy");
    assert_eq!((code, out.as_str()), (1, "a.alloy: valid, 1 component\n"));
    let messages: Vec<&str> = err
        .lines()
        .filter_map(|line| line.strip_prefix("Error: "))
        .collect();
    assert_eq!(
        messages,
        [
            "wrong.alloy:3:16: component \"loki.write.b.receiver\" does not exist or is out of scope",
            "wrong.alloy:4:2: unrecognized attribute name \"urll\"",
            "wrong.alloy:8:10: level: expected one of \"error\", \"warn\", \"info\", \"debug\", got \"loud\"",
            "none.alloy:1:1: cannot read the configuration none.alloy: No such file or directory (os error 2)",
        ],
        "{err}"
    );
    let (code, out, err) = world.run("validate --format=json wrong.alloy a.alloy");
    assert_eq!(
        world.run("validate --json wrong.alloy a.alloy"),
        (code, out.clone(), err.clone())
    );
    assert_eq!((code, err.as_str()), (1, ""));
    let report: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    let (bad, good) = (&report["configurations"][0], &report["configurations"][1]);
    assert_eq!(
        good,
        &serde_json::json!({"path": "a.alloy", "valid": true, "components": 1, "diagnostics": []})
    );
    assert_eq!(bad["valid"], false);
    let level = bad["diagnostics"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|found| found["line"] == 8)
        .expect("the level");
    let expected = serde_json::json!({
        "severity": "error", "file": "wrong.alloy", "line": 8, "column": 10, "end_line": 8, "end_column": 16,
        "message": "level: expected one of \"error\", \"warn\", \"info\", \"debug\", got \"loud\"",
    });
    assert_eq!(level, &expected);
    assert_eq!(world.run("validate").0, 2);
}

/// Configurations with the arguments and blocks that Alloy documents run here unchanged.
#[test]
fn configurations_for_alloy_are_valid() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/alloy");
    let mut names: Vec<String> = std::fs::read_dir(&folder)
        .expect("the fixtures")
        .map(|file| {
            file.expect("readable")
                .file_name()
                .into_string()
                .expect("text")
        })
        .collect();
    names.sort();
    assert!(names.len() >= 6, "{names:?}");
    let output = World::new(&[])
        .command("validate")
        .current_dir(&folder)
        .args(&names)
        .output()
        .expect("it starts");
    let (code, out, err) = told(output);
    let is_note =
        |line: &str| line.starts_with("Not checked: ") || line.starts_with("Differs from Alloy: ");
    assert!(code == 0 && err.lines().all(is_note), "{out}{err}");
    assert_eq!(out.lines().count(), names.len());
}

/// What a command shows on a terminal, standard output and error together.
fn on_a_terminal(world: &World, line: &str, no_color: Option<&str>) -> String {
    let mut command = Command::new("script");
    command.args([
        "-qec",
        &format!("{} {line}", env!("CARGO_BIN_EXE_alloy")),
        "/dev/null",
    ]);
    command
        .current_dir(world.0.path())
        .stdin(Stdio::null())
        .env("TERM", "xterm")
        .env_remove("NO_COLOR");
    told(
        command
            .envs(no_color.map(|value| ("NO_COLOR", value)))
            .output()
            .expect("util-linux is there"),
    )
    .1
}

/// jemalloc lists where it has found settings.
#[cfg(feature = "jemalloc")]
#[test]
fn the_allocator_has_its_settings_however_the_program_was_built() {
    let world = World::new(&[]);
    let mut command = world.command("--version");
    let (_, _, err) = told(
        command
            .env("_RJEM_MALLOC_CONF", "confirm_conf:true")
            .output()
            .expect("it starts"),
    );
    let (_, rest) = err.split_once("global variable malloc_conf): \"").unwrap();
    let (settings, _) = rest.split_once('"').unwrap();
    assert!(settings.starts_with("narenas:2,"), "{err}");
    // It ignores the settings of its earlier versions without a message.
    for setting in settings.split(',') {
        assert!(
            err.contains(&format!("Set conf value: {setting}\n")),
            "{setting}: {err}"
        );
    }
    assert!(!err.contains("Invalid"), "{err}");
}

#[test]
fn people_at_a_terminal_see_colours_and_progress_and_programs_neither() {
    let log = Path::new(env!("CARGO_MANIFEST_DIR")).join("../alloy-wal/tests/fixtures/v1");
    let verify = format!("tools wal verify {}", log.display());
    let world = World::new(&[("bad.alloy", "a = 1")]);
    let (_, table, progress) = world.run(&verify);
    assert!(
        !table.contains('\u{1b}') && progress.is_empty(),
        "{table}{progress}"
    );
    let seen = on_a_terminal(&world, &verify, None);
    let (progress, shown) = seen
        .split_once("\r\u{1b}[K")
        .expect("progress, and its end");
    assert!(
        progress.contains("  0 % of ") && shown.contains("\u{1b}[1m"),
        "{seen:?}"
    );
    let seen = on_a_terminal(&world, &verify, Some("1"));
    assert!(
        seen.contains(" % of ") && !seen.contains("\u{1b}[1m"),
        "{seen:?}"
    );
    let (_, _, error) = world.run("validate bad.alloy");
    assert!(error.starts_with("Error: bad.alloy:1:1: "), "{error}");
    assert!(
        on_a_terminal(&world, "validate bad.alloy", None)
            .contains("Error:\u{1b}[0m bad.alloy:1:1: ")
    );
    assert!(on_a_terminal(&world, "validate bad.alloy", Some("1")).starts_with(&error[..24]));
}

#[test]
fn a_component_that_only_alloy_has_is_named_with_an_alternative() {
    let text = "prometheus.exporter.mongodb \"x\" {\n\tcollect_all = true\n}\n";
    let world = World::new(&[("a.alloy", text)]);
    let (code, _, err) = world.run("validate a.alloy");
    assert_eq!(code, 1);
    let mut lines = err.lines();
    let message = "Error: a.alloy:1:1: component \"prometheus.exporter.mongodb\" is known to Alloy but not supported here";
    assert_eq!(lines.next(), Some(message));
    let hint = "  = run mongodb_exporter, and scrape it with prometheus.scrape";
    assert!(lines.any(|line| line == hint), "{err}");
    assert_eq!(err.matches("Error").count(), 1, "{err}");
}

/// Charts write out all arguments with their defaults, also those that have no effect here.
#[test]
fn arguments_without_an_effect_are_listed_and_refused_only_if_asked() {
    let text = r#"
prometheus.remote_write "x" {
	endpoint {
		url = "http://127.0.0.1:1"
		queue_config {
			capacity = 10000
		}
	}
	wal {
		truncate_frequency = "2h"
		min_keepalive_time = "5m"
	}
}
"#;
    let world = World::new(&[("a.alloy", text)]);
    let (code, out, err) = world.run("validate a.alloy");
    assert_eq!(
        (code, out.as_str()),
        (0, "a.alloy: valid, 1 component\n"),
        "{err}"
    );
    let lines: Vec<&str> = err
        .lines()
        .filter(|line| line.starts_with("Warning"))
        .collect();
    let expected = [
        "Warning: a.alloy:6:4: capacity has no effect here: the queue is the WAL on disk, which max_bytes in the block \
         wal limits",
        "Warning: a.alloy:10:3: truncate_frequency has no effect here: the WAL is freed as soon as the endpoint has the \
         data",
        "Warning: a.alloy:11:3: min_keepalive_time has no effect here: the WAL is freed as soon as the endpoint has the \
         data",
    ];
    assert_eq!(lines, expected);
    let (code, out, err) = world.run("validate --strict a.alloy");
    assert!(
        code == 1 && out.is_empty() && err.contains("capacity has no effect here"),
        "{out}{err}"
    );
    let (code, out, _) = world.run("validate --strict --json a.alloy");
    assert!(
        code == 1 && out.contains("\"valid\": false") && out.contains("\"warning\""),
        "{out}"
    );
    let slip = World::new(&[("a.alloy", &text.replace("capacity", "capacty"))]);
    assert_eq!(slip.run("validate a.alloy").0, 1, "a slip is an error");
}

#[test]
fn completions_and_pages_are_made_from_the_commands() {
    let world = World::new(&[]);
    for (shell, part) in [
        ("bash", "--storage.path"),
        ("zsh", "#compdef alloy"),
        ("fish", "complete -c alloy"),
        ("elvish", "edit:completion"),
        ("powershell", "Register-ArgumentCompleter"),
    ] {
        let (code, out, err) = world.run(&format!("completion {shell}"));
        assert!(
            code == 0 && out.contains(part) && err.is_empty(),
            "{shell}: {err}"
        );
    }
    let (code, page, _) = world.run("man run");
    assert!(
        code == 0 && page.contains(".TH alloy-run 1") && page.contains("ALLOY_STORAGE_PATH"),
        "{page}"
    );
    let (code, page, _) = world.run("man");
    assert!(
        code == 0 && page.contains("alloy\\-validate") && page.contains("Exit codes"),
        "{page}"
    );
    world.check("man nothing", 1, "", "there is no command \"nothing\"\n");
}

#[test]
fn help_teaches_and_flags_have_variables() {
    let world = World::new(&[("a.alloy", "a=1")]);
    for command in ["", "run ", "validate ", "fmt "] {
        let (code, help, _) = world.run(&format!("{command}--help"));
        assert!(
            code == 0 && help.contains("Examples:") && help.contains("Exit codes:"),
            "{command}: {help}"
        );
    }
    let output = world
        .command("fmt a.alloy")
        .env("ALLOY_FMT_TEST", "true")
        .output()
        .expect("it starts");
    assert_eq!(told(output).2, "a.alloy is not formatted\n");
    let output = world
        .command("run a.alloy")
        .env("ALLOY_CLUSTER_REJOIN_INTERVAL", "soon")
        .output()
        .expect("it starts");
    let (code, _, err) = told(output);
    assert!(
        code == 2 && err.contains("expected a duration such as 15s or 1m"),
        "{err}"
    );
}

#[test]
fn the_components_accept_the_converted_settings() {
    let world = World::new(&[
        (
            "prometheus.yml",
            include_str!("../fixtures/convert/rare_prometheus.yml"),
        ),
        (
            "promtail.yml",
            include_str!("../fixtures/convert/rare_promtail.yml"),
        ),
    ]);
    for format in ["prometheus", "promtail"] {
        let (code, _, err) = world.run(&format!(
            "convert -f {format} --clustering -o a.alloy {format}.yml"
        ));
        assert_eq!(code, 0, "{err}");
        assert!(world.read("a.alloy").contains("\tclustering {"));
        let (code, _, err) = world.run("validate --strict a.alloy");
        assert!(code == 0 && !err.contains("Differs from Alloy"), "{err}");
        world.check("fmt -t a.alloy", 0, "", "");
    }
}

#[test]
fn convert_writes_a_result_only_without_errors_or_if_they_are_bypassed() {
    let job = "remote_write: [{url: 'http://a'}]\nscrape_configs:\n- job_name: a\n";
    let eureka = format!("{job}  eureka_sd_configs: [{{}}]\n");
    let invalid = format!("{job}  relabel_configs:\n  - action: keep\n    regex: (\n");
    let world = World::new(&[("eureka.yml", &eureka), ("invalid.yml", &invalid)]);

    let (code, out, err) = world.run("convert -f prometheus -r report eureka.yml");
    assert!(
        code == 1 && out.is_empty() && err.contains("--bypass-errors"),
        "{err}"
    );
    let refusal = "\"eureka_sd_configs\" cannot be converted";
    assert!(
        world
            .read("report")
            .starts_with(&format!("Error: eureka.yml:4:3: {refusal} (let "))
    );
    let (code, out, err) = world.run("convert -f prometheus -b eureka.yml");
    assert!(
        code == 0 && err.starts_with("Warning: eureka.yml:4:3"),
        "{err}"
    );
    assert!(
        out.starts_with(&format!("// Left out, line 4: {refusal}\n")),
        "{out}"
    );

    // The message of a component points at the original.
    for command in [
        "convert -b -f prometheus",
        "validate --config.format=prometheus",
    ] {
        let (code, out, err) = world.run(&format!("{command} invalid.yml"));
        assert!(
            code == 1 && out.is_empty() && err.starts_with("Error: invalid.yml:6:5: "),
            "{err}"
        );
    }
    let refusal = "./eureka.yml is the original; choose another file to write\n";
    world.check(
        "convert -f prometheus -b -o ./eureka.yml eureka.yml",
        1,
        "",
        refusal,
    );
}

#[test]
fn settings_with_a_clear_meaning_are_accepted() {
    let promtail = "clients: [{url: 'http://a'}]\nserver: {http_tls_config: {cert_file: ''}}\nscrape_configs:\n\
                    - job_name: a\n  static_configs: [{labels: {__path__: /a}}]\n  pipeline_stages:\n  \
                    - regex: {expression: '(?P<a>x)|(?P<a>y)'}\n  - replace: {expression: '(?P<a>x)|(?P<a>y)'}\n  \
                    - template: {source: a, template: '{{ base .filename }}'}\n";
    let alloy = "discovery.kubernetes \"a\" {; role = \"pod\"; selectors {; role = \"node\"; }; }; \
                 otelcol.exporter.loadbalancing \"a\" {; resolver {; static {; hostnames = [\"a\"]; }; }; \
                 protocol {; otlp {; client { }; }; }; sending_queue {; enabled = true; }; }; ";
    let world = World::new(&[
        ("promtail.yml", promtail),
        (
            "prometheus.yml",
            "scrape_config_files: [jobs-*.yml]\nrule_files: [a]\nremote_write: [{url: 'http://a'}]",
        ),
        ("jobs-1.yml", "scrape_configs: [{job_name: included}]"),
        ("a.alloy", &alloy.replace("; ", "\n")),
    ]);
    let (code, out, err) = world.run("convert -f prometheus prometheus.yml");
    assert!(code == 0 && out.contains("\"included\""), "{err}");
    let (code, _, err) = world.run("validate --strict --config.format=promtail promtail.yml");
    assert_eq!(code, 0, "{err}");
    let (code, _, err) = world.run("validate a.alloy");
    assert_eq!((code, err.matches("no effect").count()), (0, 2), "{err}");
}

#[test]
fn validate_points_from_yaml_to_convert() {
    let world = World::new(&[("a.yml", "global: {}\nscrape_configs:\n- job_name: a\n")]);
    let (code, _, err) = world.run("validate a.yml");
    assert_eq!((code, err.matches("Error").count()), (1, 1), "{err}");
    assert!(err.contains("alloy convert"), "{err}");
}

#[test]
fn flags_of_alloy_are_noted_or_refused() {
    let world = World::new(&[("a.alloy", VALID)]);
    world.check(
        "validate a.alloy --stability.level=experimental",
        0,
        "a.alloy: valid, 1 component\n",
        "note: --stability.level has no effect: all features are available at every level\n",
    );
    let (code, _, err) = world.run("validate a.alloy --config.format=otelcol");
    assert_eq!(code, 2);
    assert!(
        err.contains("[possible values: alloy, prometheus, promtail, vmagent]"),
        "{err}"
    );
    let (code, _, err) = world.run("run a.alloy --storage.pth=x");
    assert!(code == 2 && err.contains("--storage.path"), "{err}");
}

/// Answers each connection with the next of these, one after the other.
fn serve(answers: Vec<&'static str>) -> std::net::SocketAddr {
    use std::io::Read as _;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it has one");
    std::thread::spawn(move || {
        for answer in answers {
            let (mut stream, _) = listener.accept().expect("somebody asks");
            let _ = stream.read(&mut [0; 1024]);
            let head = "content-length: 4\r\nconnection: close\r\n\r\n";
            let _ = stream.write_all(format!("HTTP/1.1 {answer}\r\n{head}now\n").as_bytes());
        }
    });
    address
}

#[test]
fn ready_waits_and_says_why_it_waited_in_vain() {
    let world = World::new(&[]);
    let late = serve(vec!["503 Service Unavailable", "200 OK"]);
    world.check(&format!("tools ready http://{late}"), 0, "now\n", "");
    let never = serve(vec!["503 Service Unavailable"; 20]);
    let url = format!("http://{never}/-/ready");
    world.check(
        &format!("tools ready {url} --seconds 1"),
        1,
        "",
        &format!("{url}: status 503 Service Unavailable: now\n"),
    );
    let (code, _, error) = world.run("tools ready nowhere");
    assert!(
        code == 1 && error.contains("has no scheme: write"),
        "{error}"
    );
}
