//! Signatures of AWS's published test suite, and others as botocore makes them.

use http::{Method, Request, header};
use reqsign_aws_v4::Credential;

use super::signature::{sign, signer_for};

/// Compares the names of the signed headers and the signature.
fn check(
    request: http::request::Builder,
    body: &str,
    token: Option<&str>,
    scope: (&str, &str),
    expected: &str,
) {
    let keys = Credential {
        access_key_id: "AKIDEXAMPLE".to_owned(),
        secret_access_key: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned(),
        session_token: token.map(str::to_owned),
        expires_in: None,
    };
    let mut request = request
        .header("user-agent", "changed on the way")
        .body(())
        .unwrap();
    let signer = signer_for(scope.1, scope.0).with_time("2015-08-30T12:36:00Z".parse().unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let signed = sign(&mut request, body.as_bytes(), &keys, &signer);
    runtime.block_on(signed).unwrap();
    assert!(!request.headers().contains_key(header::HOST));
    let sent_token = request.headers().get("x-amz-security-token");
    assert_eq!(sent_token.map(|it| it.is_sensitive()), token.map(|_| true));
    let value = &request.headers()[header::AUTHORIZATION];
    assert!(value.is_sensitive());
    let credential = format!(
        "Credential=AKIDEXAMPLE/20150830/{}/{}/aws4_request",
        scope.0, scope.1
    );
    let (names, signature) = expected.split_once(' ').unwrap();
    assert_eq!(
        value.to_str().unwrap(),
        format!("AWS4-HMAC-SHA256 {credential}, SignedHeaders={names}, Signature={signature}"),
        "{}",
        request.uri()
    );
}

#[test]
fn signatures_are_those_of_awss_test_suite() {
    let scope = ("us-east-1", "service");
    for (path, signature) in [
        (
            "/",
            "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31",
        ),
        (
            "/?Param2=value2&Param1=value1",
            "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
        ),
    ] {
        let request = Request::get(format!("https://example.amazonaws.com{path}"));
        check(
            request,
            "",
            None,
            scope,
            &format!("host;x-amz-date {signature}"),
        );
    }
    let form = Request::post("https://example.amazonaws.com/")
        .header("content-type", "application/x-www-form-urlencoded");
    let expected = "content-type;host;x-amz-date ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a";
    check(form, "Param1=value1", None, scope, expected);
}

#[test]
fn paths_ports_and_tokens_are_signed_as_botocore_signs_them() {
    let scope = ("us-east-1", "service");
    for (path, signature) in [
        (
            "//example//../a/./b%20c/",
            "1705f9c9907cc9336c028fd14042434fd8a548f537f7119dc71e9f859bd507f9",
        ),
        (
            "/%E1%88%B4:8080/$x",
            "309cc849a72531bb990dc117c42322f2f3b96bace6cf01185c5d9bb573dd5616",
        ),
    ] {
        let request = Request::get(format!("https://example.amazonaws.com{path}"));
        check(
            request,
            "",
            None,
            scope,
            &format!("host;x-amz-date {signature}"),
        );
    }
    let remote_write = Request::builder()
        .method(Method::POST)
        .uri("https://aps-workspaces.eu-west-1.amazonaws.com:443/workspaces/ws-1/api/v1/remote_write")
        .header("content-type", "application/x-protobuf");
    let expected = "content-type;host;x-amz-date 8bd88581dac53db3ad34e3967bfe19d0445fd2b2464c312c76f64579559af421";
    check(
        remote_write,
        "\u{1}\u{2}",
        None,
        ("eu-west-1", "aps"),
        expected,
    );
    let form = Request::post("https://example.amazonaws.com:8443/").header(
        "content-type",
        "application/x-www-form-urlencoded; charset=utf-8",
    );
    let expected = "content-type;host;x-amz-date;x-amz-security-token 79ef93f161e297a9cd4c2a5cb0438ecd9497e61ff000649cace4cec4596addfe";
    check(form, "Param1=value1", Some("to+ken/=="), scope, expected);
}

#[test]
fn a_host_tells_only_what_is_not_configured() {
    let scope = |service: &str, region: Option<&str>, host: &str| {
        let options = super::AwsOptions {
            service: service.to_owned(),
            region: region.map(str::to_owned),
            keys: None,
            profile: None,
            role: None,
            uses_fips: false,
        };
        let options = options.for_host(host).ok()?;
        Some(format!(
            "{} {}",
            options.service,
            options.region.unwrap_or_default()
        ))
    };
    let host = "aps-workspaces.eu-west-1.amazonaws.com";
    assert_eq!(scope("", None, host).unwrap(), "aps eu-west-1");
    assert_eq!(scope("own", Some("here"), host).unwrap(), "own here");
    assert_eq!(
        scope("", None, "search-a.us-east-2.es.amazonaws.com").unwrap(),
        "es us-east-2"
    );
    assert_eq!(scope("own", None, "gateway.example.com").unwrap(), "own ");
    assert_eq!(scope("", Some("here"), "gateway.example.com"), None);
}
