//! The resolver for host names. It uses the system's resolver (`getaddrinfo`: /etc/hosts, search
//! domains, nsswitch).
//!
//! The system's resolver blocks its thread, for minutes if the DNS servers do not answer. So the
//! lookups have their own threads, and nothing else has to wait for them. Callers that need the
//! same name share one lookup. A name that no caller waits for any more is skipped.

use std::collections::{HashMap, HashSet, VecDeque};
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper_util::client::legacy::connect::dns::Name;
use tokio::sync::watch;
use tower_service::Service;

/// The most lookups at a time, each in its own thread. A thread ends when no name is waiting.
const THREADS_MAX: usize = 256;
/// The number of threads that are reserved for names whose last lookup was fast. So a zone whose
/// servers do not answer does not delay other names.
const THREADS_FOR_QUICK: usize = 64;
/// The time after which a lookup counts as slow.
const QUICK: Duration = Duration::from_secs(1);
/// The most names that can wait, and the most that are remembered as slow. A configuration with its
/// targets has far fewer.
const NAMES_MAX: usize = 1 << 16;

/// The result of a lookup, shared by all callers.
type Answer = Result<Arc<[SocketAddr]>, Arc<io::Error>>;
type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// The resolver of all clients in the process.
#[derive(Clone)]
pub(super) struct Names(Arc<Lookups>);

/// The resolver of hyper's connector. It has the address that every name leads to, if there is one.
#[derive(Clone)]
pub(super) struct Resolver(pub(super) Option<IpAddr>);

struct Lookups {
    lookup: Box<Lookup>,
    limits: Limits,
    state: Mutex<State>,
}

struct Limits {
    threads: usize,
    threads_for_quick: usize,
    quick: Duration,
}

#[derive(Default)]
struct State {
    /// All names that callers wait for, including those whose lookup is running.
    wanted: HashMap<Arc<str>, watch::Sender<Option<Answer>>>,
    quick: VecDeque<Arc<str>>,
    slow: VecDeque<Arc<str>>,
    /// Names whose last lookup was slow.
    were_slow: HashSet<Arc<str>>,
    threads: usize,
    threads_with_slow: usize,
}

impl Names {
    pub(super) fn system() -> Self {
        static SYSTEM: LazyLock<Names> = LazyLock::new(|| {
            let lookup = |name: &str| Ok((name, 0).to_socket_addrs()?.collect());
            let limits = Limits {
                threads: THREADS_MAX,
                threads_for_quick: THREADS_FOR_QUICK,
                quick: QUICK,
            };
            Names::new(Box::new(lookup), limits)
        });
        SYSTEM.clone()
    }

    /// Creates a resolver that finds these addresses for every name.
    #[cfg(test)]
    pub(super) fn fixed(addresses: Vec<SocketAddr>) -> Self {
        let limits = Limits {
            threads: 1,
            threads_for_quick: 0,
            quick: QUICK,
        };
        Names::new(Box::new(move |_| Ok(addresses.clone())), limits)
    }

    fn new(lookup: Box<Lookup>, limits: Limits) -> Self {
        Names(Arc::new(Lookups {
            lookup,
            limits,
            state: Mutex::default(),
        }))
    }

    /// Returns the addresses of a name. Dropping the future cancels the request.
    pub(super) async fn find(
        self,
        name: Arc<str>,
    ) -> Result<std::vec::IntoIter<SocketAddr>, Arc<io::Error>> {
        let mut answer = self.0.want(name)?;
        let answer = answer
            .wait_for(Option::is_some)
            .await
            .map(|answer| answer.clone());
        let addresses = answer
            .ok()
            .flatten()
            .unwrap_or_else(|| Err(failed("the lookup has ended")))?;
        Ok(Vec::from(&*addresses).into_iter())
    }
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = Arc<io::Error>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        match self.0 {
            Some(ip) => Box::pin(std::future::ready(Ok(
                vec![SocketAddr::new(ip, 0)].into_iter()
            ))),
            None => Box::pin(Names::system().find(name.as_str().into())),
        }
    }
}

impl Lookups {
    /// Adds the name to its queue, unless it is there already, and starts a thread if possible.
    fn want(
        self: &Arc<Self>,
        name: Arc<str>,
    ) -> Result<watch::Receiver<Option<Answer>>, Arc<io::Error>> {
        let mut state = self.state();
        if let Some(wanted) = state.wanted.get(&name) {
            return Ok(wanted.subscribe());
        }
        if state.wanted.len() >= NAMES_MAX {
            return Err(failed("too many names wait for the system's resolver"));
        }
        let (sender, receiver) = watch::channel(None);
        state.wanted.insert(name.clone(), sender);
        let is_slow = state.were_slow.contains(&name);
        if is_slow {
            state.slow.push_back(name)
        } else {
            state.quick.push_back(name)
        }
        if state.threads < self.limits.threads {
            let lookups = self.clone();
            match std::thread::Builder::new()
                .name("lookup".to_owned())
                .spawn(move || lookups.work())
            {
                Ok(_) => state.threads += 1,
                // Another thread will process the name.
                Err(_) if state.threads > 0 => {}
                Err(error) => {
                    // Threads end only when no name is waiting, so this is the only name.
                    state.wanted.clear();
                    state.quick.clear();
                    state.slow.clear();
                    return Err(failed(&format!(
                        "cannot start a thread that looks up names: {error}"
                    )));
                }
            }
        }
        Ok(receiver)
    }

