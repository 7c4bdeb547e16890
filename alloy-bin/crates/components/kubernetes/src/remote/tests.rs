//! Tests with an API server that follows a script.

use super::kubernetes_configmap::ConfigMap;
use super::kubernetes_secret::Secret;
use super::object_data::{Arguments, Kind, ObjectData};
use alloy_component::Source;
use alloy_config::{Secret as Hidden, Value, decode_foreign};
use alloy_testing::Scripted;

fn arguments(server: &Scripted, timeout: &str) -> Arguments {
    let fields = serde_json::json!({
        "namespace": "shop", "name": "a/b", "poll_timeout": timeout, "client": {"api_server": server.url()},
    });
    decode_foreign(fields.as_object().expect("an object"), &[])
        .unwrap_or_else(|errors| panic!("{errors:?}"))
}

async fn read<K: Kind>(server: &Scripted) -> Result<Value, String> {
    read_within::<K>(server, "1m").await
}

async fn read_within<K: Kind>(server: &Scripted, timeout: &str) -> Result<Value, String> {
    let arguments = arguments(server, timeout);
    let read = ObjectData::<K>::default().read(&arguments).await;
    read.map_err(|error| format!("{error:#}"))
}

#[tokio::test]
async fn data_of_secrets_are_secrets_and_those_of_configmaps_are_texts() {
    let secret = "/api/v1/namespaces/shop/secrets/a%2Fb";
    let lines = [
        // `user` is "me", and `store` is no text.
        (
            secret,
            200,
            r#"{"data": {"user": "bWU=", "empty": "", "store": "/+8="}}"#.to_owned(),
        ),
        (secret, 200, r#"{"data": null}"#.to_owned()),
        (
            "/api/v1/namespaces/shop/configmaps/a%2Fb",
            200,
            r#"{"data": {"url": "bWU=\n"}}"#.to_owned(),
        ),
        (
            secret,
            404,
            r#"{"code": 404, "message": "secrets \"a/b\" not found"}"#.to_owned(),
        ),
    ];
    let server = Scripted::start(lines).await.unwrap();
    let hidden = |text: &str| Value::Secret(Hidden::new(text));
    assert_eq!(
        read::<Secret>(&server).await,
        Ok(Value::object([
            ("user", hidden("me")),
            ("empty", hidden(""))
        ]))
    );
    assert_eq!(read::<Secret>(&server).await, Ok(Value::object::<&str>([])));
    assert_eq!(
        read::<ConfigMap>(&server).await,
        Ok(Value::object([("url", "bWU=\n".into())]))
    );
    let gone = "cannot read secrets shop/a/b: the API server says 404: secrets \"a/b\" not found";
    assert_eq!(read::<Secret>(&server).await, Err(gone.to_owned()));
    let late = "cannot read configmaps shop/a/b: the API server gives no answer within 200ms (poll_timeout)";
    let error = read_within::<ConfigMap>(&server, "200ms")
        .await
        .expect_err("the script is over");
    assert!(error.starts_with(late), "{error}");
    assert_eq!(server.mistakes(), [""; 0]);
}
