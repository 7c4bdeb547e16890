//! Spans from Zipkin's clients.

use super::*;

async fn send_spans(
    receiver: &Receiver,
    path: &str,
    headers: &[(&str, &str)],
    body: &'static str,
) -> Answer {
    let mut request = Request::post(format!("{}{path}", receiver.http));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    send(request.body(body.into()).expect("a request"), false).await
}

fn zipkin_receiver() -> Receiver {
    struct Zipkin(HttpSettings);
    impl alloy_config::Decode for Zipkin {
        fn decode(body: &mut alloy_config::Body<'_>) -> Self {
            Zipkin(HttpSettings::of_zipkin(body))
        }
    }
    let port = "endpoint = \"127.0.0.1:0\"";
    let zipkin = decode::<Zipkin>(&format!("{port}\nparse_string_tags = true")).expect("valid");
    serve(decode(port).expect("valid"), zipkin.0)
}

#[tokio::test]
async fn spans_are_acknowledged_once_they_are_taken() {
    let receiver = zipkin_receiver();
    let spans = r#"[{"traceId":"1","id":"2","name":"work","tags":{"size":"7"}}]"#;
    let taken = send_spans(&receiver, "/api/v2/spans", &[JSON], spans).await;
    assert_eq!(
        (taken.head.status(), &taken.body[..]),
        (StatusCode::ACCEPTED, &b""[..])
    );
    let protobuf = "\x0a\x17\x0a\x08\0\0\0\0\0\0\0\x01\x1a\x08\0\0\0\0\0\0\0\x02\x2a\x01w";
    assert_eq!(
        send_spans(&receiver, "/", &[PROTOBUF], protobuf)
            .await
            .head
            .status(),
        StatusCode::ACCEPTED
    );
    {
        let batches = receiver.script.taken.lock().unwrap();
        assert_eq!(batches.len(), 2);
        let printed = print_otlp(&batches[0]);
        assert!(
            printed.contains("work") && printed.contains("int_value: 7"),
            "{printed}"
        );
        assert_eq!(batches[0].client, Some([127, 0, 0, 1].into()));
    }
    *receiver.script.refusal.lock().unwrap() = Some(ConsumeError::Closed {
        by: "a".to_owned(),
        reason: "it starts".to_owned(),
    });
    let refused = send_spans(&receiver, "/api/v2/spans", &[JSON], spans).await;
    assert_eq!(refused.head.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(refused.head.headers().contains_key("retry-after"));
}

#[tokio::test]
async fn clients_are_told_what_is_wrong() {
    let receiver = zipkin_receiver();
    let cases = [
        (
            "/api/v1/spans",
            "[]",
            404,
            "version 1 of Zipkin's API is not supported",
        ),
        ("/api/v2/spans", "[{}]", 400, "not a list of Zipkin spans"),
    ];
    for (path, body, code, text) in cases {
        let answer = send_spans(&receiver, path, &[], body).await;
        assert_eq!(answer.head.status(), code);
        assert!(
            String::from_utf8_lossy(&answer.body).contains(text),
            "{:?}",
            answer.body
        );
    }
}
