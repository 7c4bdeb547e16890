//! A profile as a request to Pyroscope. The log keeps the whole request: a protobuf message with
//! its path and query, its content type and its body.
//!
//! A pprof profile becomes a `push.v1.PushRequest` with one series and one sample, as Alloy sends
//! it. A request of an SDK to `/ingest` stays as it is, except for its labels.
//!
//! Source: `api/push/v1/push.proto` and `api/types/v1/types.proto` of
//! <https://github.com/grafana/pyroscope>, and the protocol of <https://connectrpc.com/docs/protocol>.

use bytes::Bytes;
use http::{HeaderValue, Request, Uri, header};

use alloy_formats::protobuf::tag::delimited;
use alloy_formats::telemetry::{Labels, Profile, ProfileContent};
use alloy_formats::wire::{Field, Fields};
use alloy_formats::{put_bytes, put_varint};
use alloy_http::escape;

/// The path of the push API, below the URL of the endpoint.
pub(crate) const PUSH: &str = "/push.v1.PusherService/Push";
/// The path of the API for SDKs.
pub(crate) const INGEST: &str = "/ingest";
/// The content type of protobuf messages in the Connect protocol.
pub(crate) const PROTOBUF: &str = "application/proto";

// The fields of `push.proto` and `types.proto`.
alloy_formats::proto_numbers! {
    pub(crate) push_request { SERIES = 1 }
    pub(crate) raw_profile_series { LABELS = 1, SAMPLES = 2 }
    pub(crate) raw_sample { RAW_PROFILE = 1, ID = 2 }
    pub(crate) label_pair { NAME = 1, VALUE = 2 }
    /// A record of the log.
    record { TARGET = 1, CONTENT_TYPE = 2, BODY = 3 }
}

/// Encodes the request for a profile with these labels.
pub(crate) fn encode(profile: &Profile, labels: &Labels) -> Bytes {
    let mut record = Vec::with_capacity(profile.bytes() + labels.as_ref().packed().len() + 128);
    match &profile.content {
        ProfileContent::Pprof { id, data } => {
            // The lengths come before the content, so the parts are prepared from the inside out.
            // The data is copied only once.
            let mut sample = length_prefix(raw_sample::RAW_PROFILE, data.len());
            let mut id_field = Vec::new();
            if !id.is_empty() {
                put_bytes(&mut id_field, delimited(raw_sample::ID), id.as_bytes());
            }
            let sample_length = sample.len() + data.len() + id_field.len();
            // `Labels` are packed in the format of the field `labels`.
            let mut series = labels.as_ref().packed().to_vec();
            series.append(&mut length_prefix(
                raw_profile_series::SAMPLES,
                sample_length,
            ));
            let mut body = length_prefix(push_request::SERIES, series.len() + sample_length);
            body.append(&mut series);
            body.append(&mut sample);
            put_bytes(&mut record, delimited(record::TARGET), PUSH.as_bytes());
            put_bytes(
                &mut record,
                delimited(record::CONTENT_TYPE),
                PROTOBUF.as_bytes(),
            );
            record.push(delimited(record::BODY));
            put_varint(
                &mut record,
                (body.len() + data.len() + id_field.len()) as u64,
            );
            for part in [&body, &data[..], &id_field] {
                record.extend_from_slice(part);
            }
        }
        ProfileContent::Ingest {
            query,
            content_type,
            body,
        } => {
            let mark = if query.is_empty() { "" } else { "&" };
            let target = format!("{INGEST}?name={}{mark}{query}", escape(&name_of(labels)));
            put_bytes(&mut record, delimited(record::TARGET), target.as_bytes());
            put_bytes(
                &mut record,
                delimited(record::CONTENT_TYPE),
                content_type.as_bytes(),
            );
            put_bytes(&mut record, delimited(record::BODY), body);
        }
    }
    record.into()
}

/// Returns the tag of a length-delimited field and its length.
fn length_prefix(field: u64, length: usize) -> Vec<u8> {
    let mut prefix = vec![delimited(field)];
    put_varint(&mut prefix, length as u64);
    prefix
}

