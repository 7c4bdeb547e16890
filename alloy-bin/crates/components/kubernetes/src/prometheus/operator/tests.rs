//! Compares the scrape configurations of monitors with those that the Prometheus operator generates
//! (`table.json`, created by `alloy-bin/tests/system/tables.py`), and tests invalid monitors.

use std::collections::HashMap;

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};

use super::credentials::Reader;
use super::fields::Fields;
use super::finding::Finding;
use super::generate::Common;
use super::job::Job;
use super::job::{Made, jobs};
use super::monitor::{Kind, Monitor, Selector};
use super::secrets::Secrets;
use super::*;
use crate::prometheus::operator_podmonitors::PodMonitors;
use crate::prometheus::operator_probes::Probes;
use crate::prometheus::operator_scrapeconfigs::ScrapeConfigs;
use crate::prometheus::operator_servicemonitors::ServiceMonitors;
use alloy_component::Target;
use alloy_config::decode_foreign;
use alloy_kube_client::{Access, Meta, Role};
use alloy_relabel::Rules;
use alloy_scraping::Spec;
use alloy_scraping::scraper::Pace;
use alloy_scraping::scraper::duration;

/// The configuration of a job, and the way to its targets.
type Generated = Result<(Map<String, Json>, Finding), String>;

/// Returns the configurations that a monitor becomes, without the names of ScrapeConfigs' jobs and the
/// labels that only Alloy adds to them.
fn generated(plural: &str, monitor: &Json, credentials: &Reader<'_>) -> Vec<Map<String, Json>> {
    let meta: Meta = serde_json::from_value(monitor["metadata"].clone()).expect("its name");
    let mut spec = Fields::new("", &monitor["spec"]).unwrap();
    let (kind, role, endpoints) = match plural {
        "servicemonitors" => (Kind::Service, Role::Endpoints, "endpoints"),
        "podmonitors" => (Kind::Pod, Role::Pod, "podMetricsEndpoints"),
        "probes" => return vec![probe::generate(&meta, &mut spec, credentials).unwrap().0],
        _ => {
            let common = scrape_config::Common::read(&meta, &mut spec, credentials).unwrap();
            let jobs = common
                .jobs(&mut spec, credentials, &Access::default())
                .unwrap();
            let config = |(_, generated): (String, Generated)| {
                let (mut config, _) = generated.unwrap();
                config.remove("job_name");
                let rules = config["relabel_configs"].as_array_mut().expect("rules");
                rules.retain(|rule| !rule.to_string().contains("__meta_kubernetes_scrapeconfig_"));
                config
            };
            return jobs.into_iter().map(config).collect();
        }
    };
    let common = Common::read(kind, role, &mut spec).unwrap();
    let all: Vec<Json> = spec.read_or(endpoints).unwrap();
    let generate = |(index, endpoint): (usize, &Json)| {
        let mut endpoint = Fields::new("", endpoint).unwrap();
        let config = common
            .generate(&meta, index, &mut endpoint, credentials)
            .unwrap();
        assert_eq!(
            endpoint.unknown().collect::<Vec<_>>(),
            [""; 0],
            "{} {index}",
            meta.name
        );
        config
    };
    all.iter().enumerate().map(generate).collect()
}

