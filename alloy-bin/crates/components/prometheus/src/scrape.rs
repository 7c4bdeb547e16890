//! `prometheus.scrape`: scrapes its share of the targets in their slots, and passes the samples of
//! each page on.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::Target;
use alloy_component::{
    Component, Context, ExportType, Health, MadeOf, MetricsReceiver, Outlet, SharedTarget, Watcher,
};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::Page;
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

/// The `prometheus.scrape` component.
pub struct Scrape {
    id: Arc<str>,
    scraper: Scraper,
    outlet: Outlet,
    health: Health,
    /// The state of the last arguments; `None` before the first ones are applied.
    before: Mutex<Option<Before>>,
}

/// The values that were created from the last arguments.
struct Before {
    common: Common,
    pace: Pace,
    /// The result for each target, so that unchanged targets need no work.
    made: MadeOf<Result<Prepared, SpecError>>,
    ways: HashMap<Pace, Arc<Way>>,
}

/// A target with its pace and its zone.
type Prepared = (Arc<Spec>, Pace, Option<Arc<str>>);

impl Scrape {
    /// Applies new arguments. Targets that cannot be scraped are reported and left out; the others
    /// continue.
    fn adopt(&self, arguments: Arguments) {
        let Arguments {
            targets,
            forward_to,
            clustering,
            options,
        } = arguments;
        let common = options.common(&self.id, &clustering.excluded_labels);
        let default = options.pace();
        let mut before = self.before.lock().expect("no code panics while holding it");
        let none = MadeOf::default();
        let is_same = |before: &&Before| before.common == common && before.pace == default;
        let made = before
            .as_ref()
            .filter(is_same)
            .map_or(&none, |before| &before.made);
        let spec = |target: &Target| {
            let pace =
                Pace::of(target, default).map_err(|reason| SpecError::new(target, reason))?;
            let zone = self.scraper.zone_labels().zone(|name| target.get(name));
            Ok((Arc::new(Spec::new(target, &common)?), pace, zone))
        };
        let (made, specs) = MadeOf::new(&targets, made, spec);
        let (specs, errors): (Vec<_>, Vec<_>) = specs.into_iter().partition(Result::is_ok);
        let errors: Vec<String> = errors
            .into_iter()
            .filter_map(|error| Some(error.err()?.to_string()))
            .collect();
        match errors.first() {
            Some(first) => {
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
            None => self.health.ok(),
        }
        let zones = specs
            .iter()
            .flatten()
            .filter_map(|(spec, _, zone)| Some((spec.key, zone.clone()?)))
            .collect();
        let specs: HashMap<u64, (Arc<Spec>, Pace)> = specs
            .into_iter()
            .flatten()
            .map(|(spec, pace, _)| (spec.key, (spec, pace)))
            .collect();
        let fallback = clustering.falls_back.then_some(default.interval);
        let receivers = self.outlet.fanout(forward_to);
        let ways_before = before.take().map(|before| before.ways).unwrap_or_default();
        let mut ways: HashMap<Pace, Arc<Way>> = HashMap::new();
        for (_, pace) in specs.values() {
            if !ways.contains_key(pace) {
                // Any other `Way` has connections that can be reused.
                let similar = ways_before
                    .get(pace)
                    .or_else(|| ways.values().chain(ways_before.values()).next());
                let settings = options.settings_for(specs.len(), *pace);
                let way = Way::new(settings, receivers.clone(), similar.map(|way| &**way));
                ways.insert(*pace, Arc::new(way));
            }
        }
        let targets = specs
            .into_iter()
            .map(|(key, (spec, pace))| (key, (spec, ways[&pace].clone())))
            .collect();
        *before = Some(Before {
            common,
            pace: default,
            made,
            ways,
        });
        self.scraper.adopt_with_zones(
            Plan {
                targets,
                receivers,
                fallback,
            },
            zones,
        );
    }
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
            before: Mutex::default(),
        };
        scrape.adopt(arguments);
        Ok(scrape)
    }

    async fn run(&self, stop: CancellationToken) {
        self.scraper.run(stop).await;
    }

    fn target(&self, key: u64) -> Option<SharedTarget> {
        let before = self.before.lock().expect("no code panics while holding it");
        before
            .as_ref()?
            .made
            .find(|made| made.as_ref().is_ok_and(|(spec, ..)| spec.key == key))
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.scraper.check(arguments.clustering.sharing)?;
        self.adopt(arguments);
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
