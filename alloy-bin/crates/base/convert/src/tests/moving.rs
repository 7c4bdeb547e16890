//! Shards and replicas, included files, implicit credentials, and the dialect of vmagent.

use super::*;

const HASH: &str =
    "{source_labels: [__address__], modulus: 4, target_label: __tmp_hash, action: hashmod}";
const KEEP: &str = "{source_labels: [__tmp_hash], regex: '0', action: keep}";

/// Checks the beginnings of all messages, and returns the result.
#[track_caller]
fn with_messages(converted: Converted, expected: &[&str]) -> String {
    let Converted { text, messages, .. } = converted;
    let mut pairs = messages.iter().zip(expected);
    let are_equal = pairs.all(|(found, start)| found.starts_with(start));
    assert!(
        are_equal && messages.len() == expected.len(),
        "{messages:?}"
    );
    text.unwrap_or_default()
}

#[track_caller]
fn in_cluster(clustering: Clustering, original: &str, expected: &[&str]) -> String {
    with_messages(
        converted_on(&Fake(&[]), clustering, Prometheus, "", original),
        expected,
    )
}

#[test]
fn the_rules_of_a_shard_are_removed_or_named() {
    let job = |filter: &str| prometheus_job(&format!("relabel_configs: [{HASH}, {filter}]"));
    let removed = ["Warning 4: this rule selects the targets of one shard"];
    let named = "Warning 4: this rule selects by hashmod";
    let of_operator =
        "{source_labels: [__tmp_hash, __tmp_disable_sharding], regex: '0;|.+;.+', action: keep}";
    for filter in [KEEP, of_operator] {
        assert!(!in_cluster(Clustering::Replacing, &job(filter), &removed).contains("rule"));
    }
    let shown = job(&format!(
        "{KEEP}, {{source_labels: [__tmp_hash], target_label: part}}"
    ));
    let text = in_cluster(Clustering::Replacing, &shown, &removed);
    assert!(text.contains("hashmod") && !text.contains("keep"), "{text}");

    let stays = |clustering, original: &str, expected: &[&str]| {
        let text = in_cluster(clustering, original, expected);
        assert!(text.contains("hashmod") && text.contains("keep"), "{text}");
    };
    stays(Clustering::Off, &job(KEEP), &[]);
    stays(Clustering::Added, &job(KEEP), &[named]);
    let mixed = "{source_labels: [__tmp_hash, team], regex: '0;a', action: keep}";
    stays(Clustering::Replacing, &job(mixed), &[named]);
    stays(
        Clustering::Replacing,
        &job("{source_labels: [team], action: keep}"),
        &[],
    );
    let of_series = job(KEEP).replace("relabel_", "metric_relabel_");
    stays(Clustering::Replacing, &of_series, &[named]);
    let other_half = KEEP.replace('0', "1");
    let halves = format!(
        "{}- {{job_name: b, relabel_configs: [{HASH}, {other_half}]}}",
        job(KEEP)
    );
    stays(
        Clustering::Replacing,
        &halves,
        &[named, "Warning 5: this rule selects by hashmod"],
    );
}

#[test]
fn the_label_of_a_replica_is_removed_or_named() {
    let has = |clustering, label: &str, expected: &[&str]| {
        let original = format!(
            "global: {{external_labels: {{{label}}}}}\n{}",
            prometheus_job("")
        );
        in_cluster(clustering, &original, expected).contains("external_labels")
    };
    let named = ["Warning 1: the external label"];
    assert!(!has(Clustering::Replacing, "__replica__: a", &named));
    assert!(!has(
        Clustering::Replacing,
        "prometheus_replica: $POD",
        &named
    ));
    assert!(has(Clustering::Added, "__replica__: a", &named));
    assert!(has(Clustering::Replacing, "host: '${HOSTNAME}'", &named));
    assert!(has(Clustering::Replacing, "shard: 1", &named));
    assert!(has(Clustering::Replacing, "region: '${REGION}'", &[]));
    assert!(has(Clustering::Off, "__replica__: a", &[]));
}