/// Returns the labels in the form of the parameter `name`: `app{a=b,c=d}`. That form has no escapes, so each character that
/// would end a part becomes `_`.
fn name_of(labels: &Labels) -> String {
    let plain = |text: &str| text.replace([',', '{', '}'], "_");
    let others = labels.iter().filter(|(name, _)| *name != "__name__");
    let others: Vec<String> = others
        .map(|(name, value)| format!("{}={}", plain(name).replace('=', "_"), plain(value)))
        .collect();
    format!(
        "{}{{{}}}",
        plain(labels.get("__name__").unwrap_or_default()),
        others.join(",")
    )
}

/// Turns a request whose body is a record of the log into the request that the record contains.
pub(crate) fn unpack(request: &mut Request<Bytes>) {
    let record = request.body().clone();
    for field in Fields::of(&record).flatten() {
        match field {
            (record::TARGET, Field::Bytes(target)) => {
                if let Some(url) = below(request.uri(), target) {
                    *request.uri_mut() = url;
                }
            }
            (record::CONTENT_TYPE, Field::Bytes(content_type)) if !content_type.is_empty() => {
                if let Ok(value) = HeaderValue::from_bytes(content_type) {
                    request.headers_mut().insert(header::CONTENT_TYPE, value);
                }
            }
            (record::BODY, Field::Bytes(body)) => *request.body_mut() = record.slice_ref(body),
            _ => {}
        }
    }
}

/// Returns the URL of a path and query below the URL of an endpoint.
fn below(endpoint: &Uri, target: &[u8]) -> Option<Uri> {
    let mut parts = endpoint.clone().into_parts();
    let path = [endpoint.path().trim_end_matches('/').as_bytes(), target].concat();
    parts.path_and_query = Some(path.as_slice().try_into().ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_add_a_label_to_the_name() {
        let labels = Labels::new([("__name__", "app"), ("team", "a,b=c}"), ("zone", "x=y z")]);
        assert_eq!(name_of(&labels), "app{team=a_b=c_,zone=x=y z}");
    }

    fn unpacked(content: ProfileContent, url: &str) -> Request<Bytes> {
        let labels = Labels::new([
            ("__name__", "cpu"),
            ("service_name", "shop/cart"),
            ("a", "1"),
        ]);
        let profile = Profile {
            labels: labels.clone(),
            taken_ms: 1,
            content,
        };
        let mut request = Request::new(encode(&profile, &labels));
        *request.uri_mut() = url.parse().expect("a URL");
        unpack(&mut request);
        request
    }

    /// The bytes are those that the definition in protobuf gives.
    #[test]
    fn a_pprof_profile_is_one_series_with_one_sample() {
        let content = ProfileContent::Pprof {
            id: "i".into(),
            data: Bytes::from_static(b"data"),
        };
        let request = unpacked(content, "http://pyroscope:4040/base/");
        assert_eq!(
            request.uri(),
            "http://pyroscope:4040/base/push.v1.PusherService/Push"
        );
        assert_eq!(request.headers()["content-type"], "application/proto");
        let labels = b"\x0a\x0f\x0a\x08__name__\x12\x03cpu\x0a\x06\x0a\x01a\x12\x011\x0a\x19\x0a\x0cservice_name\x12\x09shop/cart";
        let sample = b"\x12\x09\x0a\x04data\x12\x01i";
        let expected = [
            b"\x0a",
            &[(labels.len() + sample.len()) as u8][..],
            labels,
            sample,
        ]
        .concat();
        assert_eq!(request.body(), &expected);
    }

    #[test]
    fn a_request_of_an_sdk_keeps_its_body_and_gets_the_labels() {
        let content = ProfileContent::Ingest {
            query: "from=1&until=2&format=jfr".into(),
            content_type: "multipart/form-data; boundary=x".into(),
            body: Bytes::from_static(b"--x"),
        };
        let request = unpacked(content, "https://host");
        let name = "cpu%7Ba%3D1%2Cservice_name%3Dshop%2Fcart%7D";
        assert_eq!(
            request.uri().to_string(),
            format!("https://host/ingest?name={name}&from=1&until=2&format=jfr")
        );
        assert_eq!(
            request.headers()["content-type"],
            "multipart/form-data; boundary=x"
        );
        assert_eq!(request.body(), "--x");
    }
}
