//! The component `prometheus.exporter.redis`: metrics of a Redis or Valkey server, with the names of redis_exporter.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs`, `address.rs` | the arguments, and the address of the server among them |
//! | `server.rs` | a connection, and its replies |
//! | `series.rs` | writes the series of one step |
//! | `info.rs`, `fields.rs` | the reply to `INFO` |
//! | `commands.rs` | the replies to other commands about the server |
//! | `keys.rs`, `streams.rs`, `groups.rs` | the checks of keys |
//! | `sentinel.rs` | the masters that a sentinel watches |

mod address;
mod arguments;
mod commands;
mod fields;
mod groups;
mod info;
mod keys;
mod sentinel;
mod series;
mod server;
mod streams;

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use alloy_system::Fault;
use anyhow::Context as _;

use self::arguments::{Arguments, Options};
use self::info::Info;
use self::series::Series;
use self::server::{Connector, Server, is_unknown};
use crate::database::{CONNECTION, Database, Exporter, Scrape};
use crate::exporter::read_file;

/// The running component.
pub type ExporterRedis = Exporter<Redis>;

/// A server, and the checks that read it.
pub struct Redis {
    connector: Connector,
    options: Options,
    /// The paths and the texts of the user's scripts.
    scripts: Vec<(String, Vec<u8>)>,
    /// The number of scrapes, and the sum of their times in seconds.
    scrapes: Mutex<(f64, f64)>,
}

/// The steps of a scrape after `INFO`. Those that can take long come last.
#[derive(Clone, Copy)]
enum Step<'a> {
    Config,
    Cluster,
    Spikes,
    Latencies,
    SlowLog,
    Sentinel,
    Clients,
    Script(&'a (String, Vec<u8>)),
    Keys,
    Streams,
    Counts,
    Groups,
}

impl Database for Redis {
    const NAME: &'static str = "prometheus.exporter.redis";
    const JOB: &'static str = "integrations/redis";
    const UNREADABLE: Fault = Fault::error(
        "Source unreadable",
        "the Redis server cannot be read",
        "Check `redis_addr`, `redis_user`, and the password or its file.",
    );
    type Arguments = Arguments;

    fn new(arguments: Arguments) -> anyhow::Result<Self> {
        let script = |path: String| {
            let text = read_file(path.as_ref()).with_context(|| format!("the script {path}"))?;
            anyhow::Ok((path, text))
        };
        let scripts = arguments.scripts.into_iter().map(script);
        Ok(Redis {
            connector: Connector::new(arguments.connection),
            options: arguments.options,
            scripts: scripts.collect::<Result<_, _>>()?,
            scrapes: Mutex::default(),
        })
    }

    fn instance(&self) -> Option<String> {
        Some(self.connector.shown().to_owned())
    }

    async fn read(&self, scrape: &mut Scrape) {
        let (begun, shown) = (Instant::now(), self.connector.shown());
        let mut own = Series::new(&self.options.namespace);
        let connection = scrape.deadline.run(Box::pin(self.connect(&mut own))).await;
        own.gauge("up", &[], f64::from(connection.is_ok()));
        if let Some((mut server, text)) = scrape.note(shown, CONNECTION, connection) {
            let info = Info::parse(&text);
            info.write(&mut own, &self.options);
            for step in self.steps(&info) {
                let mut series = Series::new(&self.options.namespace);
                let work = Box::pin(self.take(step, &mut server, &info, &mut series));
                let outcome = scrape.deadline.of_step().run(work).await;
                if let (Step::Script((path, _)), Err(_)) = (step, &outcome) {
                    own.gauge("script_result", &[("filename", path)], 0.0);
                }
                if scrape.note(shown, step.name(), outcome).is_some() {
                    scrape.page.append(series.part.page);
                }
            }
        }
        self.write_own(&mut own, scrape, begun);
        scrape.page.append(own.part.page);
    }
}

impl Redis {
    /// Returns the connection, and the reply to `INFO`.
    async fn connect(&self, own: &mut Series<'_>) -> anyhow::Result<(Server, String)> {
        let begun = Instant::now();
        let server = self.connector.connect(None).await;
        let seconds = begun.elapsed().as_secs_f64();
        own.gauge("exporter_last_scrape_connect_time_seconds", &[], seconds);
        let mut server = server?;
        let begun = Instant::now();
        // The reply to `INFO` tells whether the server is up.
        if self.options.pings && server.ask::<()>("PING").await.is_ok() {
            let seconds = begun.elapsed().as_secs_f64();
            own.gauge("exporter_last_scrape_ping_time_seconds", &[], seconds);
        }
        let text = server.text(&["INFO", "ALL"]).await?;
        Ok((server, text))
    }

