//! Tests of the arguments, and of the metrics of groups whose files the tests write.

use super::*;

fn decode(body: &str) -> Result<Arguments, String> {
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Scope, decode_block};
    let mut sources = Sources::default();
    let id = sources.add(
        "test.alloy",
        format!("prometheus.exporter.cadvisor \"x\" {{\n{body}\n}}\n"),
    );
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("a block")
    };
    decode_block(block, &Scope::default()).map_err(|errors| errors.render(&sources))
}

#[test]
fn the_lists_choose_metrics_as_alloy_does() {
    let kinds = |body: &str| {
        let arguments = decode(body).unwrap_or_else(|error| panic!("{body}: {error}"));
        arguments.kinds.into_iter().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        kinds(""),
        "cpu disk diskIO memory network oom_event percpu pressure"
    );
    assert_eq!(kinds(r#"enabled_metrics = ["cpu", "tcp"]"#), "cpu tcp");
    // A list replaces the default one, so what was off by default is on.
    let others = "cpu disk diskIO hugetlb memory network oom_event pressure process tcp udp";
    assert_eq!(kinds(r#"disabled_metrics = ["percpu"]"#), others);
    assert_eq!(
        kinds("disabled_metrics = [\"cpu\"]\nenabled_metrics = [\"cpu\"]"),
        "cpu"
    );
    assert_eq!(kinds(r#"enabled_metrics = ["cpu", "cpuLoad"]"#), "cpu");
}

#[test]
fn errors_say_what_to_do() {
    let check = |body: &str, expected: &str| {
        let error = decode(body)
            .err()
            .unwrap_or_else(|| panic!("{body} is taken"));
        assert!(error.contains(expected), "{body}: {error}");
    };
    check(r#"enabled_metrics = ["memry"]"#, "did you mean \"memory\"?");
    check(r#"enabled_metrics = ["sched"]"#, "scrape a cAdvisor");
    check(
        r#"docker_host = "localhost""#,
        "unix:///var/run/docker.sock",
    );
}

#[test]
fn the_address_of_docker_follows_use_docker_tls() {
    let check = |body: &str, expected: Option<&str>| {
        assert_eq!(
            decode(body)
                .unwrap()
                .docker
                .as_ref()
                .map(|access| access.host()),
            expected,
            "{body}"
        );
    };
    check(
        r#"docker_host = "tcp://engine:2375""#,
        Some("tcp://engine:2375"),
    );
    check(
        "docker_host = \"tcp://engine:2376\"\nuse_docker_tls = true",
        Some("https://engine:2376"),
    );
    check(
        "docker_host = \"unix:///a.sock\"\nuse_docker_tls = true",
        Some("unix:///a.sock"),
    );
    check(r#"docker_host = """#, None);
    check(r#"docker_host = "tcp://""#, None);
}

/// Writes files below a folder.
fn files(folder: &Path, files: &[(&str, &str)]) {
    std::fs::create_dir_all(folder).unwrap();
    for (name, text) in files {
        std::fs::write(folder.join(name), text).unwrap();
    }
}

fn lines(hierarchies: &Hierarchies, container: Option<Container>, body: &str) -> String {
    let exporter = Exporter::new(decode(body).unwrap());
    let groups = [("/app".to_owned(), container.map(Arc::new))];
    exporter.write(hierarchies, &groups, "")
}

fn check(page: &str, expected: &[&str]) {
    for line in expected {
        assert!(
            page.lines().any(|other| other == *line),
            "{line} is missing\n{page}"
        );
    }
}

#[test]
fn a_group_of_version_2_has_the_metrics_of_version_1() {
    let root = tempfile::tempdir().unwrap();
    files(
        &root.path().join("app"),
        &[
            (
                "cpu.stat",
                "usage_usec 3000000\nuser_usec 2000000\nsystem_usec 1000000\nnr_periods 10\nnr_throttled 4\nthrottled_usec 500000\n",
            ),
            ("cpu.max", "50000 100000\n"),
            ("cpu.weight", "100\n"),
            (
                "memory.stat",
                "anon 4096\nfile 8192\nfile_mapped 100\nactive_file 2000\ninactive_file 3000\npgfault 7\npgmajfault 1\n",
            ),
            ("memory.current", "20000\n"),
            ("memory.max", "max\n"),
            ("memory.events", "low 0\nhigh 0\nmax 3\noom 2\noom_kill 1\n"),
            (
                "cpu.pressure",
                "some avg10=0.00 avg60=0.00 avg300=0.00 total=1500000\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n",
            ),
        ],
    );
    let page = lines(&Hierarchies::Unified(root.path().into()), None, "");
    check(
        &page,
        &[
            r#"container_cpu_usage_seconds_total{id="/app",cpu="total"} 3"#,
            r#"container_cpu_user_seconds_total{id="/app"} 2"#,
            r#"container_cpu_cfs_throttled_seconds_total{id="/app"} 0.5"#,
            r#"container_spec_cpu_quota{id="/app"} 50000"#,
            r#"container_spec_cpu_shares{id="/app"} 2597"#,
            r#"container_spec_memory_limit_bytes{id="/app"} 0"#,
            r#"container_memory_working_set_bytes{id="/app"} 17000"#,
            r#"container_memory_rss{id="/app"} 4096"#,
            r#"container_oom_events_total{id="/app"} 1"#,
            r#"container_pressure_cpu_waiting_seconds_total{id="/app"} 1.5"#,
        ],
    );
}

#[test]
fn a_group_of_version_1_is_read_from_each_hierarchy() {
    let root = tempfile::tempdir().unwrap();
    let at = |controller: &str| root.path().join(controller).join("app");
    files(
        &at("cpu"),
        &[
            ("cpu.stat", "nr_periods 0\n"),
            ("cpu.cfs_quota_us", "-1\n"),
            ("cpu.shares", "512\n"),
        ],
    );
    let usage = [
        ("cpuacct.stat", "user 100\nsystem 50\n"),
        ("cpuacct.usage", "1600000000\n"),
        ("cpuacct.usage_percpu", "1500000000 0 100000000 \n"),
    ];
    files(&at("cpuacct"), &usage);
    let memory = [
        (
            "memory.stat",
            "cache 1\ntotal_cache 8192\ntotal_rss 4096\ntotal_inactive_file 5000\ntotal_swap 12\n",
        ),
        ("memory.usage_in_bytes", "20000\n"),
        ("memory.limit_in_bytes", "9223372036854771712\n"),
    ];
    files(&at("memory"), &memory);
    let roots =
        ["cpu", "cpuacct", "memory"].map(|controller| (controller, root.path().join(controller)));
    let hierarchies = Hierarchies::Separate(roots.into());
    assert_eq!(
        hierarchies
            .groups()
            .unwrap()
            .into_iter()
            .collect::<Vec<_>>(),
        ["/", "/app"]
    );
    let page = lines(&hierarchies, None, "");
    check(
        &page,
        &[
            r#"container_cpu_usage_seconds_total{id="/app",cpu="cpu00"} 1.5"#,
            r#"container_cpu_usage_seconds_total{id="/app",cpu="cpu02"} 0.1"#,
            r#"container_spec_cpu_shares{id="/app"} 512"#,
            r#"container_spec_memory_limit_bytes{id="/app"} 0"#,
            r#"container_memory_cache{id="/app"} 8192"#,
            r#"container_memory_swap{id="/app"} 12"#,
            r#"container_memory_working_set_bytes{id="/app"} 15000"#,
        ],
    );
    assert!(
        !page.contains("cpu01") && !page.contains("cfs_periods"),
        "{page}"
    );
    let total = lines(&hierarchies, None, r#"enabled_metrics = ["cpu"]"#);
    check(
        &total,
        &[r#"container_cpu_usage_seconds_total{id="/app",cpu="total"} 1.6"#],
    );
}

#[test]
fn the_engines_labels_are_chosen() {
    let root = tempfile::tempdir().unwrap();
    files(&root.path().join("app"), &[]);
    let hierarchies = Hierarchies::Unified(root.path().into());
    let container = || Container {
        name: "web".to_owned(),
        image: "nginx:1".to_owned(),
        labels: [
            ("com.example/team".to_owned(), "a".to_owned()),
            ("secret".to_owned(), "b".to_owned()),
        ]
        .into(),
        variables: vec!["REGION=eu".to_owned(), "PASSWORD=x".to_owned()],
        made: Some(1_700_000_000),
        ..Container::default()
    };
    let made = |body: &str| {
        let page = lines(&hierarchies, Some(container()), body);
        page.lines()
            .find(|line| line.starts_with("container_start_time_seconds{"))
            .unwrap()
            .to_owned()
    };
    assert_eq!(
        made(r#"env_metadata_allowlist = ["REG"]"#),
        "container_start_time_seconds{container_env_REGION=\"eu\",container_label_com_example_team=\"a\",\
         container_label_secret=\"b\",id=\"/app\",image=\"nginx:1\",name=\"web\"} 1700000000"
    );
    assert_eq!(
        made(
            "store_container_labels = false\nallowlisted_container_labels = [\"com.example/team\"]"
        ),
        "container_start_time_seconds{container_label_com_example_team=\"a\",id=\"/app\",image=\"nginx:1\",name=\"web\"} 1700000000"
    );
}