#[test]
fn a_monitor_becomes_what_the_operator_makes_of_it() {
    let table: Json = serde_json::from_str(include_str!("table.json")).expect("the table is JSON");
    let secrets = Secrets::of(&table);
    let credentials = Reader {
        secrets: &secrets,
        namespace: "shop",
        allows_files: false,
    };
    let mut compared = 0;
    for row in table["rows"].as_array().expect("rows") {
        let (plural, monitor) = (row["plural"].as_str().expect("a kind"), &row["monitor"]);
        let name = &monitor["metadata"]["name"];
        let mut expected: Vec<Json> = row["expected"].as_array().expect("jobs").clone();
        let generated = generated(plural, monitor, &credentials);
        if plural == "scrapeconfigs" {
            // The operator makes one job, whatever the origins of the targets are.
            expected[0]
                .as_object_mut()
                .expect("a job")
                .remove("job_name");
            expected = vec![expected[0].clone(); generated.len()];
        }
        assert_eq!(generated.len(), expected.len(), "{name}");
        for (index, (config, expected)) in generated.iter().zip(&expected).enumerate() {
            let expected = expected.as_object().expect("a job");
            for field in config.keys().chain(expected.keys()) {
                assert_eq!(
                    config.get(field),
                    expected.get(field),
                    "{name} {index} {field}"
                );
            }
            compared += 1;
        }
        // The generated configuration must also be accepted completely.
        let made = match plural {
            "servicemonitors" => made::<ServiceMonitors>(monitor, json!({}), &secrets),
            "podmonitors" => made::<PodMonitors>(monitor, json!({}), &secrets),
            "probes" => made::<Probes>(monitor, json!({}), &secrets),
            _ => made::<ScrapeConfigs>(monitor, json!({}), &secrets),
        };
        let problems: Vec<&str> = made.problems.iter().map(String::as_str).collect();
        // The certificates in the table are not valid ones.
        let expected: &[&str] = if name == "credentials" {
            &["endpoints[6]: tls_config.ca_pem: "]
        } else {
            &[]
        };
        assert!(
            problems.len() == expected.len()
                && problems.iter().zip(expected).all(|(a, b)| a.starts_with(b)),
            "{name}: {problems:?}",
        );
        assert_eq!(made.unknown, [""; 0], "{name}");
    }
    assert!(compared > 20, "{compared}");
}

fn made<M: Monitors>(monitor: &Json, arguments: Json, secrets: &Secrets) -> Made {
    let mut fields: Map<String, Json> = arguments.as_object().cloned().unwrap_or_default();
    fields.insert("forward_to".to_owned(), json!([]));
    let arguments = decode_foreign(&fields, &["match_labels"]).expect("good arguments");
    let monitor: Monitor<M> = serde_json::from_value(monitor.clone()).expect("a monitor");
    jobs(&monitor, &arguments, secrets)
}

fn service_monitor(spec: Json, arguments: Json) -> Made {
    let monitor = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": spec});
    made::<ServiceMonitors>(&monitor, arguments, &Secrets::default())
}

#[test]
fn a_job_without_targets_has_a_reason() {
    let spec =
        json!({"selector": {"matchLabels": {"app": "web"}}, "endpoints": [{"port": "metircs"}]});
    let made = service_monitor(spec, json!({}));
    let target = |phase| {
        alloy_component::SharedTarget::from(Target::from_pairs([
            ("__meta_kubernetes_service_label_app", "web"),
            ("__meta_kubernetes_service_labelpresent_app", "true"),
            ("__meta_kubernetes_endpoint_port_name", "metrics"),
            ("__meta_kubernetes_pod_phase", phase),
        ]))
    };
    let reason = |objects, targets: &[_]| {
        no_targets::reason(&made.jobs[0], &Rules::default(), objects, targets.iter())
    };
    assert_eq!(
        reason(0, &[]),
        "nothing in shop matches the selector {app in (web)}"
    );
    assert_eq!(
        reason(1, &[]),
        "the selected objects have no addresses or ports"
    );
    let dropped = reason(1, &[target("Running")]);
    assert!(
        dropped.contains("port_name") && dropped.contains("metircs"),
        "{dropped}"
    );
}

