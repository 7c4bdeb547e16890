//! Signed requests: which keys they are signed with, and who gets them.

use super::super::aws::{Signer, Variables};
use super::super::options::ConnectionOptions;
use super::*;

/// A response of STS to this action, with a key whose ID begins with `id`.
fn sts(action: &str, id: &str, end: &str) -> String {
    format!(
        "<{action}Response xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><{action}Result><Credentials>\
         <AccessKeyId>{id:_<20}</AccessKeyId><SecretAccessKey>s&amp;3</SecretAccessKey><SessionToken>t</SessionToken>\
         <Expiration>{end}</Expiration></Credentials></{action}Result></{action}Response>"
    )
}

/// A response of a container's server or of instance metadata.
fn json_keys(id: &str) -> String {
    format!(
        r#"{{"Code": "Success", "AccessKeyId": "{id}", "SecretAccessKey": "s", "Token": "t", "Expiration": "{LATE}"}}"#
    )
}

const ROLE: &str = "arn:aws:iam::123456789012:role/";
const LATE: &str = "2999-01-01T00:00:00Z";

fn signer(text: &str, variables: &[(&str, &str)]) -> Signer {
    let options: AwsOptions = decoded(text).unwrap();
    // No test that uses this function has a relative URI, and this is no URL.
    let variables = Variables::given(variables, "no agent");
    Signer::with(&options, &ConnectionOptions::default(), variables)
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
    Ok(format!(
        "{} {} {}",
        parts[0].trim_end_matches('_'),
        parts[2],
        parts[3]
    ))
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
         aws_access_key_id=OTHER\r\naws_secret_access_key=s\r\n[empty]\r\nregion = r\r\n",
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
        "profile = \"gone\"\nregion = \"r\"",
        &[&files],
        "there is no profile \"gone\" with keys",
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
    server.json(200, &sts("AssumeRole", "FIRST", &expiry.to_string()));
    server.json(200, &sts("AssumeRole", "SECOND", LATE));
    let text = format!(
        "region = \"eu-1\"\naccess_key = \"OWN\"\nsecret_key = \"s\"\nrole_arn = \"{ROLE}w\"\n\
         external_id = \"e+1\"\ntags = {{team = \"a b\"}}"
    );
    let signer = signer(&text, &[("AWS_ENDPOINT_URL_STS", &url)]);
    for _ in 0..3 {
        assert_eq!(scope(&signer).await.unwrap(), "FIRST eu-1 aps");
    }
    let asked = server.last();
    assert_eq!(server.seen().len(), 1);
    assert_eq!(
        asked.uri.split_once('?').unwrap().1,
        "Action=AssumeRole&RoleArn=arn%3Aaws%3Aiam%3A%3A123456789012%3Arole%2Fw&Version=2011-06-15&RoleSessionName=alloy\
         &ExternalId=e%2B1&DurationSeconds=3600&Tags.member.1.Key=team&Tags.member.1.Value=a%20b"
    );
    assert!(
        asked.header("authorization").contains("Credential=OWN/"),
        "{asked:?}"
    );
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(56)).await;
    tokio::time::resume();
    assert_eq!(scope(&signer).await.unwrap(), "SECOND eu-1 aps");
}

#[tokio::test]
async fn servers_that_variables_name_give_keys() {
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    std::fs::write(&token, "jwt\n").unwrap();
    let token = token.to_str().unwrap();
    let json = json_keys("JSON");

    let server = Server::start(None).await;
    let url = server.http();
    server.json(200, &sts("AssumeRoleWithWebIdentity", "POD", LATE));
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
        server.last().body.ends_with(
            "&RoleArn=role&WebIdentityToken=jwt&Version=2011-06-15&RoleSessionName=alloy"
        )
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
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "older"),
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
    let json = &*json_keys("OWN");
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
        proxy.json(200, &sts("AssumeRole", "ROLE", LATE));
        let endpoint = options(&format!("proxy_url = {:?}", proxy.http())).unwrap();
        let (own_url, sts_url) = (format!("http://{}", own.address), behind_proxy.http());
        let signer = Signer::with(
            &decoded(&format!("region = \"eu-1\"\nrole_arn = \"{ROLE}x\"")).unwrap(),
            &endpoint.connection,
            Variables::given(
                &[(variable, &own_url), ("AWS_ENDPOINT_URL_STS", &sts_url)],
                &own_url,
            ),
        );
        assert_eq!(scope(&signer).await.unwrap(), "ROLE eu-1 aps");
        assert_eq!((own.seen().len(), proxy.seen().len()), (answers.len(), 1));
        assert!(proxy.last().uri.contains("?Action=AssumeRole&"));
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
    let text = format!(
        "region = \"eu-1\"\naccess_key = \"OWN\"\nsecret_key = \"s\"\nrole_arn = \"{ROLE}x\"\nexternal_id = \"secret\""
    );
    let error = scope(&signer(&text, &[("AWS_ENDPOINT_URL", &url)])).await;
    let url = url.trim_end_matches('/');
    assert_eq!(
        error.unwrap_err(),
        format!(
            "cannot sign for AWS: role_arn: {url}/ answered with status 403 Forbidden AccessDenied"
        )
    );
    for (status, answer) in [
        (500, "hunter2"),
        (200, "hunter2"),
        (200, r#""hunter2""#),
        (200, &json_keys("A").replace(LATE, "hunter2")),
    ] {
        let server = Server::start(None).await;
        server.json(status, answer);
        let container = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*server.http())];
        let error = scope(&signer("region = \"r\"", &container))
            .await
            .unwrap_err();
        assert!(
            error.contains("the container's") && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn the_agent_of_ecs_is_asked_only_with_its_variable() {
    let agent = Server::start(None).await;
    agent.json(200, &json_keys("TASK"));
    let find = async |variables: &[(&str, &str)]| {
        let variables = Variables::given(variables, &format!("http://{}", agent.address));
        let options = decoded("region = \"r\"").unwrap();
        scope(&Signer::with(
            &options,
            &ConnectionOptions::default(),
            variables,
        ))
        .await
    };
    for variables in [&[][..], &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "")]] {
        assert!(
            find(variables)
                .await
                .unwrap_err()
                .contains("there are no keys")
        );
    }
    assert_eq!(agent.seen().len(), 0);
    let task = [(
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        "/v2/credentials/7",
    )];
    assert_eq!(find(&task).await.unwrap(), "TASK r aps");
    assert_eq!(agent.last().uri, "/v2/credentials/7");
}

