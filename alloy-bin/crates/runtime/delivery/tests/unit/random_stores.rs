//! Tests the rule for the number of requests in a model of senders at a store, in virtual time. The yardstick is the formula with which
//! Prometheus chooses its shards. Each request is retried on its own while the limit has room for it. The model knows no series, tenants or sizes.
//!
//! `STORES=1000 cargo test -p alloy-delivery --lib random_stores -- --nocapture` prints the table for more stores.

use std::collections::{BTreeMap, VecDeque};

use alloy_testing::Random;

use super::*;

/// A store from some second on.
#[derive(Debug, Clone, Copy)]
struct Store {
    from: f64,
    round_trip: f64,
    /// The standard deviation of the round trip's logarithm.
    spread: f64,
    /// The requests a second that it works off, from one queue.
    capacity: f64,
    /// The share of requests that fail by chance, and their answer.
    errors: (f64, Answer),
    /// The requests a second that it allows. Its bucket holds those of two seconds.
    rate_limit: f64,
}

const FAR: Store = Store {
    from: 0.0,
    round_trip: 0.3,
    spread: 0.02,
    capacity: 1e5,
    errors: (0.0, Answer::Failed),
    rate_limit: 1e5,
};
const AWAY: Store = Store {
    errors: (1.0, Answer::Failed),
    ..FAR
};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Answer {
    Taken,
    Failed,
    TooManyRequests,
    TimedOut,
}

#[derive(Debug, Clone)]
struct Case {
    senders: usize,
    /// The requests a second that arrive at each sender, and the number that arrive together.
    rate: f64,
    burst: usize,
    requests_max: usize,
    timeout: f64,
    stores: Vec<Store>,
    end: f64,
}

#[derive(Debug, Default)]
struct Outcome {
    /// The mean age of the data when it is taken or the run ends, and the highest age in the last quarter of the run.
    lateness: f64,
    latest: f64,
    /// The mean and the longest wait in the store's queue.
    wait: f64,
    wait_max: f64,
    taken: usize,
    refused: usize,
    timed_out: usize,
}

trait Rule {
    fn new(case: &Case) -> Self;
    fn note_data(&mut self, _now: f64) {}
    fn note_request(&mut self, _now: f64, _id: usize) {}
    fn allows(&mut self, now: f64, running: usize, lag: f64) -> bool;
    fn note_answer(&mut self, now: f64, request: &Request, answer: Answer, backlog: usize);
}

struct Ours(RequestLimit, Instant);

impl Rule for Ours {
    fn new(case: &Case) -> Self {
        let timeout = Duration::from_secs_f64(case.timeout);
        Ours(
            RequestLimit::new(case.requests_max, timeout),
            Instant::now(),
        )
    }

    fn allows(&mut self, now: f64, running: usize, lag: f64) -> bool {
        let seconds = Duration::from_secs_f64;
        self.0.allows(self.1 + seconds(now), running, seconds(lag))
    }

    fn note_answer(&mut self, now: f64, request: &Request, answer: Answer, _: usize) {
        let [now, began] = [now, request.began].map(|at| self.1 + Duration::from_secs_f64(at));
        match answer {
            Answer::Taken => self.0.note_taken(now, began),
            Answer::TooManyRequests | Answer::TimedOut => self.0.note_overload(),
            Answer::Failed => {}
        }
    }
}

/// Every 10 s, Prometheus multiplies the time for a request by the arrivals and a twentieth of the backlog.
#[derive(Default)]
struct Prometheus {
    shards: f64,
    rate: f64,
    due: f64,
    last_taken: f64,
    /// The seconds of all requests and the number of taken ones: since the last decision, and as moving averages.
    counted: (f64, f64),
    mean: (f64, f64),
}

impl Rule for Prometheus {
    fn new(case: &Case) -> Self {
        Prometheus {
            shards: 1.0,
            rate: case.rate,
            due: 10.0,
            ..Prometheus::default()
        }
    }

    fn allows(&mut self, _: f64, running: usize, _: f64) -> bool {
        (running as f64) < self.shards
    }