#[test]
fn what_is_wrong_is_named_and_the_rest_goes_on() {
    let check = |endpoint: Json, problem: &str| {
        let spec = json!({"selector": {}, "endpoints": [{"port": "a"}, endpoint]});
        let made = service_monitor(spec, json!({}));
        assert_eq!(
            (made.jobs.len(), made.problems.len()),
            (1, 1),
            "{problem}: {:?}",
            made.problems
        );
        assert!(
            made.problems[0].starts_with("endpoints[1]") && made.problems[0].contains(problem),
            "{:?}",
            made.problems
        );
    };
    check(
        json!({"interval": "often"}),
        "scrape_interval: \"often\" is no duration",
    );
    check(
        json!({"interval": "1s", "scrapeTimeout": "2s"}),
        "not longer than scrape_interval",
    );
    check(
        json!({"relabelings": [{"regex": "(", "targetLabel": "a"}]}),
        "relabel_configs: ",
    );
    check(
        json!({"relabelings": [{"target_label": "a"}]}),
        "relabelings[0].target_label: is not known here",
    );
    check(
        json!({"metricRelabelings": [{"action": "fly"}]}),
        "metric_relabel_configs: ",
    );
    check(
        json!({"basicAuth": {"username": {"name": "none", "key": "x"}}}),
        "secrets shop/none",
    );
    check(json!({"tlsConfig": {"maxVersion": "TLS12"}}), "max_version");
    check(
        json!({"tlsConfig": {"caFile": "/ca"}}),
        "allow_arbitrary_file_access",
    );
    check(
        json!({"bearerTokenFile": "/token"}),
        "allow_arbitrary_file_access",
    );
    check(json!({"scheme": "ftp"}), "\"http\" or \"https\"");
    check(json!(5), "is no object");

    let check = |spec: Json, problem: &str| {
        let made = service_monitor(spec, json!({}));
        assert_eq!(
            (made.jobs.len(), made.problems.as_slice()),
            (0, [problem.to_owned()].as_slice())
        );
    };
    check(json!(null), "spec is no object");
    check(json!({"endpoints": []}), "selector: is missing");
    check(
        json!({"selector": {}, "scrapeClass": "x"}),
        "scrapeClass: scrape classes are not supported here",
    );
    let wrong = json!({"matchExpressions": [{"key": "a", "operator": "Like"}]});
    check(
        json!({"selector": wrong}),
        "selector.matchExpressions: \"Like\" is none of In, NotIn, Exists, DoesNotExist",
    );

    let made = service_monitor(
        json!({"selector": {}, "endpoints": [{"port": "a", "new": 1}], "other": 2}),
        json!({}),
    );
    let (jobs, mut unknown) = (made.jobs.len(), made.unknown);
    unknown.sort();
    assert_eq!(
        (jobs, unknown),
        (1, vec!["endpoints[0].new".to_owned(), "other".to_owned()])
    );
}

#[test]
fn what_a_monitor_leaves_open_is_as_the_block_says() {
    let check = |spec: Json, arguments: Json, expected: (u64, u64, usize)| {
        let made = service_monitor(spec, arguments);
        let settings = &made.jobs[0].options.settings;
        let found = (
            settings.interval.as_secs(),
            settings.limits.timeout.as_secs(),
            settings.policy.sample_limit,
        );
        assert_eq!(found, expected);
    };
    let plain = json!({"selector": {}, "endpoints": [{}]});
    let often = json!({"selector": {}, "sampleLimit": 7, "endpoints": [{"interval": "5s"}]});
    let defaults = json!({"scrape": {"default_scrape_interval": "2m", "default_scrape_timeout": "20s", "default_sample_limit": 9}});
    check(plain.clone(), json!({}), (60, 10, 0));
    check(plain, defaults.clone(), (120, 20, 9));
    check(often, defaults, (5, 5, 7));
}

/// Returns the targets of a job by key, and the problems.
fn prepared(
    job: &Job,
    first: &Rules,
    found: &[Target],
) -> (HashMap<u64, (Spec, Pace)>, Vec<String>) {
    let preparation = job.preparation(first, &[], &Default::default());
    let (mut targets, mut problems) = (HashMap::new(), Vec::new());
    for target in found {
        match preparation.prepare(&target.clone().into()) {
            Ok(kept) => targets.extend(kept.map(|kept| (kept.spec.key, (kept.spec, kept.pace)))),
            Err(error) => problems.push(error.to_string()),
        }
    }
    (targets, problems)
}

fn targets<M: Monitors>(spec: Json) -> Vec<(String, String)> {
    let monitor = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": spec});
    let made = made::<M>(&monitor, json!({}), &Secrets::default());
    assert_eq!(made.problems, [""; 0]);
    let mut found = Vec::new();
    for job in &made.jobs {
        let Finding::Listed(targets) = &job.finding else {
            panic!("the targets are listed")
        };
        let (targets, problems) = prepared(job, &Rules::default(), targets);
        assert_eq!(problems, [""; 0]);
        found.extend(targets.into_values().map(|(spec, _)| {
            (
                spec.url.as_ref().unwrap().to_string(),
                format!("{:?}", spec.labels),
            )
        }));
    }
    found.sort();
    found
}

