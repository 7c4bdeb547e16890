//! `discovery.docker`: targets from the containers of an engine, with Prometheus' labels.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;

use self::targets::{Container, Network, Shape, targets};
use alloy_component::Target;
use alloy_config::{Body, Decode};
use alloy_docker_client::{Access, Engine, Problem};
use alloy_http::{HttpClientOptions, escape};
use alloy_scraping::discovery::{Discover, Looked, Outcome};

mod targets;

/// The arguments of the block.
pub struct Arguments {
    access: Access,
    /// The filters as the API takes them: the values by name.
    filters: BTreeMap<String, Vec<String>>,
    shape: Shape,
    refresh_interval: Duration,
}

struct Filter {
    name: String,
    values: Vec<String>,
}

impl Decode for Filter {
    fn decode(body: &mut Body<'_>) -> Self {
        Filter {
            name: body.required("name"),
            values: body.required("values"),
        }
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let http = HttpClientOptions::read(body, true);
        let mut filters: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for Filter { name, values } in body.blocks("filter") {
            filters.entry(name).or_default().extend(values);
        }
        let refresh_interval = body.optional("refresh_interval", Duration::from_secs(60));
        if refresh_interval.is_zero() {
            body.error_at("refresh_interval", "must be above zero");
        }
        Arguments {
            access: Access::read(body, http),
            filters,
            shape: Shape {
                port: body.optional("port", 80),
                host_networking_host: body.optional("host_networking_host", "localhost".to_owned()),
                match_first_network: body.optional("match_first_network", true),
            },
            refresh_interval,
        }
    }
}

/// The requests of the component. `Refreshed` repeats them and exports the targets.
#[derive(Default)]
pub struct Docker {
    engine: Mutex<Option<Arc<Engine>>>,
}

#[async_trait]
impl Discover for Docker {
    const NAME: &'static str = "discovery.docker";
    type Arguments = Arguments;

    fn interval(arguments: &Arguments) -> Duration {
        arguments.refresh_interval
    }

    async fn look(&self, arguments: &Arc<Arguments>) -> Looked {
        let outcome = match ask(&self.engine(&arguments.access), arguments).await {
            Ok(targets) => Outcome::Targets(targets),
            Err(problem) => Outcome::Failed(problem.to_string()),
        };
        Looked::from([(arguments.access.host().to_owned(), outcome)])
    }
}

impl Docker {
    /// Returns the engine with its open connections, or a new one if the arguments have changed.
    fn engine(&self, access: &Access) -> Arc<Engine> {
        let mut engine = self.engine.lock().unwrap_or_else(PoisonError::into_inner);
        match &*engine {
            Some(kept) if kept.access() == access => kept.clone(),
            _ => engine.insert(Arc::new(Engine::new(access))).clone(),
        }
    }
}

async fn ask(engine: &Engine, arguments: &Arguments) -> Result<Vec<Target>, Problem> {
    let mut path = "/containers/json".to_owned();
    if !arguments.filters.is_empty() {
        let filters = serde_json::to_string(&arguments.filters).expect("text is always JSON");
        path.push_str(&format!("?filters={}", escape(&filters)));
    }
    // As in Prometheus, an answer that takes longer than the refresh interval has failed.
    let within = arguments.refresh_interval;
    let containers: Vec<Container> = engine.get(&path, within).await?;
    let networks: Vec<Network> = engine.get("/networks", within).await?;
    Ok(targets(&containers, &networks, &arguments.shape))
}