    fn note_answer(&mut self, now: f64, request: &Request, answer: Answer, backlog: usize) {
        self.counted.0 += now - request.began;
        if answer == Answer::Taken {
            (self.counted.1, self.last_taken) = (self.counted.1 + 1.0, now);
        }
        if now < self.due {
            return;
        }
        self.due = now + 10.0;
        let (seconds, taken) = std::mem::take(&mut self.counted);
        self.mean.0 += 0.2 * (seconds - self.mean.0);
        self.mean.1 += 0.2 * (taken - self.mean.1);
        if self.mean.1 == 0.0 || now - self.last_taken >= 10.0 || answer == Answer::TooManyRequests
        {
            return;
        }
        let backlog = backlog as f64;
        let wanted = (self.mean.0 / self.mean.1 * (self.rate + backlog / 20.0)).ceil();
        let would_fall_behind = wanted < self.shards && backlog / self.rate > 10.0;
        if (wanted - self.shards).abs() > 0.3 * self.shards && !would_fall_behind {
            self.shards = wanted.clamp(1.0, 50.0);
        }
    }
}

#[derive(Clone, Copy)]
struct Request {
    id: usize,
    made: f64,
    began: f64,
    backoff: f64,
}

enum Event {
    Data,
    Retry(Request),
    Answer(Request, Answer),
}

struct Sender<R> {
    rule: R,
    /// The times at which the waiting requests were made.
    waiting: VecDeque<f64>,
    running: usize,
}

struct Model<'c, R> {
    case: &'c Case,
    random: Random,
    senders: Vec<Sender<R>>,
    /// The events by their microsecond and number, each with its sender.
    events: BTreeMap<(u64, usize), (usize, Event)>,
    events_total: usize,
    /// The times at which the store's queue is empty, and at which its bucket is full.
    free_at: f64,
    full_at: f64,
    outcome: Outcome,
}

/// Returns a number from 0 to 1.
fn share(random: &mut Random) -> f64 {
    random.below(1 << 30) as f64 / f64::from(1 << 30)
}

fn run<R: Rule>(case: &Case) -> Outcome {
    let sender = |_| Sender {
        rule: R::new(case),
        waiting: VecDeque::new(),
        running: 0,
    };
    let mut model = Model {
        case,
        random: Random::new(1),
        senders: Vec::from_iter((0..case.senders).map(sender)),
        events: BTreeMap::new(),
        events_total: 0,
        free_at: 0.0,
        full_at: 0.0,
        outcome: Outcome::default(),
    };
    for index in 0..case.senders {
        let first = share(&mut model.random) * case.burst as f64 / case.rate;
        model.schedule(first, index, Event::Data);
    }
    while let Some(((micros, _), (index, event))) = model.events.pop_first()
        && micros as f64 / 1e6 < case.end
    {
        model.handle(micros as f64 / 1e6, index, event);
    }
    let mut outcome = model.outcome;
    let left = Vec::from_iter(model.senders.iter().flat_map(|sender| &sender.waiting));
    for made in &left {
        outcome.lateness += case.end - *made;
        outcome.latest = outcome.latest.max(case.end - *made);
    }
    outcome.lateness /= (outcome.taken + left.len()) as f64;
    outcome.wait /= outcome.taken as f64;
    outcome
}

impl<R: Rule> Model<'_, R> {
    fn schedule(&mut self, at: f64, index: usize, event: Event) {
        self.events_total += 1;
        let key = ((at * 1e6).ceil() as u64, self.events_total);
        self.events.insert(key, (index, event));
    }

    fn handle(&mut self, now: f64, index: usize, event: Event) {
        match event {
            Event::Data => {
                for _ in 0..self.case.burst {
                    self.senders[index].waiting.push_back(now);
                    self.senders[index].rule.note_data(now);
                }
                let next = now + self.case.burst as f64 / self.case.rate;
                self.schedule(next, index, Event::Data);
            }
            Event::Retry(request) => {
                let sender = &mut self.senders[index];
                if sender.running == 1 || sender.rule.allows(now, sender.running - 1, 0.0) {
                    self.send(now, index, request.made, (2.0 * request.backoff).min(5.0));
                } else {
                    sender.running -= 1;
                    sender.waiting.push_front(request.made);
                }
            }
            Event::Answer(request, answer) => self.handle_answer(now, index, request, answer),
        }
        while let sender = &mut self.senders[index]
            && let Some(&made) = sender.waiting.front()
            && sender.running < self.case.requests_max
            && (sender.running == 0 || sender.rule.allows(now, sender.running, now - made))
        {
            sender.waiting.pop_front();
            sender.running += 1;
            self.send(now, index, made, 0.03);
        }
    }

    fn handle_answer(&mut self, now: f64, index: usize, request: Request, answer: Answer) {
        let (sender, outcome) = (&mut self.senders[index], &mut self.outcome);
        let backlog = sender.waiting.len();
        sender.rule.note_answer(now, &request, answer, backlog);
        outcome.refused += usize::from(answer == Answer::TooManyRequests);
        outcome.timed_out += usize::from(answer == Answer::TimedOut);
        if answer != Answer::Taken {
            return self.schedule(now + request.backoff, index, Event::Retry(request));
        }
        sender.running -= 1;
        outcome.taken += 1;
        outcome.lateness += now - request.made;
        if now > 0.75 * self.case.end {
            outcome.latest = outcome.latest.max(now - request.made);
        }
    }

    fn send(&mut self, now: f64, index: usize, made: f64, backoff: f64) {
        let mut stores = self.case.stores.iter().rev();
        let store = stores.find(|store| store.from <= now).unwrap();
        // The sum of three shares is nearly normal, with a standard deviation of a half.
        let normal = 2.0 * (0..3).map(|_| share(&mut self.random) - 0.5).sum::<f64>();
        let mut seconds = store.round_trip * (store.spread * normal).exp();
        let full_at = self.full_at.max(now) + 1.0 / store.rate_limit;
        let mut answer = Answer::Taken;
        if share(&mut self.random) < store.errors.0 {
            answer = store.errors.1;
        } else if full_at > now + 2.0 {
            answer = Answer::TooManyRequests;
        } else {
            let wait = (self.free_at - now).max(0.0);
            (self.full_at, self.free_at) = (full_at, now + wait + 1.0 / store.capacity);
            self.outcome.wait += wait;
            self.outcome.wait_max = self.outcome.wait_max.max(wait);
            seconds += self.free_at - now;
        }
        if seconds > self.case.timeout {
            (seconds, answer) = (self.case.timeout, Answer::TimedOut);
        }
        let request = Request {
            id: self.events_total,
            made,
            began: now,
            backoff,
        };
        self.senders[index].rule.note_request(now, request.id);
        self.schedule(now + seconds, index, Event::Answer(request, answer));
    }
}