#[test]
fn a_prober_is_asked_about_each_address_of_a_probe() {
    let found = targets::<Probes>(json!({
        "prober": {"url": "prober:9115"}, "module": "tcp", "jobName": "probed",
        "targets": {"staticConfig": {"static": ["https://a.example/x?y", "b:80"], "labels": {"team": "web"}}},
    }));
    let url = |address: &str| format!("http://prober:9115/probe?module=tcp&target={address}");
    let labels = |address: &str| {
        let pairs = [
            ("instance", address),
            ("job", "probed"),
            ("namespace", "shop"),
            ("team", "web"),
        ];
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        format!("{:?}", alloy_scraping::TargetLabels::new(pairs))
    };
    let expected = [
        (url("b%3A80"), labels("b:80")),
        (
            url("https%3A%2F%2Fa.example%2Fx%3Fy"),
            labels("https://a.example/x?y"),
        ),
    ];
    assert_eq!(found, expected);
    let check = |spec: Json, problem: &str| {
        let monitor = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": spec});
        let made = made::<Probes>(&monitor, json!({}), &Secrets::default());
        assert_eq!(
            (made.jobs.len(), made.problems.as_slice()),
            (0, [problem.to_owned()].as_slice())
        );
    };
    check(json!({}), "prober: is missing");
    check(json!({"prober": {}}), "prober.url: is missing");
    check(json!({"prober": {"url": "a"}}), "targets: is missing");
    check(
        json!({"prober": {"url": "a"}, "targets": {}}),
        "targets: has neither staticConfig nor ingress",
    );
    check(
        json!({"prober": {"url": "a", "new": 1}}),
        "prober.new: is not supported here",
    );
}

#[test]
fn each_origin_of_a_scrape_config_is_a_job_of_its_own() {
    let lists = json!([{"targets": ["a:1", "b:1"], "labels": {"job": "own", "instance": "x"}}, {"targets": ["c:1"]}]);
    let found = targets::<ScrapeConfigs>(json!({"staticConfigs": lists}));
    let names: Vec<&str> = found.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(
        names,
        [
            "http://a:1/metrics",
            "http://b:1/metrics",
            "http://c:1/metrics"
        ]
    );
    assert!(
        found[0].1.contains("own") && found[0].1.contains('x'),
        "{found:?}"
    );
    assert!(
        found[2].1.contains("scrapeConfig/shop/web/static/1"),
        "{found:?}"
    );

    let spec = json!({
        "staticConfigs": [{"targets": ["a:1"]}, {"targets": 5}],
        "httpSDConfigs": [{"url": "ftp://a"}, {"url": "http://a", "refreshInterval": "often"}, {"url": "http://a", "new": 1}],
        "dnsSDConfigs": [{"names": ["a"], "type": "A"}],
        "kubernetesSDConfigs": [{"role": "Car"}, {"role": "Pod", "namespaces": {"ownNamespace": true}}],
        "azureSDConfigs": [{"subscriptionID": "a", "authenticationMethod": "SDK", "proxyUrl": "http://a"}],
        "gceSDConfigs": [{"project": "a", "zone": "b", "endpoint": "http://a"}],
        "eurekaSDConfigs": [{"server": "a"}],
    });
    let monitor = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": spec});
    let made = made::<ScrapeConfigs>(&monitor, json!({}), &Secrets::default());
    assert_eq!(made.jobs.len(), 1, "the valid one is scraped");
    let expected = [
        "staticConfigs[1]: targets: ",
        "httpSDConfigs[0]: url: ",
        "httpSDConfigs[1]: refresh_interval: \"often\" is no duration",
        "httpSDConfigs[2]: new: is not supported here",
        "dnsSDConfigs[0]: a port is required",
        "kubernetesSDConfigs[0]: role: ",
        "kubernetesSDConfigs[1]: namespaces.ownNamespace: is not supported here",
        "azureSDConfigs[0]: proxyUrl: needs the method OAuth",
        "gceSDConfigs[0]: endpoint: is not supported here",
        "eurekaSDConfigs: this kind of discovery is not supported here",
    ];
    assert_eq!(made.problems.len(), expected.len(), "{:?}", made.problems);
    for (problem, start) in made.problems.iter().zip(expected) {
        assert!(problem.starts_with(start), "{problem} {start}");
    }
}

