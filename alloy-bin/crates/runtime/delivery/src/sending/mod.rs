//! The way from the WAL to the endpoint: reader, lanes, requests and retries.
//!
//! | file | content |
//! | --- | --- |
//! | `sender.rs`, `reader.rs` | the tasks of one log; reads the log and fills the lanes |
//! | `reader/failing_tenants.rs` | decides when the records of a failing tenant are set aside |
//! | `tenant_lanes.rs` | the lanes and the memory of one tenant |
//! | `sample_times.rs` | keeps these lanes within half an hour of each other |
//! | `lane.rs` | a queue of records that are sent in order |
//! | `light_load.rs` | sends a request early if the lanes only fill one together |
//! | `passing.rs` | lets other lines pass those of shared files that wait for other members |
//! | `side_by_side.rs` | sends several requests of a lane that is behind at once |
//! | `request_limit.rs`, `extra_requests.rs` | the rule for the number of these requests; those that run for each tenant, and for the endpoint |
//! | `delivery.rs`, `sent.rs`, `backoff.rs` | delivers a batch; the result of a request; the back-off |
//! | `search.rs` | sends a request in parts, if the endpoint does not take it whole |
//! | `aside.rs` | sends the data that is set aside |
//! | `routes.rs` | the last answers and the back-off of each tenant and backend |
//! | `pause.rs` | the signal that ends the requests of a log until it is sent again |
//! | `request.rs`, `request_size.rs` | joins records into the body of a request; the size that the endpoint takes |
//! | `client.rs` | one POST and the meaning of its answer |
//! | `otlp.rs` | one POST for OTLP, which has its own status codes |
//! | `endpoint_status.rs` | whether an endpoint takes data, for health and metrics |
//! | `invariants.rs` | checks the following in builds with debug assertions |
//!
//! # Invariants
//!
//! The records of a source always take the same lane of their tenant, unless they are late already. In each lane:
//!
//! 1. A request has the records of one tenant.
//! 2. Records keep the order in which they have entered, in the queue and in each request. Only a record without a
//!    common stream may pass one of a shared file that waits.
//! 3. A series or stream is in at most one request at a time. Spans need no order.
//! 4. No record is sent after the endpoint has taken a later one with one of its series. Only a search, which tests
//!    single items, may do that.
//! 5. Requests side by side acknowledge the records of a shared target in their order.

mod aside;
pub(crate) mod backoff;
pub(crate) mod client;
pub(crate) mod delivery;
pub(crate) mod endpoint_status;
mod extra_requests;
mod invariants;
pub(crate) mod lane;
mod light_load;
#[cfg(feature = "otelcol")]
pub(crate) mod otlp;
mod passing;
pub(crate) mod pause;
mod reader;
pub(crate) mod request;
mod request_limit;
pub(crate) mod request_size;
pub(crate) mod routes;
pub(crate) mod sample_times;
mod search;
pub(crate) mod sender;
pub(crate) mod sent;
mod side_by_side;
pub(crate) mod tenant_lanes;
