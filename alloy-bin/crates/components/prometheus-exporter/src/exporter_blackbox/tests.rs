//! Tests of the arguments, the modules, and probes of servers that the tests start.

use super::modules::parse;

#[test]
fn mistakes_in_modules_are_reported_with_their_line() {
    let check = |text: &str, expected: &[&str]| {
        let error = parse(text)
            .err()
            .unwrap_or_else(|| panic!("{text} is taken"));
        for expected in expected {
            assert!(error.contains(expected), "{text}: {error}");
        }
    };
    let http =
        |line: &str| format!("modules:\n  web:\n    prober: http\n    http:\n      {line}\n");
    check("modules:\n  web:\n    probr: http\n", &["prober", "line 3"]);
    check("modules:\n  web:\n    prober: ftp\n", &["ftp", "line 3"]);
    check(&http("valid_codes: [200]"), &["line 5"]);
    check(
        &http("fail_if_body_matches_regexp: ['(']"),
        &["not a regular expression", "line 5"],
    );
    check(&http("compression: br"), &["br", "line 5"]);
    check(&http("basic_auth: {usr: x}"), &["usr", "line 5"]);
    check(&http("proxy_url: socks5://proxy"), &["http://", "line 5"]);
    check(
        &http("tls_config: {max_version: TLS12}"),
        &["max_version", "line 5"],
    );
    check(
        "modules:\n  d:\n    prober: dns\n    dns:\n      query_name: a\n      query_type: AB\n",
        &["AB", "line 6"],
    );
    check("modules:\n  d:\n    prober: dns\n", &["query_name"]);
    for mistake in ["password:hushhush: a", "valid_status_codes: [hushhush]"] {
        let error = parse(&http(mistake)).err().expect("an error");
        assert!(!error.contains("hushhush"), "{error}");
    }
}

#[test]
fn files_are_read_as_people_write_them() {
    let taken = |text: &str| {
        parse(text)
            .unwrap_or_else(|error| panic!("{text}: {error}"))
            .len()
    };
    assert_eq!(taken(""), 0);
    assert_eq!(taken("modules:\n"), 0);
    assert_eq!(
        taken("{ modules: { http_2xx: { prober: http, timeout: 5s } } }"),
        1
    );
    assert_eq!(
        taken("modules:\r\n  ping:\r\n    prober: icmp\r\n    timeout:\r\n    icmp:\r\n"),
        1
    );
    let http = "modules:\n  web:\n    prober: http\n    http:\n      valid_status_codes:\n      headers:\n        X-Number: 1\n      \
                body_size_limit: 10MB\n      fail_if_ssl: no\n      tls_config:\n        insecure_skip_verify: true\n        ca:\n";
    assert_eq!(taken(http), 1);
}
