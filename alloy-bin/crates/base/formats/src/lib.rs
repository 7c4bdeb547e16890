//! Wire formats as pure functions: they decode bytes to values, and encode values to bytes.
//!
//! | file | purpose |
//! | --- | --- |
//! | `content_type.rs` | negotiation of the exposition format |
//! | `page_item.rs` | the items of a page: samples and the metadata of their families |
//! | `label_float.rs` | numbers in `le` and `quantile`, in one form |
//! | `exposition.rs` | Prometheus text 0.0.4 and OpenMetrics text 1.0 -> items |
//! | `exposition_protobuf.rs` | Prometheus protobuf, with native histograms -> items |
//! | `proto.rs` | the numbers of protobuf fields, by name |
//! | `wire.rs` | reading protobuf: the fields of a message, without copies |
//! | `protobuf.rs` | writing protobuf: the few functions that the encoders need |
//! | `remote_write.rs` | sample batch -> piece of a Prometheus remote-write 1.0 request |
//! | `remote_write_2.rs` | sample batch -> remote-write 2.0 request; joining requests, and converting one to 1.0 |
//! | `points.rs` | the samples of a remote-write request without their labels, and back |
//! | `prepared.rs` | the series of a remote-write request -> compressed requests with other samples |
//! | `remote_write_request.rs` | received remote-write request, 1.0 or 2.0 -> sample batches |
//! | `loki_push.rs` | log batch -> piece of a Loki push request |
//! | `loki_request.rs` | received Loki push request in protobuf -> streams |
//! | `loki_json.rs` | received Loki push request in JSON -> streams |
//! | `loki_labels.rs` | the labels of a stream in such requests: `{a="b"}` |
//! | `shared_values.rs` | finds equal values, so that their users share one |
//! | `spares.rs` | large working memory that threads take turns with |
//! | `by_hash.rs` | a map whose keys are hashes |
//! | `utf8.rs` | bytes as text |
//! | `go_json.rs` | JSON as Go writes it |
//! | `logfmt.rs` | the rules for lines of `name=value` |
//! | `json_text.rs` | JSON from other programs, repaired for strict parsers |
//! | `snappy.rs` | piece -> compressed block; many blocks -> one request body |
//! | `compression.rs` | compressed bodies -> plain ones, within a size limit |
//! | `elements.rs` | counts the elements of a message, to know its memory before it is decoded |
//! | `series_list.rs`, `line_list.rs` | choosing some series or lines of a request |
//! | `stream_sections.rs` | piece of a Loki push -> block whose streams can be merged while they are compressed |
//! | `series_table.rs` | the labels of a group of series, each of them once |
//! | `split.rs` | splitting a request body, for endpoints that refuse all of it because of one part |
//!
//! A *piece* is a complete protobuf message whose only field is repeated, so pieces can be
//! concatenated. This is how batches that were encoded once, one by one, become large requests
//! later. A remote-write 2.0 request also has a table of strings beside the repeated field, so
//! several requests have to be decoded to join them.
//!
//! ```text
//! SampleBatch --encode--> piece --compress--> block --(log)--> block block block --splice--> request body
//! ```
//!
//! Invariant: this crate uses no async runtime, no files, no sockets and no clock.
#![forbid(unsafe_code)]

mod by_hash;
mod compression;
mod content_type;
mod elements;
mod exposition;
mod exposition_protobuf;
mod go_json;
mod json_text;
mod label_float;
mod line_list;
pub mod logfmt;
mod loki_json;
mod loki_labels;
mod loki_push;
mod loki_request;
mod page_item;
mod points;
mod prepared;
pub mod proto;
pub mod protobuf;
mod remote_write;
mod remote_write_2;
mod remote_write_request;
mod series_list;
mod series_table;
mod shared_values;
mod snappy;
mod spares;
mod split;
mod stream_sections;
pub mod telemetry;
pub mod utf8;
pub mod wire;

pub use by_hash::ByHash;
pub use compression::{Compression, UnpackError, unpack, unpack_within};
pub use content_type::{ContentTypeError, Escaping, Format, Protocol, accept_header};
pub use elements::{json_elements, protobuf_elements};
pub use exposition::{ParseError, TextFormat, TextParser, parse_text, parse_text_into};
pub use exposition_protobuf::{
    Histograms, ProtobufError, ProtobufParser, parse_protobuf, parse_protobuf_into,
};
pub use go_json::{go_json, go_number, put_go_string};
pub use json_text::{lenient_json, mended_json};
pub use label_float::write_float as write_label_float;
pub use line_list::{LineList, join_streams};
pub use loki_json::read_loki_json;
pub use loki_push::{LOKI_PUSH_HEADERS, LokiPushEncoder};
pub use loki_request::{LokiRequestError, PushedStream, read_loki_push};
pub use page_item::{Item, LabelPair, PagePart, PageSink, Series, Statement};
pub use points::{
    Changes, pack_difference, pack_points, pack_samples, raw_samples, reference_of_request,
    reference_samples, unpack_difference, with_points,
};
pub use prepared::{PreparedRequest, SimilarRequests};
pub use protobuf::{delimited, put_bytes, put_varint, zigzag};
pub use remote_write::{REMOTE_WRITE_HEADERS, RemoteWriteEncoder, Sends};
pub use remote_write_2::{
    REMOTE_WRITE_2_HEADERS, RemoteWrite2Encoder, is_remote_write_2, join_remote_write_2,
    older_remote_write,
};
pub use remote_write_request::{RemoteWriteError, RemoteWriteVersion, Written, read_remote_write};
pub use series_list::{SeriesKey, SeriesList};
pub use series_table::SeriesTable;
pub use shared_values::SharedValues;
pub use snappy::{Splice, SpliceError, compress, decompress, decompressed_len, join};
pub use spares::Spares;
pub use split::{Part, split};
pub use stream_sections::compress_streams;
