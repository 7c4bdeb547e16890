//! [`Evidence`]: all that the sources have served, the endpoints have stored and the agents have reported.

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::Key;

use crate::clients::{DELTAS, SERIES_DELTAS, delta_value, push_time};
use crate::configuration::Workload;
use crate::promise::history::{Item, Ms, Process, Step};
use crate::promise::run::Run;
use crate::promise::schedule::Schedule;
use crate::servers::RateLimit;
use crate::store::{Sample, Series};
use crate::world::Host;

/// The kinds of items. Each has its own history and its own budgets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stream {
    Samples,
    Mirror,
    SharedLines,
    MirroredLines,
    LocalLines,
    Spans,
    Deltas,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Evidence {
    pub(crate) runs: BTreeMap<Stream, Run>,
    /// The pages that were served, by their numbers.
    pub(crate) scrapes: Vec<Scrape>,
    /// The pages that each endpoint has stored, with the times of their samples.
    pub(crate) stored_scrapes: Vec<(Stream, Scrape, i64)>,
    /// The samples that the first endpoint has stored.
    pub(crate) stored: Vec<(Step, Sample)>,
    /// The samples of the requests that the first endpoint has refused.
    pub(crate) refused: Vec<(Step, Sample)>,
    /// The senders and times of the requests that arrived after their sender had closed the connection.
    pub(crate) given_up: BTreeSet<(Process, Ms)>,
    /// The last losses that each process has reported.
    pub(crate) reports: BTreeMap<Process, Losses>,
    /// The lines that were written too late to be delivered for sure.
    pub(crate) unjudged_lines: BTreeSet<Item>,
    /// The broken rules that concern no single item.
    pub(crate) findings: Vec<String>,
    /// The last log lines of members that have left data behind, while other faults were near.
    pub(crate) excused_exits: Vec<String>,
    /// The processes that have ended while no other member was running.
    pub(crate) last_members: BTreeSet<Process>,
    /// The moments at which a process lacks its targets, and its side of a split has no other member that is ready.
    pub(crate) lone_drops: Vec<Step>,
    /// The scrapes of the targets that live for a short time, by the times of their births.
    pub(crate) pod_scrapes: BTreeMap<Ms, Vec<Step>>,
    /// The requests to a distant store that have overlapped with another one of the same sender and target.
    pub(crate) parallel_requests: u64,
    /// The longest time for which a request has waited at a store with a limited capacity.
    pub(crate) longest_wait_ms: Ms,
    pub(crate) rate_limit: RateLimit,
    /// The numbers of the pages that the agent might have discarded, and that an endpoint has got.
    arrived_pages: BTreeSet<(Stream, u64)>,
    /// The time and the value of the last sum of each series of deltas.
    sums: BTreeMap<Series, (i64, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scrape {
    pub(crate) item: Item,
    pub(crate) step: Step,
    pub(crate) host: Host,
    /// False if the agent may discard the page, as with a full disk. Then it counts as accepted only when it arrives.
    pub(crate) is_kept: bool,
    /// True if the disk was hanging. The page is written after its target has moved, so its refusal shows no acceptance.
    pub(crate) has_waited_for_disk: bool,
    /// The error of the agent's clock.
    pub(crate) clock_offset_ms: i64,
}

/// The items that a process counts as lost, by component and reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Losses {
    pub(crate) at: u64,
    pub(crate) counts: BTreeMap<(String, String), u64>,
}

impl Stream {
    /// Returns true if the endpoint never fails.
    pub(crate) fn is_mirror(self) -> bool {
        matches!(self, Stream::Mirror | Stream::MirroredLines)
    }

    pub(crate) fn is_of_shared_files(self) -> bool {
        matches!(self, Stream::SharedLines | Stream::MirroredLines)
    }

    pub(crate) fn of_push(item: Item) -> Stream {
        match item.key {
            DELTAS => Stream::Deltas,
            _ => Stream::Spans,
        }
    }
}

impl Evidence {
    pub(crate) fn new(workload: Workload, schedule: &Schedule) -> Evidence {
        let others: &[Stream] = match workload {
            Workload::OnlyScrapes => &[],
            Workload::Mirror => &[Stream::Mirror],
            Workload::Files => &[Stream::SharedLines, Stream::LocalLines],
            Workload::MirroredFiles => &[
                Stream::SharedLines,
                Stream::MirroredLines,
                Stream::LocalLines,
            ],
            Workload::Pushes => &[Stream::Spans, Stream::Deltas],
            Workload::FilesAndPushes => &[
                Stream::SharedLines,
                Stream::LocalLines,
                Stream::Spans,
                Stream::Deltas,
            ],
        };
        let mut run = Run::default();
        run.history.markers = schedule.markers();
        run.history.sources_end = schedule.sources_end;
        let streams = others.iter().chain(&[Stream::Samples]);
        Evidence {
            runs: streams.map(|stream| (*stream, run.clone())).collect(),
            ..Evidence::default()
        }
    }

    pub(crate) fn has(&self, stream: Stream) -> bool {
        self.runs.contains_key(&stream)
    }

    /// Returns the time of the last items that are judged.
    pub(crate) fn sources_end(&self) -> Ms {
        self.runs[&Stream::Samples].history.sources_end
    }

    pub(crate) fn run(&mut self, stream: Stream) -> &mut Run {
        self.runs.get_mut(&stream).unwrap()
    }

    /// Returns the number of the page.
    pub(crate) fn note_scrape(&mut self, scrape: Scrape) -> usize {
        for stream in [Stream::Samples, Stream::Mirror] {
            if self.has(stream) && scrape.is_kept && scrape.item.due() <= self.sources_end() {
                self.run(stream).history.accept(scrape.item, scrape.step);
            }
        }
        self.scrapes.push(scrape);
        self.scrapes.len() - 1
    }

    pub(crate) fn note_stored(&mut self, stream: Stream, step: Step, sample: Sample) {
        match (sample.series.name.as_str(), sample.value()) {
            ("answer", Some(number)) => {
                let scrape = self.scrapes[number as usize];
                self.stored_scrapes.push((stream, scrape, sample.time_ms));
                self.note_stored_scrape(stream, step, number);
            }
            ("orders_total", Some(sum)) => self.note_sum(step, &sample, sum),
            _ => {}
        }
        if stream == Stream::Samples {
            self.stored.push((step, sample));
        }
    }

    pub(crate) fn note_refused(&mut self, stream: Stream, step: Step, samples: Vec<Sample>) {
        let pages = samples.iter().filter(|one| one.series.name == "answer");
        for page in pages {
            self.run(stream).history.refused += 1;
            let is_timely = |number: &u64| !self.scrapes[*number as usize].has_waited_for_disk;
            if let Some(number) = page.value().filter(is_timely) {
                self.note_arrived_scrape(stream, number);
            }
        }
        if stream == Stream::Samples {
            self.refused
                .extend(samples.into_iter().map(|sample| (step, sample)));
        }
    }

    /// Returns the targets whose last page from these processes the endpoint lacks. It may be in their backlog, because a
    /// member does not always know that another one has delivered the same slots.
    pub(crate) fn unsent_targets(&self, stream: Stream, by: &BTreeSet<Process>) -> BTreeSet<Key> {
        let mut last = BTreeMap::new();
        for scrape in self.scrapes.iter().filter(|one| by.contains(&one.step.by)) {
            last.insert(scrape.item.key, *scrape);
        }
        for (of, scrape, _) in &self.stored_scrapes {
            if *of == stream && last.get(&scrape.item.key) == Some(scrape) {
                last.remove(&scrape.item.key);
            }
        }
        last.into_keys().collect()
    }

    /// A line with a second timestamp has been read twice.
    pub(crate) fn note_stored_line(&mut self, stream: Stream, item: Item, step: Step) {
        if self.unjudged_lines.contains(&item) || stream.is_mirror() && !item.is_of_feed() {
            return;
        }
        if !item.is_of_feed() {
            return self.run(Stream::LocalLines).history.store(item, step);
        }
        let history = &mut self.run(stream).history;
        if !history.items[&item].stored.is_empty() {
            history.accept(item, step);
        }
        history.store(item, step);
    }

    fn note_stored_scrape(&mut self, stream: Stream, step: Step, number: u64) {
        let scrape = self.scrapes[number as usize];
        if scrape.item.due() > self.sources_end() {
            return;
        }
        self.note_arrived_scrape(stream, number);
        self.run(stream).history.store(scrape.item, step);
    }

    /// Notes that a page is in a request. That proves that the agent has accepted it, even if the endpoint refuses it.
    fn note_arrived_scrape(&mut self, stream: Stream, number: u64) {
        let scrape = self.scrapes[number as usize];
        let is_doubtful = !scrape.is_kept && scrape.item.due() <= self.sources_end();
        if !is_doubtful || !self.arrived_pages.insert((stream, number)) {
            return;
        }
        let (Run { history, hits, .. }, Scrape { item, step, .. }) = (self.run(stream), scrape);
        history.accept(item, step);
        // So the page was part of a backlog at each later fault, until the endpoint had passed its slot.
        let passed = history.advances.range(item..).next();
        let passed = passed.filter(|(later, _)| later.key == item.key);
        let waiting = step.at..passed.map_or(Ms::MAX, |(_, step)| step.at);
        for hit in hits
            .iter_mut()
            .filter(|hit| waiting.contains(&hit.fault.at))
        {
            hit.pending.insert(item);
        }
    }

    /// Finds the deltas that a sum has gained since the last sample of its series.
    fn note_sum(&mut self, step: Step, sample: &Sample, sum: u64) {
        let series = sample.series.number.unwrap();
        let (since_ms, before) = self
            .sums
            .insert(sample.series.clone(), (sample.time_ms, sum))
            .unwrap_or((0, 0));
        let sources_end = self.sources_end();
        for number in series * SERIES_DELTAS..(series + 1) * SERIES_DELTAS {
            let digit = |sum: u64| sum / delta_value(number) % 16;
            // The digit of an older delta goes from zero to one when two sides of a split write in turn.
            let known = match push_time(number) as i64 > since_ms {
                true => 0,
                false => digit(before).max(1),
            };
            for _ in (known..digit(sum)).filter(|_| push_time(number) <= sources_end) {
                let item = Item {
                    key: DELTAS,
                    number,
                };
                self.run(Stream::Deltas).history.store(item, step);
            }
        }
    }
}

#[test]
fn a_page_that_arrives_late_is_in_the_backlog_only_of_the_faults_during_its_wait() {
    crate::targets::learn_offsets();
    let text = "seed 8, 3 members
                15000 to 16000 ms: Split (0)
                25000 to 26000 ms: Split (0)
                35000 to 36000 ms: Split (0)";
    let schedule = Schedule::parse(text).unwrap();
    let mut world = crate::world::World::new(&schedule);
    for fault in &schedule.faults {
        world.note_hit(*fault, &[]);
    }
    let evidence = &mut world.evidence;
    let [late, newer] = [20_000, 30_000].map(|at| Scrape {
        item: Item::latest(0, at).unwrap(),
        step: Step { at, by: 1 },
        host: 0,
        is_kept: false,
        has_waited_for_disk: false,
        clock_offset_ms: 0,
    });
    evidence.scrapes.extend([late, newer]);
    evidence.note_stored_scrape(Stream::Samples, newer.step, 1);
    evidence.note_arrived_scrape(Stream::Samples, 0);
    let hits = evidence.run(Stream::Samples).hits.iter();
    let have_it = Vec::from_iter(hits.map(|hit| hit.pending.contains(&late.item)));
    assert_eq!(have_it, [false, true, false]);
}