    /// Processes the queues until there is no name that this thread may look up.
    fn work(&self) {
        let mut state = self.state();
        while let Some((name, is_slow)) = self.next(&mut state) {
            state.threads_with_slow += usize::from(is_slow);
            drop(state);
            let begun = Instant::now();
            let answer = (self.lookup)(&name).map(Arc::from).map_err(Arc::new);
            let took = begun.elapsed();
            state = self.state();
            state.threads_with_slow -= usize::from(is_slow);
            if took < self.limits.quick {
                state.were_slow.remove(&name);
            } else if state.were_slow.len() < NAMES_MAX {
                state.were_slow.insert(name.clone());
            }
            if let Some(wanted) = state.wanted.remove(&name) {
                wanted.send_replace(Some(answer));
            }
        }
        state.threads -= 1;
    }

    /// Returns the next name that a caller still waits for. The flag is true if its last lookup was slow.
    fn next(&self, state: &mut State) -> Option<(Arc<str>, bool)> {
        loop {
            let (name, is_slow) = match state.quick.pop_front() {
                Some(name) => (name, false),
                None if state.threads_with_slow + self.limits.threads_for_quick
                    >= self.limits.threads =>
                {
                    return None;
                }
                None => (state.slow.pop_front()?, true),
            };
            if state
                .wanted
                .get(&name)
                .is_some_and(|wanted| wanted.receiver_count() > 0)
            {
                return Some((name, is_slow));
            }
            state.wanted.remove(&name);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn failed(why: &str) -> Arc<io::Error> {
    Arc::new(io::Error::other(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(20);

    /// Creates a resolver that blocks on names beginning with `silent` until the test releases
    /// them. Also returns the list of names that were looked up.
    fn resolver(limits: Limits) -> (Names, mpsc::Sender<()>, Arc<Mutex<Vec<String>>>) {
        let (open, gate) = mpsc::channel::<()>();
        let gate = Mutex::new(gate);
        let asked: Arc<Mutex<Vec<String>>> = Arc::default();
        let seen = asked.clone();
        let lookup = move |name: &str| {
            seen.lock().unwrap().push(name.to_owned());
            if name.starts_with("silent") {
                gate.lock().unwrap().recv().unwrap();
            }
            Ok(vec![SocketAddr::from(([127, 0, 0, 1], 0))])
        };
        (Names::new(Box::new(lookup), limits), open, asked)
    }

    async fn answer(mut wanted: watch::Receiver<Option<Answer>>) -> usize {
        let answer = tokio::time::timeout(PATIENCE, wanted.wait_for(Option::is_some))
            .await
            .unwrap();
        answer.unwrap().clone().unwrap().unwrap().len()
    }

    #[tokio::test]
    async fn a_name_is_looked_up_once_for_all_and_never_for_nobody() {
        let limits = Limits {
            threads: 1,
            threads_for_quick: 0,
            quick: QUICK,
        };
        let (names, open, asked) = resolver(limits);
        let want = |name: &str| names.0.want(name.into()).unwrap();
        let (first, second) = (want("silent"), want("silent"));
        // The only thread is busy, so these names wait.
        drop(want("given up"));
        let last = want("last");
        open.send(()).unwrap();
        assert_eq!(
            (
                answer(first).await,
                answer(second).await,
                answer(last).await
            ),
            (1, 1, 1)
        );
        assert_eq!(*asked.lock().unwrap(), ["silent", "last"]);
        open.send(()).unwrap();
        assert_eq!(answer(want("silent")).await, 1, "nothing is remembered");
    }

    #[tokio::test]
    async fn names_that_were_slow_leave_threads_for_others() {
        // With these limits, every name counts as slow after its first lookup.
        let limits = Limits {
            threads: 2,
            threads_for_quick: 1,
            quick: Duration::ZERO,
        };
        let (names, open, _) = resolver(limits);
        let want = |name: &str| names.0.want(name.into()).unwrap();
        let slow = ["silent 1", "silent 2", "silent 3"];
        for name in slow {
            open.send(()).unwrap();
            answer(want(name)).await;
        }
        let waiting = slow.map(want);
        assert_eq!(answer(want("new")).await, 1);
        assert!(waiting.iter().all(|wanted| wanted.borrow().is_none()));
        for wanted in waiting {
            open.send(()).unwrap();
            assert_eq!(answer(wanted).await, 1);
        }
    }
}
