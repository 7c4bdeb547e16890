//! Paths and tools that users of Alloy know.

use super::*;

/// A module in a module, which scrapes the agent itself for an endpoint that is away.
const CONFIGURATION: &str = r#"
declare "outer" {
	declare "inner" {
		prometheus.exporter.self "a" { }
	}

	inner "b" { }

	loki.echo "c" { }
}

outer "d" { }

prometheus.exporter.self "e" { }

prometheus.scrape "f" {
	targets         = prometheus.exporter.self.e.targets
	forward_to      = [prometheus.remote_write.g.receiver]
	scrape_interval = "300ms"
	scrape_timeout  = "300ms"
}

prometheus.remote_write "g" {
	endpoint {
		url = "http://127.0.0.1:1/"
	}
}
"#;

/// Returns the status, the headers and the body of an answer.
fn ask(address: SocketAddr, path: &str) -> (u16, String, String) {
    let mut stream = connect(address);
    write!(stream, "GET {path} HTTP/1.0\r\nHost: a\r\n\r\n").expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (
        head[9..12].parse().expect("a status"),
        head.to_owned(),
        body.to_owned(),
    )
}

#[test]
fn modules_and_rates_have_the_paths_of_alloy() {
    let world = World::start(CONFIGURATION, &[]);
    let ids = |path: &str| -> Vec<Value> {
        let text = world
            .agent
            .get(&format!("/api/v0/web/{path}/components"))
            .expect("a list");
        let components: Vec<Value> = serde_json::from_str(&text).expect("JSON");
        components
            .iter()
            .map(|component| component["localID"].clone())
            .collect()
    };
    assert_eq!(ids("modules/outer.d"), ["loki.echo.c"]);
    assert_eq!(
        ids("modules/outer.d/inner.b"),
        ["prometheus.exporter.self.a"]
    );
    assert!(ids("remotecfg").is_empty());
    for (path, status) in [
        ("/api/v0/web/modules/outer/components", 404),
        ("/api/v0/web/graph/outer", 404),
        ("/api/v0/web/graph?window=0", 400),
        ("/remotecfg", 308),
    ] {
        assert_eq!(ask(world.address, path).0, status, "{path}");
    }
    assert!(
        ask(world.address, "/debug/pprof/heap")
            .2
            .contains("profile it with perf")
    );

    let mut stream = connect(world.address);
    write!(
        stream,
        "GET /api/v0/web/graph?window=1 HTTP/1.0\r\nHost: a\r\n\r\n"
    )
    .expect("it reads");
    let parts = BufReader::new(stream)
        .split(b'|')
        .take(100)
        .map(|part| part.expect("more in time"));
    let mut rates = parts
        .filter_map(|part| serde_json::from_slice::<Vec<Value>>(&part).ok())
        .flatten();
    let rate = rates
        .find(|rate| rate["componentID"] == "prometheus.remote_write.g")
        .expect("a rate");
    assert!(
        rate["type"] == "prometheus_metric" && rate["rate"].as_f64() > Some(10.0),
        "{rate}"
    );
}

#[test]
fn all_links_of_all_pages_follow_the_path_prefix() {
    let configuration = format!("{CONFIGURATION}livedebugging {{\n\tenabled = true\n}}\n");
    let world = World::start(&configuration, &["--server.http.ui-path-prefix=/a/b/"]);
    let link = regex::Regex::new(r#" ([a-z-]+)="(/[^"]*)""#).expect("a pattern");
    let mut waiting = vec!["/a/b/".to_owned()];
    let mut known = std::collections::BTreeSet::new();
    while let Some(path) = waiting.pop() {
        let (status, head, page) = ask(world.address, &path);
        assert_eq!(status, 200, "{path}");
        for found in link
            .captures_iter(&page)
            .filter(|_| head.contains("text/html"))
        {
            let path = found[2].replace("&amp;", "&");
            assert!(path.starts_with("/a/b/") || path == "/metrics", "{path}");
            // The source of live debugging does not end.
            if known.insert(path.clone()) && &found[1] != "data-source" {
                waiting.push(path);
            }
        }
    }
    assert!(
        known.contains("/a/b/api/v0/web/debug/prometheus.scrape.f"),
        "{known:?}"
    );
    for (path, to) in [
        ("/", "/a/b/"),
        ("/a/b", "/a/b/"),
        ("/a/b/graph", "/a/b/components"),
    ] {
        assert!(
            ask(world.address, path)
                .1
                .contains(&format!("location: {to}\r\n")),
            "{path}"
        );
    }
    for path in [
        "/-/healthy",
        "/api/v0/cluster/members",
        "/api/v0/problems",
        "/a/b/api/v0/web/peers",
    ] {
        assert_eq!(ask(world.address, path).0, 200, "{path}");
    }
    // No route has a second path, which the filter of the `auth` block would not protect.
    for path in [
        "/a/b/metrics",
        "/a/b/-/reload",
        "/components",
        "/api/v0/web/peers",
        "/a/bc/",
    ] {
        assert_eq!(ask(world.address, path).0, 404, "{path}");
    }
}

#[test]
fn the_tools_show_the_series_in_a_log_of_both_versions() {
    for message in ["prometheus.WriteRequest", "io.prometheus.write.v2.Request"] {
        let configuration =
            CONFIGURATION.replace("url =", &format!("protobuf_message = {message:?}\nurl ="));
        let world = World::start(&configuration, &[]);
        let tool = |arguments: &[&str]| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_alloy"));
            command
                .args(["tools", "prometheus.remote_write"])
                .args(arguments);
            let output = command
                .arg(world.folder.path().join("agent/prometheus.remote_write.g"))
                .output();
            let text = String::from_utf8(output.expect("it starts").stdout).expect("text");
            text.lines()
                .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
                .collect::<Vec<_>>()
        };
        let of_up = || tool(&["sample-stats", "--selector=up{job=~'.+'}"]);
        world.until("there are several samples", || {
            of_up().get(1).is_some_and(|row| !row.ends_with(" 1"))
        });
        assert_eq!(of_up().len(), 2, "a head and one series");
        let all = tool(&["wal-stats"]);
        let target: Vec<&str> = all.last().expect("a target").split(' ').collect();
        assert_eq!(all[2], format!("Total Series: {}", target[2]));
        assert!(
            tool(&["target-stats", "-j", target[0], "-i", target[1]]).contains(&"up 1".to_owned())
        );
        assert_eq!(
            tool(&["target-stats", "-j", target[0], "-i", "other"]),
            ["metric series"]
        );
    }
}

#[test]
fn a_previous_storage_stays_in_use_only_if_it_has_data() {
    let previous = tempfile::tempdir().expect("a temporary folder");
    let flag = format!("--storage.previous-path={}", previous.path().display());
    let uses_own_folder = || {
        World::start("", &[&flag])
            .folder
            .path()
            .join("agent")
            .exists()
    };
    std::fs::create_dir(previous.path().join("data")).expect("writable");
    assert!(uses_own_folder());
    drop(World::start(
        "",
        &[&format!("--storage.path={}", previous.path().display())],
    ));
    assert!(!uses_own_folder());
}
