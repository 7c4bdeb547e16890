//! The component `prometheus.exporter.blackbox`: probes targets over HTTP, TCP, DNS, ICMP and gRPC, with
//! the modules and metrics of blackbox_exporter.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs` | the arguments |
//! | `modules.rs`, `client.rs` | the modules in YAML |
//! | `prober.rs` | answers a scrape: one probe |
//! | `metrics.rs` | the results of a probe |
//! | `http.rs`, `tcp.rs`, `dns.rs`, `icmp.rs`, `grpc.rs` | the probers |
//! | `exchange.rs`, `body.rs`, `cookies.rs` | one HTTP request, its answer, and cookies between requests |
//! | `address.rs`, `connection.rs`, `certificates.rs` | the parts that probers share |

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use alloy_component::{Component, Context, ExportType};
use alloy_config::Value;
use alloy_http::{InMemoryPage, PageRequest, make_in_memory};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::arguments::{Arguments, Source};
use self::modules::Modules;
use self::prober::{DEFAULT_MODULE, Prober};
use super::exporter;

mod address;
mod arguments;
mod body;
mod certificates;
mod client;
mod connection;
mod cookies;
mod dns;
mod exchange;
mod grpc;
mod http;
mod icmp;
mod metrics;
mod modules;
mod prober;
mod tcp;

/// The interval between two looks at `config_file`.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The running component.
pub struct ExporterBlackbox {
    context: Context,
    /// The arguments in use, and the prober that was made of them.
    state: Arc<RwLock<State>>,
    _page: InMemoryPage,
}

struct State {
    arguments: Arc<Arguments>,
    prober: Arc<Prober>,
    /// The text of `config_file`.
    text: String,
}

#[async_trait]
impl Component for ExporterBlackbox {
    const NAME: &'static str = "prometheus.exporter.blackbox";
    const EXPORTS: &'static [ExportType] = exporter::EXPORTS;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let state = Arc::new(RwLock::new(State::new(Arc::new(arguments))?));
        let maker = {
            let state = state.clone();
            Arc::new(move |request: PageRequest| {
                let prober = state
                    .read()
                    .unwrap_or_else(PoisonError::into_inner)
                    .prober
                    .clone();
                let answer = async move { prober.answer(request).await };
                Box::pin(answer) as alloy_http::PageFuture
            })
        };
        let page = make_in_memory(&exporter::path(&context.id), maker);
        let component = ExporterBlackbox {
            context,
            state,
            _page: page,
        };
        component.export();
        Ok(component)
    }

    async fn run(&self, stop: CancellationToken) {
        let look = async {
            loop {
                tokio::time::sleep(LOOK_EVERY).await;
                self.look();
            }
        };
        stop.run_until_cancelled(look).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let state = State::new(Arc::new(arguments))?;
        *self.state.write().unwrap_or_else(PoisonError::into_inner) = state;
        self.export();
        Ok(())
    }
}

impl ExporterBlackbox {
    /// Exports a target for each one of the configuration.
    fn export(&self) {
        let arguments = self
            .state
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .arguments
            .clone();
        let id = &*self.context.id;
        let base = exporter::target(id, Self::NAME, "integrations/blackbox", id);
        let targets = arguments.targets.iter().map(|target| {
            let mut exported = base.clone();
            // The labels of the exporter go before those of the configuration.
            for (name, value) in &target.labels {
                exported
                    .0
                    .entry(name.clone())
                    .or_insert_with(|| value.clone());
            }
            exported.0.insert(
                "job".to_owned(),
                format!("integrations/blackbox/{}", target.name),
            );
            exported
                .0
                .insert("__param_target".to_owned(), target.address.clone());
            if !target.module.is_empty() {
                exported
                    .0
                    .insert("__param_module".to_owned(), target.module.clone());
            }
            Value::from(&exported)
        });
        self.context.exports.set("targets", Value::array(targets));
    }

    /// Reads `config_file` again. An invalid file changes nothing.
    fn look(&self) {
        let (arguments, text) = {
            let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
            (state.arguments.clone(), state.text.clone())
        };
        let Source::File(path) = &arguments.source else {
            return;
        };
        match arguments.source.read() {
            Ok(new) if new == text => {}
            Ok(new) => {
                let parsed = modules::parse(&new);
                let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
                if !Arc::ptr_eq(&state.arguments, &arguments) {
                    return;
                }
                state.text = new;
                match parsed {
                    Ok(modules) => {
                        state.prober = prober(&arguments, Arc::new(modules));
                        tracing::info!(path = %path.display(), "config_file has changed and is in use");
                    }
                    Err(error) => {
                        tracing::warn!(path = %path.display(), error, "config_file is invalid, going on with the old one");
                    }
                }
            }
            Err(error) => tracing::debug!(%error, "config_file cannot be read at the moment"),
        }
    }
}

impl State {
    fn new(arguments: Arc<Arguments>) -> anyhow::Result<Self> {
        let text = match &arguments.source {
            Source::File(_) => arguments.source.read()?,
            Source::Modules(modules) => {
                return Ok(State {
                    prober: prober(&arguments, modules.clone()),
                    text: String::new(),
                    arguments,
                });
            }
        };
        let modules =
            modules::parse(&text).map_err(|error| anyhow::anyhow!("config_file: {error}"))?;
        Ok(State {
            prober: prober(&arguments, Arc::new(modules)),
            text,
            arguments,
        })
    }
}

fn prober(arguments: &Arguments, modules: Arc<Modules>) -> Arc<Prober> {
    let targets = arguments.targets.iter().map(|target| {
        let module = if target.module.is_empty() {
            DEFAULT_MODULE
        } else {
            &target.module
        };
        (target.address.clone(), module.to_owned())
    });
    Arc::new(Prober {
        modules,
        offset: arguments.probe_timeout_offset,
        targets: targets.collect(),
        failing: Default::default(),
    })
}

#[cfg(test)]
mod tests;
