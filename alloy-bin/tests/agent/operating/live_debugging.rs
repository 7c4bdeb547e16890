//! Live debugging, as a client of the API sees it.

use super::*;

fn watched(loki: SocketAddr, otlp: SocketAddr, enabled: bool, stage: &str, piped: bool) -> String {
    let (loki_port, otlp_port) = (loki.port(), otlp.port());
    let (pipe, to) = match piped {
        true => (
            "pipe \"line\" {\n\tto = [loki.echo.end.receiver]\n}\n",
            "pipe.line.receiver",
        ),
        false => ("", "loki.echo.end.receiver"),
    };
    format!(
        r#"
livedebugging {{
	enabled = {enabled}
}}

declare "pipe" {{
	argument "to" {{ }}

	loki.process "inner" {{
		forward_to = argument.to.value
		{stage}
	}}

	export "receiver" {{
		value = loki.process.inner.receiver
	}}
}}

{pipe}
loki.source.api "in" {{
	http {{
		listen_address = "127.0.0.1"
		listen_port    = {loki_port}
	}}
	forward_to             = [{to}]
	use_incoming_timestamp = true
}}

loki.echo "end" {{ }}

prometheus.exporter.self "own" {{ }}

prometheus.scrape "own" {{
	targets         = discovery.relabel.own.output
	forward_to      = [prometheus.relabel.own.receiver]
	scrape_interval = "500ms"
	scrape_timeout  = "500ms"
}}

discovery.relabel "own" {{
	targets = prometheus.exporter.self.own.targets
	rule {{
		target_label = "found"
		replacement  = "yes"
	}}
}}

prometheus.relabel "own" {{
	forward_to = [prometheus.echo.end.receiver]
	rule {{
		source_labels = ["__name__"]
		regex         = "scrape_.*"
		action        = "drop"
	}}
	rule {{
		target_label = "new"
		replacement  = "label"
	}}
}}

prometheus.echo "end" {{ }}

otelcol.receiver.otlp "in" {{
	http {{
		endpoint = "127.0.0.1:{otlp_port}"
	}}
	output {{
		traces = [otelcol.exporter.debug.end.input]
	}}
}}

otelcol.exporter.debug "end" {{ }}
"#
    )
}

