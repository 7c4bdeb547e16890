//! Discovery and the targets. A page has the number of its answer, and a series that is replaced every few slots.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{LazyLock, OnceLock};

use alloy_cluster::Key;
use alloy_component::Target;
use alloy_scraping::Slots;
use serde_json::json;

use crate::evidence::{Scrape, Stream};
use crate::http::Answer;
use crate::network::SOURCES;
use crate::promise::history::{Item, Ms, SLOT_MS, Step, TARGETS};
use crate::promise::schedule::{FAULTS_BEGIN, Kind, Schedule};
use crate::world::{Host, World};

/// The number of slots for which a series `generation` exists.
const GENERATION_SLOTS: u64 = 4;
/// The time by which a scrape may come after its slot, because the agent begins scrapes in groups.
const GROUP_MS: Ms = 500;
/// The time in which an agent notices that a disk has room again, or that its network is back.
pub(crate) const RETRY_MS: Ms = 2500;

/// The life of a target that comes and goes. One begins each second.
pub(crate) const POD_LIFE_MS: Ms = 20_000;

/// The time of each target's first slot.
static OFFSETS: OnceLock<Vec<Ms>> = OnceLock::new();

/// True if the slots of all targets lie in two ticks. Otherwise a member rarely scrapes two targets at the same time.
static SHARES_TICKS: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("PROMISE_SHARED_TICKS").is_some());
/// The times within an interval at which those two ticks begin.
const TICKS_MS: [i64; 2] = [1100, 3600];

/// The labels of each target in discovery.
static LABELS: LazyLock<Vec<BTreeMap<String, String>>> =
    LazyLock::new(|| (0..TARGETS).map(labels).collect());

/// Asks a single agent for the slots of the targets. They are the same in all simulations.
pub(crate) fn learn_offsets() {
    OFFSETS.get_or_init(|| {
        let mut world = World::new(&Schedule::parse("seed 0, 1 members").unwrap());
        world.run_until(FAULTS_BEGIN);
        let times = (0..TARGETS).map(|key| world.store.newest_up(key));
        let offsets: Vec<Ms> = times
            .map(|time| time.expect("each target is scraped") % SLOT_MS)
            .collect();
        let is_in_tick = |offset: &Ms| TICKS_MS.contains(&(offset.next_multiple_of(100) as i64));
        assert_eq!(offsets.iter().all(is_in_tick), *SHARES_TICKS, "{offsets:?}");
        offsets
    });
}

/// Returns the labels of a target. With shared ticks, a label that no sample gets moves its slots into one of them.
fn labels(key: Key) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::from([
        ("__metrics_path__".to_owned(), format!("/page/{key}")),
        ("target".to_owned(), key.to_string()),
    ]);
    let is_in_tick = |labels: &BTreeMap<String, String>| {
        let mut target = Target(labels.clone());
        let added = [
            ("__address__", format!("{SOURCES}:80")),
            ("release", "0".to_owned()),
        ];
        target
            .0
            .extend(added.map(|(name, value)| (name.to_owned(), value)));
        let slots = Slots::new(target.key(), SLOT_MS as i64);
        slots.begins_ms(slots.after(0)) == TICKS_MS[key as usize % TICKS_MS.len()]
    };
    let mut variant = 0;
    while *SHARES_TICKS && !is_in_tick(&labels) {
        variant += 1;
        labels.insert("__variant".to_owned(), variant.to_string());
    }
    labels
}

pub(crate) fn offset_ms(key: Key) -> Ms {
    OFFSETS.get().map_or(0, |offsets| offsets[key as usize])
}

/// Returns the time from which discovery no longer lists a target whose last slot is this one.
pub(crate) fn removal(last: Item) -> Ms {
    last.due() + GROUP_MS
}

pub(crate) fn generation(item: Item) -> u64 {
    (item.number + item.key) / GENERATION_SLOTS
}

impl World {
    /// Answers a request. A scrape belongs to the slot in which it `began`, before it had a connection.
    pub(crate) fn serve_source(&mut self, host: Host, step: Step, began: Ms, path: &str) -> Answer {
        if let Some(birth) = path.strip_prefix("/pod/") {
            let scrapes = self.evidence.pod_scrapes.entry(birth.parse().unwrap());
            scrapes.or_default().push(step);
            return Answer::text(200, "");
        }
        match path.strip_prefix("/page/") {
            Some(key) => self.serve_page(host, step, began, key.parse().unwrap()),
            None if self.is_current(Kind::DiscoveryAway) => Answer::text(503, "unavailable"),
            None => self.list_targets(host),
        }
    }

