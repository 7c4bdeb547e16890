"""The statements and conditions that `collector.py` compares, and the messages on which they are executed.

In the texts, ` ;; ` separates those in one line, and a line that begins with a blank continues the one before.
"""

from collections.abc import Iterator
from typing import Any

from lib.otlp import Json, attributes, message, value

RESOURCE = {
    "service.name": "shop",
    "service_name": "shop-old",
    "k8s.pod.name": "shop-7d9",
    "k8s.namespace.name": "prod",
    "host.ip": ["10.0.0.1", "fe80::1"],
    "process.command_line": "run --password=secret --verbose",
    "process.pid": 17,
    "empty": "",
}
SCOPE = {"name": "lib", "version": "1.2", "attributes": attributes({"s": "t"})}
T0 = 1_700_000_000_123_456_789
ATTRIBUTES = {
    "text": "Hello, Wörld",
    "name": "HTTPServerName2 x",
    "int": 42,
    "negative": -7,
    "double": 1.5,
    "whole": 3.0,
    "tiny": 1e-9,
    "huge": 1e25,
    "yes": True,
    "digits": "123",
    "json": '{"a":1,"b":{"c":[true,null,"<x>"]},"d":1.5}',
    "pairs": "k1=v1 k2=\"a b\" k3='c'",
    "csv": 'a,"b,c",d',
    "list": ["x", "y", "z"],
    "numbers": [3, 1, 2],
    "objects": [{"k": "a", "v": 1}, {"k": "b", "v": 2}],
    "map": {"inner": {"deep": "v"}, "n": 1, "t": "u"},
    "path": "/user/42/list/7",
    "time": "2023-05-26 12:34:56",
    "url": "https://me:pw@www.example.com:8080/a/b.html?x=1#top",
    "service_name": "from-item",
    "deployment_environment": "staging",
    "http.request.method": "GET",
    "http.route": "/user/{id}",
}


def span(number: int, name: str, kind: int, more: Json) -> Json:
    events = [
        {"timeUnixNano": str(T0), "name": name, "attributes": attributes({"e": value})}
        for name, value in (("exception", number), ("log", "x"))
    ]
    return {
        "traceId": f"{number:032x}",
        "spanId": f"{number:016x}",
        "parentSpanId": "" if number == 1 else f"{1:016x}",
        "traceState": "a=1,b=2",
        "name": name,
        "kind": kind,
        "startTimeUnixNano": str(T0),
        "endTimeUnixNano": str(T0 + number * 250_000_000),
        "attributes": attributes(ATTRIBUTES | more),
        "status": {"code": number % 3, "message": "m"} if number > 1 else {},
        "events": events,
        "links": [{"traceId": f"{9:032x}", "spanId": f"{9:016x}"}],
        "flags": 1,
    }


def record(number: int, severity: int, body: Any) -> Json:
    return {
        "timeUnixNano": str(T0 + number),
        "observedTimeUnixNano": str(T0 + 1000),
        "severityNumber": severity,
        "severityText": "Info",
        "body": value(body),
        "attributes": attributes(ATTRIBUTES),
        "traceId": f"{number:032x}",
        "spanId": f"{number:016x}",
        "flags": 1,
    }


def metric(name: str, unit: str, kind: str, *points: Json, **more: Any) -> Json:
    times = {"startTimeUnixNano": str(T0), "timeUnixNano": str(T0 + 10**9)}
    points = [
        times | {"attributes": attributes({"cpu": str(number), "job_name": "j"})} | point
        for number, point in enumerate(points)
    ]
    return {"name": name, "unit": unit, kind: {"dataPoints": points} | more}