#[test]
fn what_comes_into_components_is_seen_as_it_comes_where_that_is_allowed() {
    let ports = free_addresses(2).expect("free ports");
    let (loki, otlp) = (ports[0], ports[1]);
    let configuration = |enabled, stage, piped| watched(loki, otlp, enabled, stage, piped);
    let world = World::start(&configuration(false, "", true), &[]);
    let refused = world.watch("loki.echo.end");
    assert_eq!(refused.status, "403");
    assert!(refused.rest().contains("livedebugging { enabled = true }"));
    assert!(world.reload(&configuration(true, "", true)));

    let is_item = |name: &str, text: &Value, part: &str| {
        name == "item"
            && text["text"]
                .as_str()
                .is_some_and(|text| text.contains(part))
    };
    let push = |line: &str| {
        let body = format!(
            r#"{{"streams":[{{"stream":{{"app":"a"}},"values":[["1700000000123000000","{line}"]]}}]}}"#
        );
        assert_eq!(post(loki, "/loki/api/v1/push", &body), "204");
    };
    let mut inner = world.watch("pipe.line/loki.process.inner");
    assert_eq!(inner.status, "200");
    push("the first");
    let item = inner.next(|name, data| is_item(name, data, "the first"));
    assert_eq!(
        item,
        serde_json::json!({ "kind": "line", "time_ms": 1_700_000_000_123_i64, "labels": "{app=\"a\"}", "text": "the first" })
    );

    // A component with other arguments, or made anew, is watched on.
    assert!(world.reload(&configuration(
        true,
        "stage.static_labels {\n values = { b = \"c\" }\n}",
        true
    )));
    push("the second");
    let item = inner.next(|name, data| is_item(name, data, "the second"));
    assert_eq!(item["after"], "{app=\"a\", b=\"c\"}");
    let mut end = world.watch("loki.echo.end");
    push("the third");
    let item = end.next(|name, data| is_item(name, data, "the third"));
    assert_eq!(item["labels"], "{app=\"a\", b=\"c\"}");

    // Stages show the line that they make, or that they drop it.
    let stages = "stage.drop {\n expression = \"noise\"\n}\nstage.replace {\n expression = \"(fourth)\"\n replace = \"4th\"\n}";
    assert!(world.reload(&configuration(true, stages, true)));
    push("noise");
    let item = inner.next(|name, data| is_item(name, data, "noise"));
    assert_eq!(item["is_dropped"], true);
    push("the fourth");
    let item = inner.next(|name, data| is_item(name, data, "the fourth"));
    assert_eq!(item["after_text"], "the 4th");

    let mut samples = world.watch("prometheus.echo.end?sampleProb=1");
    let up = samples.next(|name, data| {
        name == "item" && data["labels"].to_string().contains("__name__=\\\"up\\\"")
    });
    assert_eq!((&up["kind"], &up["text"]), (&"sample".into(), &"1".into()));
    // A component without a receiver shows what it sends or finds, and rules show their effect.
    let sent = |name: &str, data: &Value, part: &str| {
        name == "item" && data["labels"].to_string().contains(part)
    };
    world
        .watch("prometheus.scrape.own")
        .next(|name, data| sent(name, data, "__name__=\\\"up\\\""));
    let mut relabeled = world.watch("prometheus.relabel.own");
    let kept = relabeled.next(|name, data| sent(name, data, "__name__=\\\"up\\\""));
    assert!(
        kept["after"].to_string().contains("new=\\\"label\\\""),
        "{kept}"
    );
    let dropped = relabeled.next(|name, data| sent(name, data, "scrape_duration_seconds"));
    assert_eq!(
        (&dropped["is_dropped"], dropped.get("after")),
        (&true.into(), None)
    );
    drop(relabeled);
    let target = world
        .watch("discovery.relabel.own")
        .next(|name, _| name == "item");
    assert_eq!(target["kind"], "target");
    assert!(
        target["after"].to_string().contains("found=\\\"yes\\\""),
        "{target}"
    );
    let target = world
        .watch("prometheus.exporter.self.own")
        .next(|name, _| name == "item");
    assert_eq!(
        (&target["kind"], target.get("after")),
        (&"target".into(), None)
    );

    let mut spans = world.watch("otelcol.exporter.debug.end");
    let span = r#"{"name":"a-span","traceId":"5b8efff798038103d269b633813fc60c","spanId":"eee19b7ec3c1b174"}"#;
    let body = format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{span}]}}]}}]}}"#);
    assert_eq!(post(otlp, "/v1/traces", &body), "200");
    let item = spans.next(|name, data| is_item(name, data, "name: \"a-span\""));
    assert_eq!(item["kind"], "traces");

    for (path, status) in [
        ("loki.echo.none", "404"),
        ("otelcol.receiver.otlp.in", "409"),
        ("loki.echo.end?sampleProb=2", "400"),
        ("loki.echo.end?sampleProb=NaN", "400"),
        ("loki.echo.end?sampleProb=x", "400"),
    ] {
        assert_eq!(world.watch(path).status, status, "{path}");
    }
    // Four watch already; a share of nothing is a share.
    let more: Vec<Stream> = (0..4)
        .map(|_| world.watch("loki.echo.end?sampleProb=0"))
        .collect();
    assert!(more.iter().all(|stream| stream.status == "200"));
    assert_eq!(world.watch("loki.echo.end").status, "503");
    drop(more);
    world.until("places are free again", || {
        world.watch("loki.echo.end?sampleProb=0").status == "200"
    });

    // It goes, and the others are watched on.
    assert!(world.reload(&configuration(true, "", false)));
    let gone = inner.next(|name, _| name == "end");
    assert_eq!(gone["reason"], "the component is gone");
    assert_eq!(inner.rest().trim(), "");
    push("the fourth");
    end.next(|name, data| is_item(name, data, "the fourth"));

    assert!(world.reload(&configuration(false, "", false)));
    for mut stream in [end, samples, spans] {
        let over = stream.next(|name, _| name == "end");
        assert!(
            over["reason"].to_string().contains("live debugging is off"),
            "{over}"
        );
    }
}