/// Returns a case of remote write with one sender.
fn case(rate: f64, stores: &[Store], end: f64) -> Case {
    Case {
        senders: 1,
        rate,
        burst: 1,
        requests_max: 50,
        timeout: 30.0,
        stores: stores.to_vec(),
        end,
    }
}

/// Returns a store that becomes another one at random times, some of them after an outage.
fn random_case(seed: u64) -> Case {
    let random = &mut Random::new(seed);
    let (senders, rate) = (random.pick(&[1, 1, 8]), random.pick(&[0.5, 3.0, 10.0]));
    let (load, mut stores, mut from) = (senders as f64 * rate, Vec::new(), 0.0);
    while from < 300.0 {
        let store = Store {
            from,
            round_trip: 0.005 * 600_f64.powf(share(random)),
            spread: random.pick(&[0.02, 0.2, 0.6]),
            capacity: load * random.pick(&[1.3, 2.0, 5.0, 1000.0]),
            errors: (random.pick(&[0.0, 0.0, 0.05, 0.2]), Answer::Failed),
            rate_limit: load * random.pick(&[1.3, 2.0, 1000.0, 1000.0]),
        };
        if let Some(&before) = stores.last() {
            let from = from - random.pick(&[0.0, 20.0, 60.0]);
            let errors = AWAY.errors;
            stores.push(Store {
                from,
                errors,
                ..before
            });
        }
        stores.push(store);
        from += 70.0 + 260.0 * share(random);
    }
    Case {
        senders,
        burst: random.pick(&[1, 1, (10.0 * rate) as usize]),
        ..case(rate, &stores, 420.0)
    }
}

/// Prints the means for a rule. Returns its mean lateness as a multiple of the yardstick's, and the seeds at which it is far later.
fn compare(name: &str, outcomes: &[Outcome], yardstick: &[Outcome]) -> (f64, Vec<usize>) {
    let mean = |all: &[Outcome], of: fn(&Outcome) -> f64| {
        all.iter().map(of).sum::<f64>() / all.len() as f64
    };
    let is_later = |seed: &usize| outcomes[*seed].lateness > 1.5 * yardstick[*seed].lateness + 2.0;
    let later = Vec::from_iter((0..outcomes.len()).filter(is_later));
    let lateness = mean(outcomes, |one| one.lateness);
    println!(
        "{name}: lateness {lateness:.2} s, far later at {} of {} stores, wait in the store {:.2} s, {:.0} answers of 429",
        later.len(),
        outcomes.len(),
        mean(outcomes, |one| one.wait),
        mean(outcomes, |one| one.refused as f64),
    );
    (lateness / mean(yardstick, |one| one.lateness), later)
}

