//! Signed requests: which keys they are signed with, and who gets them.

use super::super::aws::{Signer, Variables};
use super::super::options::ConnectionOptions;
use super::*;

/// A response of STS with these keys.
fn sts(id: &str, end: &str) -> String {
    format!(
        "<AssumeRoleResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><AssumeRoleResult><Credentials>\
         <AccessKeyId>{id}</AccessKeyId><SecretAccessKey>s&amp;3</SecretAccessKey><SessionToken>t</SessionToken>\
         <Expiration>{end}</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>"
    )
}

const LATE: &str = "2999-01-01T00:00:00Z";

fn signer(text: &str, variables: &[(&str, &str)]) -> Signer {
    let options: AwsOptions = decoded(text).unwrap();
    Signer::with(
        &options,
        &ConnectionOptions::default(),
        Variables::given(variables),
    )
}

/// Returns the ID of the key and the region that a request is signed with.
async fn scope(signer: &Signer) -> Result<String, String> {
    let mut request = Request::post("http://127.0.0.1/").body(()).unwrap();
    signer
        .sign(&mut request, b"")
        .await
        .map_err(|error| format!("{error:#}"))?;
    let value = request.headers()["authorization"]
        .to_str()
        .unwrap()
        .to_owned();
    let scope = value
        .split("Credential=")
        .nth(1)
        .unwrap()
        .split(',')
        .next()
        .unwrap();
    let parts: Vec<&str> = scope.split('/').collect();
    Ok(format!("{} {} {}", parts[0], parts[2], parts[3]))
}

#[tokio::test]
async fn the_signature_goes_to_the_endpoint_and_not_where_it_redirects() {
    let (endpoint, other) = (Server::start(None).await, Server::start(None).await);
    endpoint.redirect(307, &other.http());
    let aws = decoded("region = \"eu-west-1\"\naccess_key = \"AKID\"\nsecret_key = \"s\"").unwrap();
    let client = HttpClient::new(&HttpClientOptions::default().signed(aws));
    assert_eq!(
        send(&client, Method::POST, &endpoint.http(), "data").await,
        Ok(StatusCode::OK)
    );
    let sent = endpoint.last();
    assert!(
        sent.header("authorization")
            .starts_with("AWS4-HMAC-SHA256 Credential=AKID/"),
        "{sent:?}"
    );
    assert!(
        sent.header("authorization")
            .contains("/eu-west-1/aps/aws4_request, SignedHeaders=host;x-amz-date,")
    );
    assert_eq!((sent.header("x-amz-date").len(), &*sent.body), (16, "data"));
    assert_eq!(
        (
            other.last().header("authorization"),
            other.last().header("x-amz-date")
        ),
        ("-", "-")
    );
}

#[tokio::test]
async fn keys_are_found_where_awss_tools_find_them() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    let credentials = file(
        "credentials",
        "\u{feff}# keys\r\n[default]\r\naws_access_key_id = FILE\r\naws_secret_access_key=a=b\r\n\r\n[other]\r\n\
         aws_access_key_id=OTHER\r\naws_secret_access_key=s\r\n[empty]\r\n",
    );
    let config = file(
        "config",
        "[default]\nregion = us-east-2\n[profile other]\nregion=eu-north-1\n[profile sso]\nsso_session = x\n",
    );
    let files = [
        ("AWS_SHARED_CREDENTIALS_FILE", &*credentials),
        ("AWS_CONFIG_FILE", &*config),
    ];
    let keys = [
        ("AWS_ACCESS_KEY_ID", "ENV"),
        ("AWS_SECRET_ACCESS_KEY", "s"),
        ("AWS_REGION", "eu-west-3"),
    ];
    let check = async |text: &str, variables: &[&[(&str, &str)]], expected: &str| {
        let found = scope(&signer(text, &variables.concat()))
            .await
            .unwrap_or_else(|error| error);
        assert!(found.contains(expected), "{text}: {found}");
    };
    let given = "access_key = \"GIVEN\"\nsecret_key = \"s\"\nregion = \"r\"";
    check(given, &[&files, &keys], "GIVEN r aps").await;
    check(
        "service_name = \"es\"",
        &[&files, &keys],
        "ENV eu-west-3 es",
    )
    .await;
    check("region = \"\"", &[&files], "FILE us-east-2 aps").await;
    check(
        "region = \"\"",
        &[&files, &[("AWS_PROFILE", "other")]],
        "OTHER eu-north-1 aps",
    )
    .await;
    check(
        "profile = \"other\"",
        &[&files, &keys],
        "OTHER eu-west-3 aps",
    )
    .await;
    check(
        "profile = \"gone\"",
        &[&files],
        "there is no profile \"gone\" in",
    )
    .await;
    check(
        "profile = \"sso\"\nregion = \"r\"",
        &[&files],
        "gets its keys by sso_session, which is not supported",
    )
    .await;
    check(
        "profile = \"empty\"\nregion = \"r\"",
        &[&files],
        "there are no keys: set access_key",
    )
    .await;
    check("region = \"r\"", &[], "there are no keys: set access_key").await;
    check(
        "profile = \"\"",
        &[&keys[..2]],
        "the region is not known: set region, or",
    )
    .await;
}

