//! Tests with a server that gives scripted answers.

use super::*;
use alloy_config::decode_foreign;
use alloy_testing::Scripted;

fn arguments(url: &str, more: serde_json::Value) -> Arguments {
    let mut fields = more.as_object().cloned().unwrap_or_default();
    fields.insert("url".to_owned(), format!("{url}/text").into());
    decode_foreign(&fields, &["headers"]).unwrap_or_else(|errors| panic!("{errors:?}"))
}

#[tokio::test]
async fn the_text_of_an_answer_is_the_value_and_anything_but_200_is_an_error() {
    let lines = [
        ("/text", 200, "\u{feff} [1]\r\n".to_owned()),
        ("/text", 200, "\u{feff}pass\n".to_owned()),
        ("/text", 204, String::new()),
        ("/text", 500, "trouble".to_owned()),
    ];
    let server = Scripted::start(lines).await.unwrap();
    let http = Http::default();
    let public = arguments(&server.url(), serde_json::json!({"headers": {"a": "b"}}));
    assert_eq!(http.read(&public).await.unwrap(), "[1]".into());
    let secret = arguments(&server.url(), serde_json::json!({"is_secret": true}));
    assert_eq!(http.read(&secret).await.unwrap(), text_value("pass", true));
    for status in ["204 No Content", "500 Internal Server Error"] {
        let error = format!("{:#}", http.read(&public).await.expect_err(status));
        let expected = format!(
            "cannot get {}/text: the server answered with status {status}",
            server.url()
        );
        assert_eq!(error, expected);
    }
    let hasty = arguments(&server.url(), serde_json::json!({"poll_timeout": "50ms"}));
    let error = http
        .read(&hasty)
        .await
        .expect_err("there is no answer")
        .to_string();
    assert!(
        error.ends_with("gives no answer within 50ms (poll_timeout)"),
        "{error}"
    );
    assert_eq!(server.mistakes(), [""; 0]);
}