MESSAGES = {
    "traces": message(
        "traces",
        RESOURCE,
        [
            span(1, "GET /health", 2, {}),
            span(
                2,
                "query",
                3,
                {"db.system": "postgresql", "db.name": "shop", "http.request.method": "POST"},
            ),
            span(3, "work", 1, {"only.third": "here"}),
        ],
        SCOPE,
    ),
    "logs": message(
        "logs",
        RESOURCE,
        [
            record(1, 9, '{"level":"warn","msg":"hi","nested":{"k":"v"}}'),
            record(2, 17, "request failed with password=abc123"),
            record(3, 5, {"object": {"a": 1}, "text": "x"}),
            record(4, 13, 12.25),
        ],
        SCOPE,
    ),
    "metrics": message(
        "metrics",
        RESOURCE,
        [
            metric(
                "kube_pod_info", "1", "gauge", {"asDouble": 1.5}, {"asDouble": 2.5}, {"asInt": "3"}
            )
            | {"description": "d"},
            metric(
                "requests",
                "1",
                "sum",
                {"asInt": "5"},
                {"asInt": "7"},
                aggregationTemporality=2,
                isMonotonic=True,
            ),
            metric(
                "latency",
                "s",
                "histogram",
                {
                    "count": "6",
                    "sum": 21.5,
                    "bucketCounts": ["1", "2", "3"],
                    "explicitBounds": [1.0, 5.0],
                    "min": 0.5,
                    "max": 9.0,
                },
                aggregationTemporality=1,
            ),
            metric(
                "sizes",
                "By",
                "exponentialHistogram",
                {
                    "count": "4",
                    "sum": 10.0,
                    "scale": 1,
                    "zeroCount": "1",
                    "positive": {"offset": 2, "bucketCounts": ["1", "2"]},
                },
                aggregationTemporality=2,
            ),
            metric(
                "gc",
                "s",
                "summary",
                {
                    "count": "3",
                    "sum": 4.5,
                    "quantileValues": [
                        {"quantile": 0.5, "value": 2.0},
                        {"quantile": 0.99, "value": 8.0},
                    ],
                },
            ),
        ],
        SCOPE,
    ),
}
# Each expression is stored in an attribute of its own. One that fails leaves none.
EXPRESSIONS = {
    "all": r"""
attributes["text"] ;; attributes["missing"] ;; attributes["map"]["inner"]["deep"] ;; attributes["map"]["missing"]
attributes["map"]["inner"]["deep"]["more"] ;; attributes["list"][1] ;; attributes["list"][9] ;; attributes["numbers"] ;; attributes["map"]
resource.attributes["host.ip"][0] ;; resource.attributes["service.name"] ;; instrumentation_scope.name ;; scope.attributes["s"] ;; 1 + 2 * 3 ;; (1 + 2) * 3
7 / 2 ;; -7 / 2 ;; 7.0 / 2 ;; 1 / 0 ;; attributes["int"] + attributes["double"] ;; attributes["int"] - attributes["text"] ;; -attributes["int"]
-(attributes["int"] + 1) ;; "a\tb\u00e4\"q\"" ;; 0x00ff ;; [1, "a", attributes["int"]] ;; {"a": 1, "b": {"c": attributes["text"]}}
Concat([attributes["text"], attributes["int"], attributes["double"], attributes["yes"]], "-") ;; Concat([attributes["missing"], "x"], ",")
Concat(attributes["list"], "+") ;; Concat([attributes["list"], attributes["map"]], "|") ;; Split(attributes["path"], "/") ;; Split(attributes["path"], "/")[2]
Split(attributes["path"], "/")[20] ;; Split("abc", "") ;; Substring(attributes["text"], 0, 5) ;; Substring(attributes["text"], 0, 500)
Substring(attributes["text"], 0, 9, true) ;; Substring(attributes["text"], -1, 5) ;; Trim("  a b  ") ;; Trim("!!a!b!!", "!")
TrimPrefix(attributes["path"], "/user") ;; TrimSuffix(attributes["path"], "/7") ;; HasPrefix(attributes["path"], "/user")
HasSuffix(attributes["path"], "/user") ;; ConvertCase(attributes["name"], "lower") ;; ConvertCase(attributes["name"], "upper")
ConvertCase(attributes["name"], "snake") ;; ConvertCase(attributes["name"], "camel") ;; ToSnakeCase("my-metricName.total2Bytes")
ToCamelCase("my-metricName.total2bytes_XYZ") ;; ToLowerCase("ÄÖ A") ;; ToUpperCase("äöß a") ;; IsMatch(attributes["path"], "^/user/\\d+")
IsMatch(attributes["int"], "4") ;; IsMatch(attributes["map"], "inner") ;; IsMatch(attributes["missing"], ".*") ;; IsString(attributes["text"])
IsString(attributes["int"]) ;; IsMap(attributes["map"]) ;; IsInt(attributes["int"]) ;; IsDouble(attributes["whole"]) ;; IsBool(attributes["yes"])
IsList(attributes["list"]) ;; IsEmpty(attributes["missing"]) ;; IsEmpty(resource.attributes["empty"]) ;; IsEmpty(attributes["int"])
Int(attributes["digits"]) ;; Int(attributes["double"]) ;; Int(attributes["text"]) ;; Int(true) ;; Int(attributes["missing"]) ;; Double(attributes["digits"])
Double("1e3") ;; Double(attributes["text"]) ;; Double(attributes["int"]) ;; String(attributes["int"]) ;; String(attributes["double"])
String(attributes["whole"]) ;; String(attributes["tiny"]) ;; String(attributes["huge"]) ;; String(attributes["yes"]) ;; String(attributes["list"])
String(attributes["map"]) ;; String(0x0102) ;; String(nil) ;; Bool("true") ;; Bool(attributes["text"]) ;; Bool(attributes["int"]) ;; Len(attributes["text"])
Len(attributes["list"]) ;; Len(attributes["map"]) ;; Len(attributes["int"]) ;; Coalesce([attributes["missing"], attributes["int"], 1])
Keys({"b": 1, "a": 2}) ;; Values({"b": 1, "a": 2}) ;; ContainsValue(attributes["list"], "y") ;; ContainsValue(attributes["numbers"], 2.0)
ContainsValue(["a", "b"], "c") ;; Index(attributes["text"], "W") ;; Index(attributes["list"], "z") ;; Index(attributes["list"], "q")
Sort(attributes["numbers"]) ;; Sort(attributes["list"], "desc") ;; Sort([3, "b", 2.5, true]) ;; SliceToMap(attributes["objects"], ["k"], ["v"])
SliceToMap(attributes["objects"], ["k"]) ;; SliceToMap(attributes["objects"]) ;; SliceToMap(attributes["objects"], ["none"]) ;; Log(attributes["int"])
Log(0) ;; SHA1("name") ;; SHA256("name") ;; SHA512("name") ;; MD5("name") ;; FNV("name") ;; Murmur3Hash("name") ;; Murmur3Hash("a longer name")
Murmur3Hash128("name") ;; Murmur3Hash128("a much longer name that has more than one block") ;; XXH3("name") ;; XXH128("name") ;; Hex(attributes["int"])
Hex(attributes["double"]) ;; Hex("1") ;; Hex(true) ;; Base64Encode("a?b>c") ;; Base64Encode("a?b>c", "base64-raw-url") ;; Decode("aGVsbG8gd29ybGQ=", "base64")
Decode("aGVsbG8gd29ybGQ", "base64-raw") ;; Decode("abc", "us-ascii") ;; Decode("!!", "base64") ;; ParseInt("0xFF", 0) ;; ParseInt("-20", 8)
ParseInt("zz", 36) ;; ParseInt("12a", 10) ;; ParseInt("0b1111_0000", 0) ;; ParseJSON(attributes["json"]) ;; ParseJSON(attributes["json"])["b"]["c"][2]
ParseJSON(attributes["json"])["missing"] ;; String(ParseJSON(attributes["json"])) ;; String({"a": 0.000001, "b": 1.0e-7, "c": "&\u2028é"})
ParseJSON("[1,2]") ;; ParseJSON("1") ;; ParseJSON("{") ;; ParseKeyValue(attributes["pairs"]) ;; ParseKeyValue("k1!v1_k2!v2", "!", "_")
ParseKeyValue("novalue") ;; ParseKeyValue("") ;; ToKeyValueString(attributes["map"], "=", " ", true)
ToKeyValueString({"k1": "v=2", "k2": "\"x\""}, "=", " ", true) ;; ParseCSV(attributes["csv"], "x,y,z")
ParseCSV(attributes["csv"], "x|y|z", ",", "|", "strict") ;; ParseCSV("a,b", "x") ;; ParseCSV("a\"b,c", "x,y") ;; ParseCSV("a\"b,c", "x,y", mode="lazyQuotes")
ParseCSV("\"a,b\",c", "x,y,z", mode="ignoreQuotes") ;; ExtractPatterns(attributes["path"], "^/user/(?P<user>\\d+)/list/(?P<list>\\d+)$")
ExtractPatterns("nothing", "(?P<a>\\d+)") ;; ParseSeverity(210, {"info": [{"equals": ["inf"]}, {"range": {"min": 200, "max": 299}}]})
ParseSeverity("inf", {"info": [{"equals": ["inf"]}, {"range": "2xx"}]}) ;; ParseSeverity(404, {"error": [{"range": "4xx"}]}) ;; URL(attributes["url"])
IsValidLuhn("17893729974") ;; IsValidLuhn("17893729975") ;; IsInCIDR("192.168.1.1", ["10.0.0.0/8", "192.168.0.0/16"]) ;; IsInCIDR("fe80::1", ["10.0.0.0/8"])
Format("%02d/%s/%v/%.2f", [7, "a", attributes["int"], 1.5]) ;; Format("%5d|%-5s|%x|%t|%%", [7, "a", 255, true]) ;; Format("%d", ["a"])
Format("%s %s", ["a"]) ;; FormatTime(Time("2023-05-26 12:34:56", "%Y-%m-%d %H:%M:%S", "America/New_York"), "%a %b %e %H:%M:%S %Y %z")
FormatTime(Time("02/04/2023", "%m/%d/%Y"), "%A %h %e %Y")
FormatTime(Time("2012-11-01T22:08:41.120+0200", "%Y-%m-%dT%H:%M:%S.%L%z"), "%Y-%m-%dT%H:%M:%S.%L%j %p %l")
FormatTime(TruncateTime(Time("2023-05-26 12:34:56", "%Y-%m-%d %H:%M:%S"), Duration("1h")), "%T")
UnixNano(Time("2023-05-26 12:34:56 UTC", "%Y-%m-%d %H:%M:%S %Z")) ;; UnixSeconds(Time("May 26, 2023", "%b %d, %Y"))
UnixMilli(Time("2023-05-26T12:34:56.789Z", "%Y-%m-%dT%H:%M:%S.%LZ")) ;; UnixMicro(Unix(1672527600, 5000)) ;; Year(Unix(1672527600)) ;; Month(Unix(1672527600))
Day(Unix(1672527600)) ;; Weekday(Unix(1672527600)) ;; Hour(Unix(1672527600)) ;; Minute(Unix(1672527600)) ;; Second(Unix(1672527600))
Nanosecond(Unix(1672527600, 17)) ;; Hours(Duration("90m")) ;; Minutes(Duration("90s")) ;; Seconds(Duration("1.5s")) ;; Milliseconds(Duration("1h"))
Microseconds(Duration("1us500ns")) ;; Nanoseconds(Duration("-1.5s")) ;; Nanoseconds(Duration("5 s")) ;; Time("nonsense", "%Y")
""",
    "span": r"""
name ;; kind ;; kind.string ;; kind.deprecated_string ;; status.code ;; status.message ;; trace_id.string ;; span_id.string ;; parent_span_id.string
String(trace_id) ;; trace_state ;; trace_state["b"] ;; trace_state["q"] ;; start_time_unix_nano ;; end_time_unix_nano - start_time_unix_nano
Milliseconds(end_time - start_time) ;; FormatTime(start_time, "%Y-%m-%dT%H:%M:%S.%f") ;; Len(events) ;; Len(links) ;; dropped_attributes_count ;; flags
IsRootSpan() ;; SPAN_KIND_SERVER ;; STATUS_CODE_ERROR
""",
    "datapoint": r"""
metric.name ;; metric.unit ;; metric.type ;; metric.aggregation_temporality ;; metric.is_monotonic ;; value_double ;; value_int ;; count ;; sum
explicit_bounds ;; scale ;; zero_count ;; positive.offset ;; Len(quantile_values) ;; flags ;; time_unix_nano ;; METRIC_DATA_TYPE_SUM
""",
    "log": r"""
body ;; body.string ;; body["object"]["a"] ;; severity_number ;; severity_text ;; time_unix_nano ;; observed_time_unix_nano ;; trace_id.string
SEVERITY_NUMBER_WARN2 ;; String(body)
""",
}
COMPARISONS = r"""
attributes["int"] == 42 ;; attributes["int"] == 42.0 ;; attributes["int"] != "42" ;; attributes["int"] > 41.5 ;; attributes["text"] > "Hello"
attributes["missing"] == nil ;; attributes["missing"] != nil ;; attributes["missing"] < 1 ;; nil <= attributes["missing"] ;; attributes["yes"] == true
attributes["yes"] > false ;; attributes["list"] == ["x", "y", "z"] ;; attributes["numbers"] == [3.0, 1.0, 2.0] ;; attributes["map"]["inner"] == {"deep": "v"}
attributes["map"] != {"deep": "v"} ;; not attributes["int"] == 42 ;; not (attributes["int"] == 42 and attributes["yes"] == false)
attributes["int"] == 1 or attributes["int"] == 42 and attributes["yes"] == true ;; (attributes["int"] + 1) * 2 == 86
IsMatch(attributes["text"], "W.rld$") and true ;; 0x01 == 0x01 ;; 0x01 < 0x02 ;; Duration("1s") < Duration("1m") ;; Time("2023", "%Y") < Now()
"""
STATEMENTS = r"""
== transform resource traces.resource logs.resource metrics.resource:
set(attributes["service.name"], attributes["service_name"]) where attributes["service_name"] != nil and attributes["service_name"] != ""
set(attributes["pod"], attributes["k8s.pod.name"]) ;; set(attributes["loki.resource.labels"], "cluster, namespace, job, pod")
set(attributes["service.instance.id"], Concat([attributes["k8s.namespace.name"], attributes["k8s.pod.name"]], "."))
 where attributes["service.instance.id"] == nil
delete_key(attributes, "service_name") where attributes["service_name"] == attributes["service.name"] ;; delete_key(attributes, "process.pid")
delete_key(attributes, "host.mac") ;; replace_pattern(attributes["process.command_line"], "password\\=[^\\s]*(\\s?)", "password=***$1")
limit(attributes, 100, []) ;; truncate_all(attributes, 4096)
== transform moves logs.log metrics.datapoint:
set(resource.attributes["service.name"], attributes["service_name"] )
 where (resource.attributes["service.name"] == nil or resource.attributes["service.name"] == "shop") and attributes["service_name"] != nil
 and attributes["service_name"] != ""
set(resource.attributes["deployment.environment"], attributes["deployment_environment"] )
 where resource.attributes["deployment.environment"] == nil and attributes["deployment_environment"] != nil
delete_key(attributes, "service_name") where attributes["service_name"] == resource.attributes["service.name"]
== transform editors traces.span logs.log:
set(attributes["new"]["a"]["b"], 1) ;; set(attributes["new"]["list"][2], "third") ;; set(attributes["int"]["x"], 1) ;; set(attributes["list"][0], "first")
append(attributes["list"], "prod") ;; append(attributes["int"], values = ["a", 2]) ;; append(attributes["none"], 1) ;; delete_index(attributes["numbers"], 0)
delete_index(attributes["numbers"], 7) ;; merge_maps(attributes["map"], {"n": 2, "new": 3}, "insert")
merge_maps(attributes["map"], {"t": 2, "newer": 3}, "update") ;; merge_maps(cache, ParseJSON(attributes["json"]), "upsert")
set(attributes["cached"], cache["b"]["c"]) ;; merge_maps(attributes, {"upserted": 1, "yes": false}, "upsert")
delete_matching_keys(attributes, "(?i)^CSV$|^pairs$") ;; replace_all_patterns(attributes, "key", "^http\\.(r[a-z]+)", "web.$1")
replace_all_patterns(attributes, "value", "/user/(\\d+)", "/user/<${1}>") ;; replace_pattern(attributes["text"], "W(\\S+)", "$1", SHA256, "x-%s")
replace_match(attributes["path"], "/user/*/list/*", "/user/{userId}/list/{listId}") ;; replace_all_matches(attributes, "H*", "matched")
stringify_all(attributes["map"]) ;; truncate_all(attributes, 30) ;; truncate_all(attributes, 20, truncation_marker = "...") ;; flatten(attributes["new"])
clear(attributes["double"]) ;; clear(attributes["new"])
== transform keep traces.span: keep_keys(attributes, ["int", "text", "none"])
== transform keep_matching traces.span: keep_matching_keys(attributes, "^(http|int)")
== transform limit traces.span: limit(attributes, 3, ["url", "yes"])
== transform flatten logs.log: flatten(attributes)
== transform flatten_twice logs.log: flatten(attributes, "p", 1) ;; flatten(attributes, resolveConflicts=true)
== transform fields_of_spans traces.span:
set(name, attributes["http.route"]) ;; set(status.code, 1) ;; set(status.message, "fine") ;; set(kind, SPAN_KIND_CLIENT)
set(kind.string, "Server") where name == "x" ;; set(trace_id, TraceID("a389023abaa839283293ed323892389d")) ;; set(span_id, SpanID(0x0102030405060708))
set(parent_span_id.string, "0102030405060708") ;; set(trace_state["c"], "3") ;; set(start_time_unix_nano, start_time_unix_nano - 1)
set(end_time, end_time + Duration("1s")) ;; set(dropped_attributes_count, 7) ;; set(flags, 0) ;; set(resource.schema_url, "http://x")
set(scope.name, "changed") ;; set(name, 5) ;; set(kind, "x")
== transform names_of_spans traces.span: set_semconv_span_name("1.37.0", "original_span_name")
== transform span_events traces.spanevent:
set(attributes["span"], span.name) ;; set(name, "renamed") where name == "log" ;; set(span.attributes["events"], "seen")
== transform scopes traces.scope: set(attributes["pod"], resource.attributes["k8s.pod.name"]) ;; set(version, "2") ;; set(resource.attributes["scope"], name)
== transform fields_of_logs logs.log:
if severity_number != 5 ;; if IsMap(body) and body["object"] != nil ;; merge_maps(cache, ParseJSON(body), "upsert") where IsMatch(body, "^\\{")
set(attributes["level"], cache["level"]) ;; set(attributes["nested"], cache["nested"]["k"])
set(severity_number, SEVERITY_NUMBER_ERROR) where severity_number < SEVERITY_NUMBER_WARN ;; set(severity_text, "FAIL") where IsMatch(body, "request failed")
replace_pattern(body, "password=\\w+", "password=***") ;; set(body["text"], "changed") ;; set(body, attributes["map"]) where severity_number == 13
set(time, observed_time) ;; set(event_name, "event")
== transform fields_of_metrics metrics.metric:
set(description, "Sum") where type == METRIC_DATA_TYPE_SUM ;; replace_pattern(name, "^kube_([a-z]+)_", "k8s.$1.")
set(aggregation_temporality, AGGREGATION_TEMPORALITY_DELTA) ;; set(is_monotonic, false) ;; set(unit, "x")
== transform fields_of_points metrics.datapoint:
set(value_double, 7.5) where metric.name == "kube_pod_info" ;; set(value_int, 9) where metric.name == "requests" ;; set(count, 3) ;; set(sum, 1.5)
set(bucket_counts, [3, 2, 1]) ;; set(explicit_bounds, [1.5, 2.5]) ;; set(scale, -2) ;; set(zero_count, 0) ;; set(positive.offset, -3)
set(positive.bucket_counts, [4, 5]) ;; set(metric.description, "test passed") where attributes["cpu"] == "1" ;; set(flags, 1) ;; set(time_unix_nano, 0)
== transform sum_to_gauge metrics.metric: convert_sum_to_gauge()
== transform gauge_to_sum metrics.metric: convert_gauge_to_sum("cumulative", true)
== transform extract metrics.metric:
extract_count_metric(true) where name == "latency" or name == "gc"
extract_sum_metric(false, ".sum") where name == "latency" or name == "gc" or name == "sizes" ;; copy_metric(name="copy", unit="x") where name == "requests"
extract_avg_metric() where name == "latency" or name == "gc" or name == "sizes" ;; convert_summary_quantile_val_to_gauge("q") where name == "gc"
== transform of_summaries metrics.datapoint:
convert_summary_count_val_to_sum("delta", true) where metric.name == "gc"
convert_summary_sum_val_to_sum("cumulative", false, ".sum") where metric.name == "gc" ;; set(attributes["seen"], metric.name)
== transform scale metrics.metric: scale_metric(10.0, "ms")
== transform aggregate metrics.metric:
aggregate_on_attributes("sum", ["job_name"]) where type == METRIC_DATA_TYPE_SUM ;; aggregate_on_attributes("mean", []) where name == "kube_pod_info"
== filter filter_resources logs.resource: attributes["k8s.pod.name"] == "other"
== filter filter_spans traces.span: name == "work" ;; attributes["http.request.method"] == "POST"
== filter filter_span_events traces.spanevent: name == "exception"
== filter filter_logs logs.log: IsMatch(body, ".*password.*") ;; severity_number < SEVERITY_NUMBER_INFO
== filter filter_metrics metrics.metric: type == METRIC_DATA_TYPE_HISTOGRAM ;; HasAttrOnDatapoint("cpu", "2") ;; HasAttrKeyOnDatapoint("none")
== filter filter_points metrics.datapoint: metric.name == "requests" ;; attributes["cpu"] == "1"
"""