#[tokio::test]
async fn a_profile_leads_through_its_roles() {
    let folder = tempfile::tempdir().unwrap();
    let (config, token) = (folder.path().join("config"), folder.path().join("token"));
    std::fs::write(&token, "jwt").unwrap();
    let profiles = format!(
        "[profile base]\naws_access_key_id = BASE\naws_secret_access_key = s\n\
         [profile one]\nrole_arn = {ROLE}one\nsource_profile = base\nexternal_id = id\n\
         [profile two]\nrole_arn = {ROLE}two\nsource_profile = one\nrole_session_name = mine\n\
         [profile env]\nrole_arn = {ROLE}env\ncredential_source = Environment\n\
         [profile pod]\nrole_arn = {ROLE}pod\nweb_identity_token_file = {}\n\
         [profile own]\nrole_arn = {ROLE}own\nsource_profile = own\naws_access_key_id = OWN\naws_secret_access_key = s\n\
         [profile circle]\nrole_arn = {ROLE}circle\nsource_profile = circle\n\
         [profile lost]\nrole_arn = {ROLE}lost\nsource_profile = gone\n\
         [profile alone]\nrole_arn = {ROLE}alone\n",
        token.display()
    );
    std::fs::write(&config, profiles).unwrap();
    // Each request to STS is given by a part of it, and by the key that has signed it.
    let check = async |profile: &str, action: &str, requests: &[(&str, &str)], expected: &str| {
        let server = Server::start(None).await;
        for id in ["FIRST", "SECOND"] {
            server.json(200, &sts(action, id, LATE));
        }
        let variables = [
            ("AWS_CONFIG_FILE", config.to_str().unwrap()),
            ("AWS_ENDPOINT_URL_STS", &server.http()),
            ("AWS_ACCESS_KEY_ID", "ENV"),
            ("AWS_SECRET_ACCESS_KEY", "s"),
        ];
        let signer = signer(
            &format!("region = \"eu-1\"\nprofile = {profile:?}"),
            &variables,
        );
        let found = scope(&signer).await.unwrap_or_else(|error| error);
        assert!(found.contains(expected), "{profile}: {found}");
        assert_eq!(server.seen().len(), requests.len(), "{profile}");
        for (seen, (part, key)) in server.seen().iter().zip(requests) {
            let text = format!("{} {}", seen.uri, seen.body);
            assert!(
                text.contains(part) && seen.header("authorization").contains(key),
                "{seen:?}"
            );
        }
    };
    let chain = [
        (
            "one&Version=2011-06-15&RoleSessionName=alloy&ExternalId=id",
            "=BASE/",
        ),
        ("two&Version=2011-06-15&RoleSessionName=mine", "=FIRST_"),
    ];
    check("two", "AssumeRole", &chain, "SECOND eu-1 aps").await;
    check("env", "AssumeRole", &[("env&", "=ENV/")], "FIRST eu-1 aps").await;
    check("own", "AssumeRole", &[("own&", "=OWN/")], "FIRST eu-1 aps").await;
    let exchange = [("pod&WebIdentityToken=jwt", "-")];
    check(
        "pod",
        "AssumeRoleWithWebIdentity",
        &exchange,
        "FIRST eu-1 aps",
    )
    .await;
    check("circle", "", &[], "look for a circle").await;
    check("lost", "", &[], "there is no profile \"gone\"").await;
    check("alone", "", &[], "has a role, but neither source_profile").await;
}

#[tokio::test]
async fn a_place_that_fails_is_not_replaced_by_the_next_one() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    std::fs::write(
        path("damaged"),
        "[default]\naws_secret_access_key hunter2\n",
    )
    .unwrap();
    std::fs::write(path("latin"), b"[default]\n# \xe9\n").unwrap();
    std::fs::write(path("large"), "\n".repeat((1 << 20) + 1)).unwrap();
    let next = Server::start(None).await;
    next.json(200, &json_keys("NEXT"));
    for (variable, file, expected) in [
        ("AWS_CONFIG_FILE", "damaged", "on line 2"),
        ("AWS_CONFIG_FILE", "latin", "latin: it is not UTF-8"),
        ("AWS_CONFIG_FILE", "large", "large: it is larger than 1 MiB"),
        (
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            "missing",
            "missing: failed to read",
        ),
        ("AWS_CONFIG_FILE", "missing", "NEXT r aps"),
    ] {
        assert_eq!(next.seen().len(), 0);
        let variables = [
            (variable, &*path(file)),
            ("AWS_ROLE_ARN", "role"),
            ("AWS_ENDPOINT_URL_STS", &next.http()),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &next.http()),
        ];
        let found = scope(&signer("region = \"r\"", &variables)).await;
        let found = found.unwrap_or_else(|error| error);
        assert!(
            found.contains(expected) && !found.contains("hunter2"),
            "{found}"
        );
    }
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
