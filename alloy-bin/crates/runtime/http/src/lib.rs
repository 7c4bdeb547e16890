//! The HTTP client for all components that make requests, with one set of options.
//!
//! | file | content |
//! | --- | --- |
//! | `options.rs` | the options of a client: attributes and blocks that are the same for all components |
//! | `sender_hash.rs` | a hash of the values by which a server tells senders apart |
//! | `client.rs` | the client: headers, authorization, redirects |
//! | `redirect.rs` | which redirects are followed, and what another origin may see |
//! | `failure.rs` | the reasons for a request without an answer |
//! | `grpc.rs` | unary calls of gRPC |
//! | `aws/` | signatures for AWS, and the keys for them |
//! | `cloud/` | tokens of Azure and Google Cloud |
//! | `credentials.rs` | the `Authorization` header: fixed, from a file, or a token |
//! | `oauth2.rs` | OAuth 2 tokens, kept until they expire |
//! | `assertion.rs` | signed tokens, which a client shows instead of a secret |
//! | `transport.rs` | the connection pools: plain or TLS, direct or through a proxy |
//! | `round_robin.rs` | requests that go in turn to all addresses of a name |
//! | `repeat.rs` | when a request is sent again because a kept connection was closed |
//! | `retry_after.rs` | the pause that a busy server asks for |
//! | `sockets.rs` | requests that only read: waiting connections take little memory |
//! | `download.rs`, `usual.rs` | scrapes: usual responses are read without hyper |
//! | `fuzzing.rs` | the comparison of that reader with hyper |
//! | `stream.rs` | one connection of any type |
//! | `lenient.rs` | servers that Go's libraries tolerate: early answers, odd headers, no `close_notify` |
//! | `names.rs` | the resolver for host names, with its own threads |
//! | `parts.rs` | names, credentials and TLS for callers that open their connections themselves |
//! | `tls.rs` | converts certificates and keys to a rustls configuration |
//! | `tls_mix_up.rs` | the errors of connections on which only one side uses TLS |
//! | `authorities.rs` | the certificates of a `ca_file`, and the verification of peers; used by servers, too |
//! | `version_1.rs` | certificates of X.509 version 1, which webpki cannot read |
//! | `polled_url.rs` | a URL whose text is fetched repeatedly |
//! | `in_memory.rs` | the metrics of the agent and its exporters, served without the network |
//! | `watched.rs` | values that are built from files, and rebuilt when the files change |
//! | `user_in_url.rs` | a user and a password in a URL |
//!
//! Secrets are never printed: they are stored as [`Secret`](alloy_config::Secret) and sent as
//! sensitive header values.
#![forbid(unsafe_code)]

mod assertion;
mod authorities;
mod aws;
mod client;
#[cfg(feature = "cloud")]
mod cloud;
mod credentials;
mod download;
mod failure;
pub mod fuzzing;
pub mod grpc;
mod in_memory;
mod lenient;
mod names;
mod oauth2;
mod options;
mod parts;
mod polled_url;
mod redirect;
mod repeat;
mod retry_after;
mod round_robin;
mod sender_hash;
mod sockets;
mod stream;
mod tls;
mod tls_mix_up;
mod transport;
mod user_in_url;
mod usual;
mod version_1;
mod watched;

pub use authorities::{Authorities, CertificateNeeded};
pub use aws::AwsOptions;
pub use client::{HttpClient, KeptRequest, escape, is_redirected, parse_url, read};
#[cfg(feature = "cloud")]
pub use cloud::Identity;
pub use download::Download;
pub use failure::Failure;
pub use in_memory::{
    IN_MEMORY_ADDRESS, InMemoryPage, OWN_PAGE, PageFuture, PageMaker, PageRequest, PageSource,
    in_memory_maker, in_memory_page, make_in_memory, serve_in_memory,
};
pub use lenient::{HEADERS_MAX, Lenient, http1_client};
pub use options::{
    Credentials, HttpClientOptions, OAuth2Options, Text, TlsOptions, checked_url, header_name,
};
pub use parts::{ClientParts, addresses};
pub use polled_url::PolledUrl;
pub use redirect::{is_same_origin, remove_secret_headers};
pub use retry_after::retry_after;
pub use tls::{certificates, own_certificate, private_key};
pub use tls_mix_up::{explain_bad_request, explain_tls_failure, is_plain_peer};

#[cfg(test)]
mod tests;