#[test]
fn included_jobs_have_their_own_folder_and_their_own_lines() {
    let original = format!("{WRITE}scrape_config_files: [jobs/*]\nglobal: {{scrape_interval: 5s}}");
    let run = |files: &[(&str, &str)]| {
        converted_on(&Fake(files), Clustering::Off, Prometheus, "", &original)
    };
    let first = "\u{feff}scrape_configs:\r\n- job_name: a\r\n  bearer_token_file: token";
    let files = [
        ("/etc/old/jobs/a", first),
        ("/etc/old/jobs/b", "- job_name: b"),
        ("/etc/old/jobs/c", ""),
    ];
    let text = with_messages(
        run(&files),
        &["Warning 3: the relative path becomes \"/etc/old/jobs/token\""],
    );
    assert_eq!(text.matches("scrape_interval = \"5s\"").count(), 2);
    let rendered = run(&[files[1], ("/etc/old/jobs/d", "\n- job_name: b")]).rendered;
    assert!(
        rendered.starts_with("Error: /etc/old/jobs/d:2:3: the job"),
        "{rendered}"
    );
    with_messages(
        run(&[]),
        &["Error 1: the file has no", "Warning 2: no file matches"],
    );
}

#[test]
fn credentials_of_the_machine_get_a_warning_with_their_variable() {
    let job = |settings: &str| prometheus_job(settings);
    let endpoint = |login: &str| job("").replace("'}]", &format!("', {login}}}]"));
    let (aws, azure, google) = (
        "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        "AZURE_POD_IDENTITY_AUTHORITY_HOST",
        "GCE_METADATA_HOST",
    );
    for (original, variable) in [
        (job("ec2_sd_configs: [{region: a}]"), aws),
        (
            job("ec2_sd_configs: [{access_key: a, secret_key: b}]"),
            "AWS_REGION",
        ),
        (job("gce_sd_configs: [{project: a}]"), google),
        (
            job("azure_sd_configs: [{authentication_method: ManagedIdentity}]"),
            azure,
        ),
        (
            job("azure_sd_configs: [{authentication_method: SDK}]"),
            azure,
        ),
        (endpoint("sigv4: {region: a}"), aws),
        (endpoint("google_iam: {}"), google),
        (endpoint("azuread: {managed_identity: {}}"), azure),
        (endpoint("azuread: {sdk: {}}"), azure),
    ] {
        let Converted { text, rendered, .. } = converted(Prometheus, "", &original);
        assert!(
            text.is_some() && rendered.contains(variable),
            "{original}{rendered}"
        );
        let is_set = [(variable, "")];
        with_messages(
            converted_on(&Fake(&is_set), Clustering::Off, Prometheus, "", &original),
            &[],
        );
    }
    in_cluster(
        Clustering::Off,
        &endpoint("sigv4: {access_key: a, secret_key: b}"),
        &[],
    );
    in_cluster(
        Clustering::Off,
        &endpoint("google_iam: {credentials_file: /a}"),
        &[],
    );
}

#[test]
fn a_no_break_space_is_named_if_the_file_has_errors() {
    let broken = prometheus_job("scheme: http\n\u{a0}\u{a0}metrics_path: /a");
    let rendered = converted(Prometheus, "", &broken).rendered;
    assert!(
        rendered.contains("(U+00A0)") && rendered.contains("metrics_path: **"),
        "{rendered}"
    );
    in_cluster(
        Clustering::Off,
        &prometheus_job("bearer_token: |\n    \u{a0}a"),
        &[],
    );
}