#[test]
fn targets_are_made_as_prometheus_makes_them() {
    let spec = json!({"selector": {}, "endpoints": [{
    "port": "http", "interval": "30s", "path": "/m", "params": {"a": ["1", "2"], "b": ["3"]},
    "relabelings": [
        {"sourceLabels": ["__meta_kubernetes_pod_name"], "regex": "slow", "targetLabel": "__scrape_interval__", "replacement": "1m"},
        {"sourceLabels": ["__meta_kubernetes_pod_name"], "regex": "gone", "action": "drop"},
        {"sourceLabels": ["__meta_kubernetes_pod_name"], "regex": "odd", "targetLabel": "__scrape_interval__", "replacement": "x"},
        {"sourceLabels": ["first"], "targetLabel": "copy"},
    ]}]});
    let arguments = json!({"rule": {"target_label": "first", "replacement": "component"}});
    let made = service_monitor(spec, arguments.clone());
    let job = &made.jobs[0];
    let found = ["web", "slow", "gone", "odd", "other-port"].map(|pod| {
        let port = if pod == "other-port" { "x" } else { "http" };
        let labels = [
            ("__address__", "10.0.0.1:80"),
            ("__meta_kubernetes_endpoint_port_name", port),
            ("__meta_kubernetes_namespace", "shop"),
            ("__meta_kubernetes_service_name", "front"),
            ("__meta_kubernetes_pod_name", pod),
        ];
        Target(
            labels
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        )
    });
    let rules = {
        let mut fields = arguments.as_object().cloned().unwrap_or_default();
        fields.insert("forward_to".to_owned(), json!([]));
        decode_foreign::<super::arguments::Arguments<ServiceMonitors>>(&fields, &[])
            .unwrap()
            .rules
    };
    let (targets, problems) = prepared(job, &rules, &found);
    assert_eq!(problems.len(), 1, "{problems:?}");
    let mut paces: Vec<u64> = targets
        .values()
        .map(|(_, pace)| pace.interval.as_secs())
        .collect();
    paces.sort_unstable();
    assert_eq!(paces, [30, 60]);
    let (spec, ..) = targets
        .values()
        .find(|(_, pace)| pace.interval.as_secs() == 30)
        .unwrap();
    assert_eq!(
        spec.url.as_ref().unwrap().to_string(),
        "http://10.0.0.1:80/m?a=1&a=2&b=3"
    );
    let expected = [
        ("copy", "component"),
        ("endpoint", "http"),
        ("first", "component"),
        ("instance", "10.0.0.1:80"),
        ("job", "front"),
        ("namespace", "shop"),
        ("pod", "web"),
        ("service", "front"),
    ];
    let expected = alloy_scraping::TargetLabels::new(
        expected.map(|(name, value)| (name.to_owned(), value.to_owned())),
    );
    assert_eq!(spec.labels, expected);
}

#[test]
fn selectors_select_as_kubernetes_does() {
    let labels: BTreeMap<Box<str>, Box<str>> =
        [("app".into(), "web".into()), ("x/y".into(), "1.2".into())].into();
    let check = |selector: Json, expected: bool| {
        let selector =
            Selector::read(&mut Fields::new("", &json!({"selector": selector})).unwrap()).unwrap();
        assert_eq!(selector.selects(&labels), expected, "{selector}");
    };
    let expression = |operator: &str, key: &str, values: &[&str]| json!({"matchExpressions": [{"key": key, "operator": operator, "values": values}]});
    check(json!({}), true);
    check(json!({"matchLabels": {"app": "web"}}), true);
    check(json!({"matchLabels": {"app": "web", "x/y": "1x2"}}), false);
    check(expression("In", "app", &["api", "web"]), true);
    check(expression("In", "none", &["web"]), false);
    check(expression("NotIn", "app", &["web"]), false);
    check(expression("NotIn", "none", &["web"]), true);
    check(expression("Exists", "x/y", &[]), true);
    check(expression("Exists", "x", &[]), false);
    check(expression("DoesNotExist", "x", &[]), true);
    check(expression("DoesNotExist", "app", &[]), false);
}

#[test]
fn durations_are_prometheus() {
    let check = |text: &str, seconds: Option<u64>| {
        assert_eq!(
            duration(text).map(|found| found.as_secs()),
            seconds,
            "{text}"
        );
    };
    check("1m30s", Some(90));
    check("1d", Some(86_400));
    check("1w2d1h", Some(9 * 86_400 + 3600));
    check("1y", Some(365 * 86_400));
    check("", None);
    check("5", None);
    check("d", None);
}
