//! The program and its library, as users and embedders meet them. They share one binary, because each one more has to be
//! linked; what needs the machine for itself is in `drills`.

mod agents;
mod bad_configuration;
mod bad_targets;
mod capable_members;
mod commands;
mod config_decoding;
mod config_evaluation;
mod discovery_to_delivery;
mod doctor;
mod every_component;
mod fallback;
mod fan_out;
mod fuzz_seeds;
mod http_block;
mod leaving;
mod limits;
mod log_sources;
mod one_writer;
mod operating;
mod otlp;
mod own_metrics;
mod own_traces;
mod pushed_logs;
mod refusals;
mod relabel_like_prometheus;
mod released;
mod reload;
mod secrets;
mod service_manager;
mod shared_files;
mod stored;
mod syntax_diagnostics;
mod syntax_properties;
mod traces;
mod unix_exporter;