    fn steps(&self, info: &Info<'_>) -> impl Iterator<Item = Step<'_>> {
        let (options, is_sentinel) = (&self.options, info.is_sentinel());
        let of_server = [
            (Step::Config, !is_sentinel && options.config_command != "-"),
            (Step::Cluster, info.is_cluster()),
            (Step::Spikes, !is_sentinel),
            (Step::Latencies, !is_sentinel),
            (Step::SlowLog, !is_sentinel),
            (Step::Sentinel, is_sentinel),
            (Step::Clients, options.lists_clients),
        ];
        let of_keys = [
            (Step::Keys, !options.keys.is_empty()),
            (Step::Streams, !options.streams.is_empty()),
            (Step::Counts, !options.counted.is_empty()),
            (Step::Groups, !options.groups.is_empty()),
        ];
        let scripts = self.scripts.iter().map(|one| (Step::Script(one), true));
        let all = of_server.into_iter().chain(scripts).chain(of_keys);
        all.filter_map(|(step, is_wanted)| is_wanted.then_some(step))
    }

    async fn take(
        &self,
        step: Step<'_>,
        server: &mut Server,
        info: &Info<'_>,
        series: &mut Series<'_>,
    ) -> anyhow::Result<()> {
        let options = &self.options;
        if server.is_unusable() {
            *server = self.connector.connect(None).await?;
        }
        let outcome = match step {
            Step::Config => commands::config(server, &options.config_command, series).await,
            Step::Cluster => commands::cluster(server, series).await,
            Step::Spikes => commands::spikes(server, series).await,
            Step::Latencies => commands::latencies(server, info, series).await,
            Step::SlowLog => commands::slow_log(server, series).await,
            Step::Sentinel => return sentinel::masters(server, series).await,
            Step::Clients => return commands::clients(server, options, series).await,
            Step::Script(script) => return commands::script(server, script, series).await,
            Step::Keys | Step::Streams | Step::Counts | Step::Groups => {
                let mut masters = match options.checks_cluster {
                    true => self.connector.masters(server).await?,
                    false => Vec::new(),
                };
                let servers = match options.checks_cluster {
                    true => &mut masters[..],
                    false => std::slice::from_mut(server),
                };
                return match step {
                    Step::Keys => keys::check(servers, options, series).await,
                    Step::Streams => streams::check(servers, options, series).await,
                    Step::Counts => keys::count(servers, options, series).await,
                    _ => groups::check(servers, options, series).await,
                };
            }
        };
        // Hosted and older servers lack some of the commands that the user has not asked for.
        outcome.or_else(|error| {
            if is_unknown(&error) {
                Ok(())
            } else {
                Err(error)
            }
        })
    }

    /// Writes the series about the scrape itself.
    fn write_own(&self, own: &mut Series<'_>, scrape: &Scrape, begun: Instant) {
        let failure = scrape.failures.first();
        let reason = failure.map(|((_, step), reason)| format!("{step}: {reason:.200}"));
        let labels = [("err", reason.as_deref().unwrap_or_default())];
        own.gauge(
            "exporter_last_scrape_error",
            &labels,
            f64::from(failure.is_some()),
        );
        let seconds = begun.elapsed().as_secs_f64();
        own.gauge("exporter_last_scrape_duration_seconds", &[], seconds);
        let mut scrapes = self.scrapes.lock().unwrap_or_else(PoisonError::into_inner);
        *scrapes = (scrapes.0 + 1.0, scrapes.1 + seconds);
        own.counter("exporter_scrapes_total", &[], scrapes.0);
        let totals = (scrapes.1, scrapes.0);
        own.summary("exporter_scrape_duration_seconds", &[], [], totals);
    }
}

impl Step<'_> {
    /// Returns the name of the step for messages.
    fn name(&self) -> &str {
        match self {
            Step::Config => "CONFIG GET",
            Step::Cluster => "CLUSTER INFO",
            Step::Spikes => "LATENCY LATEST",
            Step::Latencies => "LATENCY HISTOGRAM",
            Step::SlowLog => "SLOWLOG",
            Step::Sentinel => "SENTINEL",
            Step::Clients => "CLIENT LIST",
            Step::Script((path, _)) => path,
            Step::Keys => "check_keys",
            Step::Streams => "check_streams",
            Step::Counts => "count_keys",
            Step::Groups => "check_key_groups",
        }
    }
}