#[test]
fn the_flags_of_vmagent_become_endpoints() {
    let original =
        "scrape_configs: [{job_name: 'a-%{B}', kubernetes_sd_configs: [{role: endpointslices}]}]";
    let flags = "-remoteWrite.url=http://a,http://%{B} -remoteWrite.basicAuth.username=u -remoteWrite.label=site=eu \
                 -remoteWrite.basicAuth.passwordFile=p -remoteWrite.headers='X-A: 1^^X-B:2' -remoteWrite.urlRelabelConfig=,/r";
    let files = [("/r", "- {action: drop_metrics, regex: [a, b]}")];
    // The flags tell that the file is one of vmagent.
    let text = with_messages(
        converted_on(&Fake(&files), Clustering::Off, Prometheus, flags, original),
        &[],
    );
    for expected in [
        r#"job_name = "a-" + sys.env("B")"#,
        r#"role = "endpointslice""#,
        "honor_timestamps = false",
        r#"external_labels = {"site" = "eu"} endpoint { url = "http://a" headers = {"X-A" = "1", "X-B" = "2"}"#,
        r#"password_file = "p" } } endpoint { url = "http://" + sys.env("B")"#,
        r#"password_file = "p" } write_relabel_config { action = "drop" regex = "a|b" source_labels = ["__name__"] }"#,
    ] {
        assert!(text.contains(expected), "{expected}\nis not in\n{text}");
    }
    let check = |flag: &str, expected| {
        let flags = format!("-remoteWrite.url=http://a {flag}");
        with_messages(converted(Vmagent, &flags, original), &[expected]);
    };
    check(
        "-remoteWrite.bearerToken=a,b",
        "Error 1: -remoteWrite.bearerToken has more values",
    );
    check(
        "-remoteWrite.streamAggr.dropInput",
        "Error 1: the extra argument",
    );
    check(
        "-remoteWrite.relabelConfig=/missing",
        "Error 1: cannot read it",
    );
    check(
        "-remoteWrite.tmpDataPath=/a",
        "Warning 1: the extra argument",
    );
    check(
        "-promscrape.cluster.membersCount=2",
        "Warning 1: the flags -promscrape.cluster.*",
    );
    check(
        "-remoteWrite.aws.useSigv4",
        "Warning 4: unlike the old program",
    );
}

