//! `prometheus.scrape`: scrapes its share of the targets in their slots, and passes the samples of
//! each page on.
//!
//! This file turns the arguments into a [`Plan`], which the [`Scraper`] carries out. Each target gets a [`Spec`] (its
//! URL and labels) and a [`Pace`] (its interval and timeout). Targets with the same pace share a [`Way`]: the HTTP
//! client, the settings and the receivers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::Target;
use alloy_component::{
    Component, Context, ExportType, Fanout, Health, MadeOf, MetricsReceiver, Outlet, SharedTarget,
    Watcher,
};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Page, SampleBatch};
use alloy_scraping::internal::scrape_given_page;
use alloy_scraping::scraper::{Clustering, Options, Pace, Plan, Scraper, Way};
use alloy_scraping::{Common, Spec, SpecError};

/// The arguments of the block.
pub struct Arguments {
    targets: Vec<SharedTarget>,
    forward_to: Vec<MetricsReceiver>,
    clustering: Clustering,
    options: Options,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            targets: body.required("targets"),
            forward_to: body.required("forward_to"),
            clustering: body.block("clustering").unwrap_or_default(),
            options: Options::decode(body),
        }
    }
}

impl Arguments {
    /// Returns the samples that the component `id` makes of a target's page, and the reason if the target is down. This is
    /// for `alloy test`, and sends no request.
    #[doc(hidden)]
    pub fn preview(
        &self,
        id: &str,
        target: &Target,
        page: &str,
        time_ms: i64,
    ) -> Result<(SampleBatch, Option<String>), SpecError> {
        let common = self.options.common(id, &self.clustering.excluded_labels);
        let pace = Pace::of(target, self.options.pace())
            .map_err(|reason| SpecError::new(target, reason))?;
        let settings = self.options.settings_for(self.targets.len(), pace);
        let spec = Spec::new(target, &common)?;
        Ok(scrape_given_page(spec, settings, page, time_ms))
    }
}

/// The `prometheus.scrape` component.
pub struct Scrape {
    id: Arc<str>,
    scraper: Scraper,
    outlet: Outlet,
    health: Health,
    /// This is `None` until the first arguments are applied.
    applied: Mutex<Option<Applied>>,
}

/// The values that were derived from the last arguments. The next update reuses what has not changed.
struct Applied {
    /// The arguments that go into the URL and the labels of every target.
    common: Common,
    /// The interval and the timeout of targets whose labels set no others.
    default_pace: Pace,
    /// The result of [`Scrape::prepare`] for each target, so that unchanged targets need no work.
    cache: MadeOf<Result<PreparedTarget, SpecError>>,
    clients: Clients,
}

/// The HTTP client, with its settings and receivers, for each interval and timeout that a target has.
type Clients = HashMap<Pace, Arc<Way>>;

/// A target that can be scraped.
#[derive(Clone)]
struct PreparedTarget {
    spec: Arc<Spec>,
    pace: Pace,
    zone: Option<Arc<str>>,
}

