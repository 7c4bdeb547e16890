//! The answers of known backends that mean more than their status: what the backend has stored of the request, and
//! what to do with it. The first row that matches counts.

use super::answer::Obstacle::{
    self, Address, Credentials, Format, Outage, Request, TooManyRequests, Unavailable,
};
use super::answer::{ANSWER_BYTES, Count, Verdict};
use super::rejection::NO_HISTOGRAMS;
use crate::Rejection::{self, Invalid, Other, OutOfOrder, StreamLimit, Tenant, TooLarge};

/// The meaning of an answer.
#[derive(Clone, Copy)]
enum Meaning {
    /// Nothing is wrong with the data, so it is sent again.
    Keep(Obstacle),
    /// The backend has stored nothing, and takes the good part if it gets that alone.
    Split(Rejection),
    /// The backend has stored the good part. The function finds the number of refused items in the text.
    Partial(Rejection, fn(&str) -> Count),
}

use Meaning::{Keep, Partial, Split};

/// The statuses of a row, the texts of which the answer must contain one, and the meaning. A text is in lower case; with
/// `=` in front it is the whole answer, and `*` stands for any text. The codes of gRPC count as the corresponding statuses.
type Row = (&'static [u16], &'static [&'static str], Meaning);

const SERVER_ERRORS: &[u16] = &[500, 502, 503, 504];
/// The HA trackers of Mimir and Cortex accept and drop the samples of all replicas but one. Older versions write "mach".
const OTHER_REPLICA: &[&str] = &["replicas did not match", "replicas did not mach"];
/// The IDs of Mimir's errors about exemplars and metadata begin like this, after `err-mimir-`.
#[rustfmt::skip]
const MIMIR_EXTRAS: &[&str] = &["exemplar-", "metadata-", "max-metadata-", "metric-name-too-long", "help-too-long", "unit-too-long"];
/// The lines about exemplars in an answer of Prometheus to remote write 2.0 begin like this. The last one is about
/// exemplars that are sent without a sample.
const PROMETHEUS_EXTRAS: &[&str] = &[
    "out of order exemplar for series",
    "parsing exemplar for series",
    "TimeSeries must contain at least one sample",
];

#[rustfmt::skip]
const ROWS: &[Row] = &[
    (&[202], OTHER_REPLICA, Partial(Other, all_items)),

    // Mimir, Loki and Pyroscope, about a name that no tenant can have: `tenant/tenant.go` of dskit.
    (&[400, 401], &["tenant id '*' contains unsupported character", "tenant id is too long", "tenant id is '.' or '..'"], Split(Tenant)),
    (&[400, 401, 422], &["multiple org ids present", "too many tenant ids present"], Split(Tenant)),

    // Mimir: `pkg/distributor/{distributor,errors}.go`, `pkg/util/globalerror/user.go`, and the distributor's page in its
    // documentation. It stores the valid series, unless the error is about the whole request. The status for the limit
    // of active series can be configured.
    (&[400, 429, 503, 529], &["err-mimir-max-active-series"], Partial(StreamLimit, rejected_series)),
    (&[400], &["err-mimir-distributor-max-"], Split(TooLarge)),
    (&[400], &["err-mimir-tenant-too-many-ha-clusters"], Split(Invalid)),
    (&[400], &["err-mimir-max-series-per-"], Partial(StreamLimit, at_least_one)),
    (&[400, 422], &["err-mimir-"], Partial(Invalid, named_by_mimir)),
    (&[429, 529], &["ingestion burst size limit"], Split(TooLarge)),

    // Cortex: `pkg/ingester/{ingester,limiter}.go`, `pkg/util/validation/errors.go`. It stores the valid series, and
    // reports the first error.
    (&[400], &["series limit of "], Partial(StreamLimit, at_least_one)),
    (&[400], &["metadata limit of ", "metadata missing metric name", "metadata '*' value too long"], Partial(Invalid, maybe_none)),
    (&[400], &["}, exemplar={", "exemplar missing labels,", "exemplar missing timestamp,", "exemplar combined labelset"], Partial(Invalid, maybe_none)),
    (&[400], &[". timestamp=", " metric: \"", "sample invalid ", "series has too many labels"], Partial(Invalid, at_least_one)),

    // Thanos: `pkg/receive/{writer,handler}.go`. It stores all samples without a conflict. At its limit of series it refuses
    // every request unread, so that splitting would save nothing.
    (&[409], &[" samples: ", " series: ", " exemplars: ", "alreadyexists", "conflict"], Partial(Invalid, added_samples)),
    (&[429], &["tenant is above active series limit"], Keep(Request)),

    // Loki: `pkg/distributor/distributor.go`, `pkg/validation/validate.go`, `pkg/ingester/{instance,stream}.go`. It stores
    // the valid lines, unless the request is too large for the messages to its ingesters.
    (&[400, 500, 503], &["received message larger than max"], Split(TooLarge)),
    (&[429], &["active stream limit exceeded"], Partial(StreamLimit, at_least_one)),
    (&[400], &["total ignored: ", "entry too far behind", "entry out of order"], Partial(OutOfOrder, ignored_lines)),
    (&[400], &["max entry size"], Partial(TooLarge, grouped_errors)),
    (&[400], &["stream '{", "error parsing labels", "label pair is required per stream"], Partial(Invalid, grouped_errors)),

    // Pyroscope: `pkg/ingester/ingester.go`, `pkg/validation/validate.go`. A request has one profile.
    (&[429], &["active series limit exceeded"], Partial(StreamLimit, at_least_one)),

    // Tempo: `modules/distributor/distributor.go`, `modules/overrides/config.go`.
    (&[429], &["exceeds ingestion limit"], Split(TooLarge)),
    (&[400], &["live_traces_exceeded"], Keep(TooManyRequests)),

    // Prometheus: `storage/remote/write_handler.go`. After an error it stores nothing of a request in version 1.0; in 2.0 a
    // header has the number of stored samples. Version 2.42 answers 500 to samples before its out-of-order window.
    (&[500], &["=too old sample"], Split(OutOfOrder)),
    (&[500], &["invalid temporality", NO_HISTOGRAMS], Split(Invalid)),

    // VictoriaMetrics, and uploads to any server in Go that broke off.
    (&[400], &["too big packed request", "too big unpacked request"], Split(TooLarge)),
    (&[400], &["cannot read compressed request", "=unexpected eof", "i/o timeout", "connection reset by peer"], Keep(Unavailable)),
    (&[400], &["unsupported path requested", "missing route for"], Keep(Address)),

    // A part of a distributed backend is down. It takes some requests meanwhile, but nothing is wrong with the others.
    (SERVER_ERRORS, &["live replicas required", "unhealthy instances", "empty ring", "quorum", "err-mimir-"], Keep(Outage)),
    (SERVER_ERRORS, &["code = unavailable", "deadline exceeded", "connection refused"], Keep(Outage)),

    // Decoders of protobuf and snappy in Go, when the URL is that of another protocol.
    (&[400], &["illegal wiretype", "wrong wiretype", "invalid wire-format", "snappy: corrupt input", "s2: corrupt input"], Keep(Format)),

    // Go, nginx and Apache, about the connection.
    (&[400], &["http request to an https server", "http request was sent to https port", "speaking plain http to"], Keep(Address)),
    (&[400], &["no required ssl certificate was sent", "the ssl certificate error"], Keep(Credentials)),
    (&[400], &["request header or cookie too large"], Keep(Request)),
];

/// Returns the verdict if the answer is known. `text` is in lower case.
pub(crate) fn look_up(status: u16, text: &str) -> Option<Verdict> {
    let says = |words: &&str| match words.strip_prefix('=') {
        Some(all) => text.trim() == all,
        None => words.split('*').all(|part| text.contains(part)),
    };
    let (.., meaning) = ROWS
        .iter()
        .find(|(statuses, texts, _)| statuses.contains(&status) && texts.iter().any(says))?;
    Some(match *meaning {
        Keep(obstacle) => Verdict::Keep(obstacle),
        Split(reason) => Verdict::Split(reason),
        Partial(Invalid, count) => Verdict::Partial(Rejection::of_content(text), count(text)),
        Partial(reason, count) => Verdict::Partial(reason, count(text)),
    })
}

/// Returns true if the endpoint says that it keeps the samples of another replica instead.
pub(crate) fn names_other_replica(text: &str) -> bool {
    OTHER_REPLICA.iter().any(|phrase| text.contains(phrase))
}

/// Returns the lines of an answer to remote write 2.0 that are not about exemplars. Prometheus writes one for each error.
pub(crate) fn without_exemplar_errors(text: &str) -> String {
    // The last line of a long answer is cut off.
    let is_cut = text.len() >= ANSWER_BYTES;
    let whole = text.rsplit_once('\n').filter(|_| is_cut);
    let lines = whole.map_or(text, |(whole, _)| whole).lines();
    let is_other = |line: &&str| !PROMETHEUS_EXTRAS.iter().any(|one| line.starts_with(one));
    Vec::from_iter(lines.filter(is_other)).join("\n")
}

fn all_items(_: &str) -> Count {
    Count::Exactly(u64::MAX)
}

fn at_least_one(_: &str) -> Count {
    Count::AtLeast(1)
}

/// The first error is not about a sample, and hides all others.
fn maybe_none(_: &str) -> Count {
    Count::AtLeast(0)
}

/// Reads the IDs of Mimir's errors.
fn named_by_mimir(text: &str) -> Count {
    let is_about_a_sample = |id: &str| !MIMIR_EXTRAS.iter().any(|extra| id.starts_with(extra));
    let mut ids = text.split("err-mimir-").skip(1);
    Count::AtLeast(ids.any(is_about_a_sample).into())
}

/// Reads `3 series were rejected from this request of a total of 10`.
fn rejected_series(text: &str) -> Count {
    let numbers = text.split_once(" series were rejected from this request of a total of ");
    let count =
        numbers.and_then(|(before, after)| Some((last_number(before)?, first_number(after)?)));
    count.map_or(Count::AtLeast(1), |(refused, total)| Count::Series {
        refused,
        total,
    })
}

/// Reads `add 3 samples`. The text has the errors of some replicas, so their numbers cannot be added.
fn added_samples(text: &str) -> Count {
    let errors = text
        .split("add ")
        .skip(1)
        .filter_map(|error| Some((first_number(error)?, error.split(' ').nth(1)?)));
    let samples = errors.map(|(count, unit)| {
        if unit.starts_with("exemplars") {
            0
        } else {
            count
        }
    });
    Count::AtLeast(samples.max().unwrap_or(1))
}

/// Reads `total ignored: 3 out of 10`, which is about the last stream only.
fn ignored_lines(text: &str) -> Count {
    Count::AtLeast(
        text.rsplit_once("total ignored: ")
            .and_then(|(_, after)| first_number(after))
            .unwrap_or(1),
    )
}

/// Reads `3 errors like: ...; 2 errors like: ...`. An error is about one line, or about a whole stream.
fn grouped_errors(text: &str) -> Count {
    const ABOUT_A_LINE: [&str; 3] = ["max entry size", "has timestamp too", "structured metadata"];
    let pieces: Vec<&str> = text.split(" errors like: ").collect();
    let counts = &pieces[..pieces.len() - 1];
    let errors = &pieces[usize::from(pieces.len() > 1)..];
    let count = counts
        .iter()
        .filter_map(|piece| last_number(piece))
        .fold(0, u64::saturating_add)
        .max(1);
    let is_about_a_line = |error: &&str| ABOUT_A_LINE.iter().any(|words| error.contains(words));
    let is_complete = text.len() < ANSWER_BYTES;
    if is_complete && errors.iter().all(is_about_a_line) {
        Count::Exactly(count)
    } else {
        Count::AtLeast(count)
    }
}

fn first_number(text: &str) -> Option<u64> {
    text.split(|character: char| !character.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

fn last_number(text: &str) -> Option<u64> {
    text.rsplit(|character: char| !character.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;
    use crate::refusals::answer::Count::{AtLeast, Exactly};

    #[track_caller]
    fn check(status: u16, text: &str, expected: Verdict) {
        assert_eq!(
            Verdict::of(StatusCode::from_u16(status).unwrap(), text),
            expected,
            "{status} {text}"
        );
    }

    #[test]
    fn a_backend_that_has_stored_the_good_part_is_known_by_its_answer() {
        let check = |status, text: &str, reason, count| {
            check(status, text, Verdict::Partial(reason, count))
        };
        let active = "set to 9. 3 series were rejected from this request of a total of 10 (err-mimir-max-active-series)";
        for status in [400, 429, 529] {
            check(
                status,
                active,
                StreamLimit,
                Count::Series {
                    refused: 3,
                    total: 10,
                },
            );
        }
        check(
            429,
            "(err-mimir-max-active-series)",
            StreamLimit,
            AtLeast(1),
        );
        check(
            400,
            "limit of 9 exceeded (err-mimir-max-series-per-user)",
            StreamLimit,
            AtLeast(1),
        );
        check(
            400,
            "samples are not allowed (err-mimir-sample-out-of-order)",
            OutOfOrder,
            AtLeast(1),
        );
        check(
            422,
            "(err-mimir-sample-duplicate-timestamp)",
            Rejection::Duplicate,
            AtLeast(1),
        );
        check(400, "(err-mimir-label-value-too-long)", Invalid, AtLeast(1));
        check(
            400,
            "(err-mimir-exemplar-labels-missing)",
            Invalid,
            AtLeast(0),
        );
        check(
            400,
            "user=a: per-metric series limit of 9 exceeded for metric b",
            StreamLimit,
            AtLeast(1),
        );
        check(
            400,
            "user=a: err: out of bounds. timestamp=2026, series={a=\"b\"}",
            OutOfOrder,
            AtLeast(1),
        );
        check(
            409,
            "2 errors: add 7 samples: out of order sample; add 9 exemplars: x",
            OutOfOrder,
            AtLeast(7),
        );
        check(409, "conflict", Invalid, AtLeast(1));
        let streams = "Maximum active stream limit exceeded when trying to create stream {a=\"5\"}, reduce the";
        check(429, streams, StreamLimit, AtLeast(1));
        check(
            400,
            "entry too far behind, entry timestamp is: 2026",
            OutOfOrder,
            AtLeast(1),
        );
        check(
            400,
            "user 'a', total ignored: 4 out of 9 for stream: {a=\"b\"}",
            OutOfOrder,
            AtLeast(4),
        );
        let long = "2 errors like: Max entry size '262144' bytes exceeded for stream '{a=\"b\"}'";
        let old = "entry for stream '{a=\"b\"}' has timestamp too old: 2026";
        check(400, long, TooLarge, Exactly(2));
        check(400, old, OutOfOrder, Exactly(1));
        check(
            400,
            &format!("{long}; 13 errors like: {old}"),
            TooLarge,
            Exactly(15),
        );
        check(
            400,
            &format!("{long}; 1 errors like: error parsing labels '{{'"),
            TooLarge,
            AtLeast(3),
        );
        check(
            429,
            "Maximum active series limit exceeded (5000/5000)",
            StreamLimit,
            AtLeast(1),
        );
    }

    #[test]
    fn an_error_about_an_exemplar_or_metadata_names_no_sample() {
        let check = |text: &str, named| {
            let verdict = Verdict::of(StatusCode::BAD_REQUEST, text);
            assert!(
                matches!(verdict, Verdict::Partial(_, count) if count == AtLeast(named)),
                "{text}"
            );
        };
        for text in [
            "(err-mimir-exemplar-too-far-in-past)",
            "(err-mimir-unit-too-long)",
            "(err-mimir-max-metadata-per-user)",
            "user=a: err: out of order exemplar. timestamp=2026, series={a=\"b\"}, exemplar={c=\"d\"}",
            "exemplar missing labels, timestamp: 1000 series: {a=\"b\"} labels: {}",
            "metadata 'HELP' value too long: \"a\" metric \"b\"",
        ] {
            check(text, 0);
        }
        check(
            "(err-mimir-exemplar-labels-missing); (err-mimir-sample-out-of-order)",
            1,
        );
        check(
            "user=a: err: out of bounds. timestamp=2026, series={a=\"b\", exemplar=\"c\"}",
            1,
        );
    }

    #[test]
    fn a_request_of_which_nothing_is_stored_is_split() {
        let check = |status, text: &str, reason| check(status, text, Verdict::Split(reason));
        for text in ["out of order sample", "out of bounds", "too old sample"] {
            check(400, text, OutOfOrder);
        }
        check(500, "too old sample\n", OutOfOrder);
        check(400, "duplicate sample for timestamp", Rejection::Duplicate);
        check(400, "invalid label", Invalid);
        check(500, "native histograms are disabled\n", Invalid);
        check(413, "", TooLarge);
        check(503, "grpc: received message larger than max", TooLarge);
        check(
            500,
            "grpc: received message larger than max (5270056 vs. 4194304)\n",
            TooLarge,
        );
        check(
            400,
            "(err-mimir-distributor-max-write-message-size)",
            TooLarge,
        );
        check(400, "(err-mimir-tenant-too-many-ha-clusters)", Invalid);
        check(
            429,
            "ingestion burst size limit, set to 9 (err-mimir-tenant-max-ingestion-rate)",
            TooLarge,
        );
        check(
            400,
            "too big packed request; mustn't exceed 9 bytes",
            TooLarge,
        );
    }

    #[test]
    fn a_name_that_no_tenant_can_have_is_told_from_wrong_credentials() {
        for (status, text) in [
            (
                401,
                "tenant ID 'Team Blue' contains unsupported character ' '\n",
            ),
            (400, "tenant ID 'a/b' contains unsupported character '/'\n"),
            (401, "tenant ID is '.' or '..'\n"),
            (401, "tenant ID is too long: max 150 characters\n"),
            (400, "multiple org IDs present\n"),
            (
                422,
                "too many tenant IDs present in the request. max: 1 actual: 2\n",
            ),
        ] {
            check(status, text, Verdict::Split(Tenant));
        }
        for text in ["no org id\n", "authentication error: unknown tenant", ""] {
            check(401, text, Verdict::Keep(Credentials));
        }
        let label = "label 'a' contains unsupported character '/'";
        check(400, label, Verdict::Split(Invalid));
    }

    #[test]
    fn an_answer_that_is_not_about_the_data_keeps_it() {
        let check = |status, text: &str, obstacle| check(status, text, Verdict::Keep(obstacle));
        check(
            400,
            "Client sent an HTTP request to an HTTPS server.\n",
            Address,
        );
        check(
            400,
            "<center>The plain HTTP request was sent to HTTPS port</center>",
            Address,
        );
        check(
            400,
            "<center>No required SSL certificate was sent</center>",
            Credentials,
        );
        check(
            400,
            "remoteAddr: \"10.0.0.1:42\"; unsupported path requested: \"/api/v1/wirte\"",
            Address,
        );
        check(
            400,
            "cannot read compressed request in 3 seconds: unexpected EOF",
            Unavailable,
        );
        check(400, "unexpected EOF\n", Unavailable);
        check(
            400,
            "LIVE_TRACES_EXCEEDED: max live traces exceeded",
            TooManyRequests,
        );
        check(404, "out of order", Address);
        check(429, "out of order", TooManyRequests);
        check(
            429,
            "Ingestion rate limit exceeded for user a (limit: 4194304 bytes/sec)",
            TooManyRequests,
        );
        check(
            429,
            "Per stream rate limit exceeded for stream '{a=\"b\"}', total ignored: 1 out of 2",
            TooManyRequests,
        );
        check(
            429,
            "(err-mimir-tenant-max-ingestion-rate)",
            TooManyRequests,
        );
        check(429, "tenant is above active series limit", Request);
        check(500, "out of order sample", Unavailable);
        check(400, "proto: illegal wireType 6", Format);
        check(
            500,
            "at least 2 live replicas required, could only find 1",
            Outage,
        );
        check(503, "(err-mimir-ingester-max-series)", Outage);
        check(503, "too old sample", Unavailable);
    }
}