def lines(text: str) -> list[str]:
    return text.strip().replace("\n ", " ").replace("\n", " ;; ").split(" ;; ")


def cases() -> Iterator[tuple[str, str, str, Json]]:
    """Returns the name, the signal, the component and its settings, which are the same for the agent and for the Collector."""
    for signal, context in (("traces", "span"), ("logs", "log"), ("metrics", "datapoint")):
        texts = [
            f'set(attributes["out.{number:03}"], {text})'
            for number, text in enumerate(lines(EXPRESSIONS["all"]) + lines(EXPRESSIONS[context]))
        ]
        texts += [
            f'set(attributes["is.{number:03}"], true) where {text}'
            for number, text in enumerate(lines(COMPARISONS))
        ]
        yield (
            f"{signal}_expressions",
            signal,
            "transform",
            settings("statements", signal, context, texts),
        )
    for block in STATEMENTS.split("\n== ")[1:]:
        head, _, body = block.partition(":")
        component, name, *places = head.split()
        for signal, context in (place.split(".") for place in places):
            key = "conditions" if component == "filter" else "statements"
            yield f"{signal}_{name}", signal, component, settings(key, signal, context, lines(body))


def settings(key: str, signal: str, context: str, texts: list[str]) -> Json:
    """Returns the settings for these texts. Those that begin with `if` say when the statements are executed at all."""
    group = {"context": context, key: [text for text in texts if not text.startswith("if ")]}
    if key == "statements":
        group["conditions"] = [text[3:] for text in texts if text.startswith("if ")]
    return {"error_mode": "ignore", f"{signal.removesuffix('s')}_{key}": [group]}