#[test]
fn sums_and_limits_of_vmagent_are_converted_if_they_mean_the_same() {
    let original = prometheus_job("series_limit: 7") + "- job_name: other\n";
    let convert = |flags: &str, rules: &str, expected: &[&str]| {
        let flags = format!("-remoteWrite.url=http://a {flags}");
        let files = [("/sums", rules)];
        with_messages(
            converted_on(&Fake(&files), Clustering::Off, Vmagent, &flags, &original),
            expected,
        )
    };
    let parts = "Warning 1: each sum gets the label summed_by";
    let rules = "- {match: 'a{b=\"c\" or d!=\"e\"}', interval: 1m, without: [pod, instance], outputs: [total_prometheus]}
- {interval: 1m, dedup_interval: 60s, by: [job], outputs: [sum_samples], keep_metric_names: true}";
    let text = convert(
        "-streamAggr.config=/sums -promscrape.seriesLimitPerTarget=9",
        rules,
        &[parts],
    );
    for (expected, count) in [
        ("series_limit = 7", 1),
        ("series_limit = 9", 1),
        (r#"aggregate_interval = "1m""#, 2),
        (
            r#"match = `{__name__=~"a", d!~"e"}` without = ["instance", "pod"] type = "counter""#,
            2,
        ),
        (r#"suffix = ":1m_without_instance_pod_total_prometheus""#, 4),
        (r#"match = "{}" by = ["job"] type = "gauge" suffix = """#, 2),
    ] {
        assert_eq!(
            text.matches(expected).count(),
            count,
            "{expected}\nin\n{text}"
        );
    }
    let rule = |more: &str| format!("- {{interval: 30s, by: [job], {more}}}");
    let counters = rule("outputs: [total_prometheus]");
    let kept = "-remoteWrite.streamAggr.config=/sums -remoteWrite.streamAggr.keepInput";
    assert!(convert(kept, &counters, &[parts]).contains("keep_raw = true"));
    convert(
        &format!("{kept} -remoteWrite.url=http://b"),
        &counters,
        &["Error 1: the stream aggregation cannot"],
    );
    convert(
        &format!("{kept} -remoteWrite.label=dc=x"),
        &rule("match: 'a{dc=\"x\"}', outputs: [total_prometheus]"),
        &["Error 1: `match` names an external label"],
    );
    let text = convert(kept, &rule("outputs: [max, min, count_series]"), &[parts]);
    for (operation, output) in [("max", "max"), ("min", "min"), ("count", "count_series")] {
        let expected = format!(r#"operation = "{operation}" suffix = ":30s_by_job_{output}""#);
        assert!(text.contains(&expected), "{expected}\nin\n{text}");
    }
    for more in [
        "outputs: [avg]",
        "outputs: [sum_samples]",
        "outputs: [total], drop_input_labels: [a]",
    ] {
        assert_eq!(convert(kept, &rule(more), &["Error 1: "]), "");
    }
}

#[test]
fn rules_of_vmagent_without_an_equivalent_are_errors() {
    for rule in [
        "{action: graphite, match: a}",
        "{action: labeldrop, regex: a, if: b}",
        "{target_label: a, replacement: '{{b}}'}",
        "{action: drop_if_equal, source_labels: [a, b, c]}",
        "{action: keep_if_equal, source_labels: [a]}",
        "{action: drop, if: '{a=b}'}",
        "{action: drop, if: '{a=\"b\" c=\"d\"}'}",
        "{action: drop, if: ''}",
    ] {
        let original = prometheus_job(&format!("metric_relabel_configs: [{rule}]"));
        check_message(Vmagent, &original, "Error 4: ");
    }
}

#[test]
fn labels_that_only_vmagent_knows_are_reported() {
    let rule = |rule: &str| format!("relabel_configs: [{rule}]");
    let mut jobs = Vec::new();
    for label in ["__tenant_id__", "__series_limit__", "__sample_limit__"] {
        let fixed = format!("static_configs: [{{targets: ['a:1'], labels: {{{label}: 7}}}}]");
        let set = format!("{{source_labels: [a], target_label: {label}}}");
        let mapped = format!("{{action: labelmap, regex: a, replacement: {label}}}");
        let message = format!("4: the label {label} is a setting only in vmagent");
        jobs.extend([fixed, rule(&set), rule(&mapped)].map(|job| (job, message.clone())));
    }
    for label in [
        "__meta_consul_tagpresent_a",
        "__meta_nomad_tag_a",
        "__meta_kubernetes_service_type",
    ] {
        for read in [
            format!("{{action: keep, source_labels: [{label}], regex: b}}"),
            format!("{{action: keep, if: '{{{label}=\"b\"}}'}}"),
            format!("{{action: labelmap, regex: '{label}(.*)'}}"),
        ] {
            let job = rule(&read) + "\n  kubernetes_sd_configs: [{role: endpointslice}]";
            jobs.push((job, format!("4: only vmagent discovers the label {label}")));
        }
    }
    for (job, message) in jobs {
        let original = prometheus_job(&job);
        check_message(Vmagent, &original, &format!("Error {message}"));
        check_message(Prometheus, &original, &format!("Warning {message}"));
    }
    for job in [
        rule(
            "{action: keep, source_labels: [__meta_consul_tags, __meta_consul_tagged_address_lan]}",
        ),
        rule("{action: keep, source_labels: [__meta_kubernetes_service_type]}")
            + "\n  kubernetes_sd_configs: [{role: service}]",
        rule(
            "{target_label: __meta_consul_tag_a}, {action: keep, source_labels: [__meta_consul_tag_a]}",
        ),
    ] {
        with_messages(converted(Vmagent, "", &prometheus_job(&job)), &[]);
    }
}

#[test]
fn a_label_that_vmagent_replaces_by_an_external_one_gets_a_warning() {
    let original = prometheus_job("static_configs: [{targets: ['a:1'], labels: {site: us}}]")
        + "global: {external_labels: {site: eu}}";
    check_message(Vmagent, &original, "Warning 4: the label site keeps");
    with_messages(converted(Prometheus, "", &original), &[]);
}