impl Scrape {
    /// Applies new arguments. Targets that cannot be scraped are reported and left out; the others
    /// continue.
    fn apply(&self, arguments: Arguments) {
        let Arguments {
            targets,
            forward_to,
            clustering,
            options,
        } = arguments;
        let common = options.common(&self.id, &clustering.excluded_labels);
        let default_pace = options.pace();
        let mut applied = self
            .applied
            .lock()
            .expect("no code panics while holding it");

        // A cached result is valid only for the arguments with which it was prepared.
        let old_cache = match applied.as_ref() {
            Some(old) if old.common == common && old.default_pace == default_pace => &old.cache,
            _ => &MadeOf::default(),
        };
        let (cache, results) = MadeOf::new(&targets, old_cache, |target| {
            self.prepare(target, &common, default_pace)
        });

        let mut prepared = HashMap::with_capacity(results.len());
        let mut zones = Vec::new();
        let mut errors = Vec::new();
        for result in results {
            match result {
                Ok(target) => {
                    if let Some(zone) = &target.zone {
                        zones.push((target.spec.key, zone.clone()));
                    }
                    prepared.insert(target.spec.key, target);
                }
                Err(error) => errors.push(error),
            }
        }
        self.report_health(&errors);

        let receivers = self.outlet.fanout(forward_to);
        let old_clients = applied.take().map(|old| old.clients).unwrap_or_default();
        let clients = create_clients(&prepared, &options, &receivers, &old_clients);
        let mut plan = Plan {
            targets: HashMap::with_capacity(prepared.len()),
            receivers,
            fallback: clustering.falls_back.then_some(default_pace.interval),
        };
        for (key, target) in prepared {
            let client = clients[&target.pace].clone();
            plan.targets.insert(key, (target.spec, client));
        }

        *applied = Some(Applied {
            common,
            default_pace,
            cache,
            clients,
        });
        self.scraper.adopt_with_zones(plan, zones);
    }

    /// Reads a target's URL, labels, interval, timeout and zone.
    fn prepare(
        &self,
        target: &Target,
        common: &Common,
        default_pace: Pace,
    ) -> Result<PreparedTarget, SpecError> {
        let pace =
            Pace::of(target, default_pace).map_err(|reason| SpecError::new(target, reason))?;
        let zone = self.scraper.zone_labels().zone(|name| target.get(name));
        let spec = Arc::new(Spec::new(target, common)?);
        Ok(PreparedTarget { spec, pace, zone })
    }

    /// Makes the component unhealthy if there are targets that cannot be scraped, and healthy otherwise.
    fn report_health(&self, errors: &[SpecError]) {
        let Some(first) = errors.first() else {
            self.health.ok();
            return;
        };
        let first = first.to_string();
        tracing::warn!(
            component_id = &*self.id,
            targets = errors.len(),
            first,
            "targets cannot be scraped and are left out"
        );
        self.health.unhealthy(format!(
            "{} targets cannot be scraped; the first: {first}",
            errors.len()
        ));
    }
}

/// Creates a client for each pace of the targets. It takes over the connections of an existing one if it can.
fn create_clients(
    targets: &HashMap<u64, PreparedTarget>,
    options: &Options,
    receivers: &Fanout<SampleBatch>,
    old_clients: &Clients,
) -> Clients {
    let mut clients = Clients::new();
    for target in targets.values() {
        if clients.contains_key(&target.pace) {
            continue;
        }
        // The old client of this pace fits best, but any other has connections that can be reused.
        let existing = old_clients
            .get(&target.pace)
            .or(clients.values().next())
            .or(old_clients.values().next());
        let settings = options.settings_for(targets.len(), target.pace);
        let client = Way::new(settings, receivers.clone(), existing.map(Arc::as_ref));
        clients.insert(target.pace, Arc::new(client));
    }
    clients
}

#[async_trait]
impl Component for Scrape {
    const NAME: &'static str = "prometheus.scrape";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let scraper = Scraper::new(&context, arguments.clustering.sharing)?;
        let Context { id, health, .. } = context;
        let scrape = Scrape {
            id,
            scraper,
            outlet: Outlet::default(),
            health,
            applied: Mutex::default(),
        };
        scrape.apply(arguments);
        Ok(scrape)
    }

    async fn run(&self, stop: CancellationToken) {
        self.scraper.run(stop).await;
    }

    fn target(&self, key: u64) -> Option<SharedTarget> {
        let applied = self
            .applied
            .lock()
            .expect("no code panics while holding it");
        let cache = &applied.as_ref()?.cache;
        cache.find(|result| result.as_ref().is_ok_and(|target| target.spec.key == key))
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.scraper.check(arguments.clustering.sharing)?;
        self.apply(arguments);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.scraper.collect(page);
    }

    fn watch(&self, watcher: Watcher) -> Result<(), Watcher> {
        self.outlet.watch(watcher);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