    /// Writes the two files of `discovery.file`, in a run that has them.
    pub(crate) fn write_target_files(&mut self, host: Host) {
        if !self.configuration.has_target_files {
            return;
        }
        let targets = self.list_targets(host).body;
        let is_bad = self.has_fault(host, &[Kind::BadTargetFile]);
        let machine = &self.machines[host];
        machine.replace_file("targets/all.json", &targets, self.now);
        machine.replace_file(
            "targets/other.json",
            if is_bad { "[{" } else { "[]" },
            self.now,
        );
    }

    fn list_targets(&mut self, host: Host) -> Answer {
        let mut groups = Vec::new();
        if let Some(churn) = self.current(Kind::Churn) {
            let births = (churn.at..=self.now).step_by(1000);
            for birth in births.filter(|birth| self.now < birth + POD_LIFE_MS) {
                let labels = json!({"__metrics_path__": format!("/pod/{birth}"), "target": birth.to_string()});
                groups.push(json!({"targets": [format!("{SOURCES}:80")], "labels": labels}));
                self.evidence.pod_scrapes.entry(birth).or_default();
            }
        }
        for key in 0..TARGETS {
            let last = self.evidence.run(Stream::Samples).history.marker(key);
            let has_ended = last.is_some_and(|last| removal(last) <= self.now);
            if self.has_targets && !has_ended && !self.has_fault(host, &[Kind::Unlisted]) {
                let labels = &LABELS[key as usize];
                groups.push(json!({"targets": [format!("{SOURCES}:80")], "labels": labels}));
            }
        }
        Answer {
            content_type: "application/json",
            ..Answer::text(200, json!(groups).to_string())
        }
    }

    /// Returns true if the agent may discard this page. Its WAL refuses data until it has tried a full disk again, and
    /// accepts none while the disk hangs. After a cut-off, it leaves a slot to the other members. A member's first scrape of a
    /// target in a partition is in doubt, too, so that the budget for overtaken scrapes cannot excuse a discarded one.
    fn may_discard(&self, host: Host, step: Step, item: Item) -> bool {
        let earlier = self.evidence.scrapes.iter().rev();
        let mut recent = earlier.take_while(|scrape| step.at < scrape.step.at + 2 * SLOT_MS);
        let is_new = !recent.any(|scrape| scrape.item.key == item.key && scrape.step.by == step.by);
        let hits = self.evidence.runs[&Stream::Samples].hits.iter();
        let mut current = hits.filter(|hit| self.now <= hit.fault.end() + RETRY_MS);
        current.any(|hit| {
            let is_hit = hit.hosts.contains(&host);
            match hit.fault.kind {
                Kind::FullDisk | Kind::HangingDisk => is_hit,
                Kind::CutOff if is_hit && self.now >= hit.fault.end() => true,
                // The others notice nothing of a member that starts alone, until they meet it.
                Kind::LoneStart if !is_hit && self.now < hit.fault.end() => false,
                kind => kind.is_partition() && is_new,
            }
        })
    }

    fn serve_page(&mut self, host: Host, step: Step, began: Ms, key: Key) -> Answer {
        let item = Item::latest(key, began).unwrap_or(Item { key, number: 0 });
        let number = self.evidence.note_scrape(Scrape {
            item,
            step,
            host,
            is_kept: !self.may_discard(host, step, item),
            has_waited_for_disk: self.has_fault(host, &[Kind::HangingDisk]),
            clock_offset_ms: self.machines[host].clock_offset_ms,
        });
        self.trace(format_args!("m{host} scrapes {item:?}: answer {number}"));
        self.note_work(host, key);
        let mut page = format!(
            "answer {number}\ngeneration{{number=\"{}\"}} 1\n",
            generation(item)
        );
        if key == 0 && self.is_current(Kind::BadSeries) {
            page.push_str("invalid 1\n");
        }
        if let Some(large) = self.current(Kind::LargePage).filter(|_| key == 0) {
            for number in 0..large.choice {
                writeln!(page, "further{{number=\"{number}\"}} 1").unwrap();
            }
        }
        Answer::text(200, page)
    }
}