#[tokio::test]
async fn keys_of_a_role_are_asked_for_once_and_renewed_before_they_expire() {
    let server = Server::start(None).await;
    let url = server.http();
    let expiry = jiff::Timestamp::now() + Duration::from_mins(60);
    server.json(200, &sts("FIRST", &expiry.to_string()));
    server.json(200, &sts("SECOND", LATE));
    let text = "region = \"r\"\naccess_key = \"OWN\"\nsecret_key = \"s\"\nrole_arn = \"arn:aws:iam::1:role/w\"\n\
                external_id = \"e&1\"";
    let signer = signer(text, &[("AWS_ENDPOINT_URL_STS", &url)]);
    for _ in 0..3 {
        assert_eq!(scope(&signer).await.unwrap(), "FIRST r aps");
    }
    let asked = server.last();
    assert_eq!(server.seen().len(), 1);
    assert_eq!(
        asked.body,
        "Action=AssumeRole&Version=2011-06-15&RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fw&RoleSessionName=alloy\
         &ExternalId=e%261"
    );
    assert!(
        asked.header("authorization").contains("Credential=OWN/"),
        "{asked:?}"
    );
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(56)).await;
    tokio::time::resume();
    assert_eq!(scope(&signer).await.unwrap(), "SECOND r aps");
}

#[tokio::test]
async fn servers_that_variables_name_give_keys() {
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    std::fs::write(&token, "jwt\n").unwrap();
    let token = token.to_str().unwrap();
    let json = format!(
        r#"{{"Code": "Success", "AccessKeyId": "JSON", "SecretAccessKey": "s", "Token": "t", "Expiration": "{LATE}"}}"#
    );

    let server = Server::start(None).await;
    let url = server.http();
    server.json(200, &sts("POD", LATE));
    let identity = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token),
        ("AWS_ROLE_ARN", "role"),
        ("AWS_ENDPOINT_URL", &url),
    ];
    assert_eq!(
        scope(&signer("region = \"r\"", &identity)).await.unwrap(),
        "POD r aps"
    );
    assert!(
        server
            .last()
            .body
            .ends_with("&RoleArn=role&RoleSessionName=alloy&WebIdentityToken=jwt")
    );
    assert_eq!(
        server.last().header("authorization"),
        "-",
        "the token is the proof"
    );

    let server = Server::start(None).await;
    let url = server.http();
    server.json(200, &json);
    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token),
    ];
    assert_eq!(
        scope(&signer("region = \"r\"", &container)).await.unwrap(),
        "JSON r aps"
    );
    assert_eq!(server.last().header("authorization"), "jwt");

    let server = Server::start(None).await;
    let url = format!("http://{}/", server.address);
    for answer in ["session", "worker\n", &json] {
        server.json(200, answer);
    }
    let instance = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", &*url)];
    assert_eq!(
        scope(&signer("region = \"r\"", &instance)).await.unwrap(),
        "JSON r aps"
    );
    let seen = server.seen();
    assert_eq!(
        (&seen[0].method, &*seen[0].uri),
        (&Method::PUT, "/latest/api/token")
    );
    assert_eq!(
        seen[2].uri,
        "/latest/meta-data/iam/security-credentials/worker"
    );
    assert_eq!(seen[2].header("x-aws-ec2-metadata-token"), "session");
}

#[tokio::test]
async fn only_sts_is_asked_through_the_proxy_of_the_endpoint() {
    let json = r#"{"AccessKeyId": "OWN", "SecretAccessKey": "s"}"#;
    for (variable, answers) in [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &[json][..]),
        (
            "AWS_EC2_METADATA_SERVICE_ENDPOINT",
            &["session", "worker", json],
        ),
    ] {
        let (proxy, own) = (Server::start(None).await, Server::start(None).await);
        let behind_proxy = Server::start(None).await;
        answers.iter().for_each(|answer| own.json(200, answer));
        proxy.json(200, &sts("ROLE", LATE));
        let endpoint = options(&format!("proxy_url = {:?}", proxy.http())).unwrap();
        let (own_url, sts_url) = (format!("http://{}", own.address), behind_proxy.http());
        let signer = Signer::with(
            &decoded("region = \"r\"\nrole_arn = \"x\"").unwrap(),
            &endpoint.connection,
            Variables::given(&[(variable, &own_url), ("AWS_ENDPOINT_URL_STS", &sts_url)]),
        );
        assert_eq!(scope(&signer).await.unwrap(), "ROLE r aps");
        assert_eq!((own.seen().len(), proxy.seen().len()), (answers.len(), 1));
        assert!(proxy.last().body.starts_with("Action=AssumeRole&"));
    }
}

#[tokio::test]
async fn a_refusal_names_the_code_and_no_secret() {
    let server = Server::start(None).await;
    let url = server.http();
    server.json(
        403,
        "<ErrorResponse><Error><Code>AccessDenied</Code><Message>secret</Message></Error></ErrorResponse>",
    );
    let text = "region = \"r\"\naccess_key = \"OWN\"\nsecret_key = \"s\"\nrole_arn = \"x\"";
    let error = scope(&signer(text, &[("AWS_ENDPOINT_URL", &url)]))
        .await
        .unwrap_err();
    assert_eq!(
        error,
        format!(
            "cannot sign for AWS: role_arn: {url} answered with status 403 Forbidden AccessDenied"
        )
    );
}

#[test]
fn arguments_that_do_not_fit_together_are_an_error() {
    let check = |text: &str, expected: &str| {
        let error = decoded::<AwsOptions>(text).map(|_| ()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    };
    check(
        "access_key = \"a\"",
        "access_key and secret_key must be set together",
    );
    check(
        "secret_key = \"a\"",
        "access_key and secret_key must be set together",
    );
    check(
        "external_id = \"a\"",
        "external_id belongs to a role: add role_arn",
    );
}