#[test]
fn random_stores_get_their_data_as_soon_as_from_prometheus() {
    let count = std::env::var("STORES").map_or(200, |text| text.parse().unwrap());
    let cases = Vec::from_iter((0..count).map(random_case));
    let yardstick = Vec::from_iter(cases.iter().map(run::<Prometheus>));
    compare("Prometheus", &yardstick, &yardstick);
    let ours = Vec::from_iter(cases.iter().map(run::<Ours>));
    let (ratio, later) = compare("this agent", &ours, &yardstick);
    assert!(ratio <= 1.1, "{ratio}");
    assert!(100 * later.len() <= 3 * cases.len(), "the seeds {later:?}");
}

#[test]
fn a_store_that_has_become_slower_or_faster_is_caught_up_with() {
    for (before, after, seconds) in [(0.03, 0.28, 45.0), (0.28, 0.03, 15.0), (0.03, 2.0, 400.0)] {
        let store = |from, round_trip| Store {
            from,
            round_trip,
            ..FAR
        };
        let stores = [
            store(0.0, before),
            Store { from: 30.0, ..AWAY },
            store(90.0, after),
        ];
        let outcome = run::<Ours>(&case(16.0, &stores, (90.0 + seconds) / 0.75));
        assert!(outcome.latest < after + 2.0, "{after}: {outcome:?}");
    }
}

#[test]
fn spans_keep_up_wherever_ten_requests_at_a_time_do() {
    for round_trip in [0.5, 2.4, 2.6, 3.0, 5.0, 9.0] {
        let outcome = run::<Ours>(&Case {
            requests_max: 10,
            timeout: 10.0,
            ..case(8.5 / round_trip, &[Store { round_trip, ..FAR }], 600.0)
        });
        assert!(
            outcome.latest < 1.2 * round_trip + 1.0,
            "{round_trip}: {outcome:?}"
        );
    }
}

/// A store that works on a request after its timeout has stored these spans twice.
#[test]
fn an_overloaded_store_gets_no_queue_in_which_requests_time_out() {
    for capacity in [0.7, 1.5, 5.0] {
        let store = Store {
            round_trip: 0.03,
            capacity,
            ..FAR
        };
        let outcome = run::<Ours>(&Case {
            requests_max: 10,
            timeout: 10.0,
            ..case(2.0 * capacity, &[store], 600.0)
        });
        assert_eq!(outcome.timed_out, 0, "{capacity}: {outcome:?}");
    }
}

#[test]
fn senders_that_catch_up_do_not_crowd_a_store() {
    let store = Store {
        from: 70.0,
        round_trip: 0.03,
        capacity: 50.0,
        ..FAR
    };
    let case = Case {
        senders: 8,
        burst: 15,
        ..case(3.0, &[AWAY, store], 200.0)
    };
    let (outcome, yardstick) = (run::<Ours>(&case), run::<Prometheus>(&case));
    let is_shorter = outcome.wait < yardstick.wait / 2.0;
    assert!(
        is_shorter && outcome.latest < 5.0,
        "{outcome:?} {yardstick:?}"
    );
}

#[test]
fn a_rate_limit_refuses_few_requests_and_is_used() {
    for rate_limit in [6.0, 20.0, 100.0] {
        let outcome = run::<Ours>(&case(
            2.5 * rate_limit,
            &[Store { rate_limit, ..FAR }],
            300.0,
        ));
        let is_used = outcome.taken as f64 > 0.6 * rate_limit * 300.0;
        assert!(
            is_used && 10 * outcome.refused < outcome.taken,
            "{rate_limit}: {outcome:?}"
        );
    }
}

#[test]
fn a_429_now_and_then_is_no_rate_limit() {
    for (share, rate) in [(0.01, 16.0), (0.01, 40.0), (0.02, 16.0), (0.02, 40.0)] {
        let errors = (share, Answer::TooManyRequests);
        let outcome = run::<Ours>(&case(rate, &[Store { errors, ..FAR }], 300.0));
        assert!(outcome.latest < 10.0, "{share} of {rate}: {outcome:?}");
    }
}

#[test]
fn a_large_scrape_goes_to_a_far_store_at_once_but_crowds_no_slow_one() {
    let scrapes = |store| Case {
        burst: 150,
        ..case(10.0, &[store], 300.0)
    };
    let far = run::<Ours>(&scrapes(Store {
        round_trip: 0.15,
        ..FAR
    }));
    assert!(far.latest < 1.5, "{far:?}");
    let slow = run::<Ours>(&scrapes(Store {
        round_trip: 0.03,
        capacity: 20.0,
        ..FAR
    }));
    assert!(slow.wait_max < 0.5, "{slow:?}");
}
