//! Programs that use both libraries or the agent; see the folder.

/// Runs the examples of the guide as doc tests. They are here, because a library's package has no guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/embed-alloy-wal.md")]
struct WalGuide;

/// Does the same for the guide of the other library.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/embed-alloy-cluster.md")]
struct ClusterGuide;

/// Runs the README's example of the libraries. It continues a feed at page 255, and ends with as
/// many records as its state says.
///
/// ```
/// # use alloy_cluster::*;
/// # use alloy_wal::{Appender, Inspection, Log, Options};
/// # use std::{sync::Arc, thread, time::Duration};
/// # static FETCHED: tokio::sync::Notify = tokio::sync::Notify::const_new();
/// # async fn fetch(_url: &str, page: u64) -> Vec<u8> {
/// #     if page == 256 { FETCHED.notify_one() }
/// #     page.to_string().into_bytes()
/// # }
/// # async fn ctrl_c() {
/// #     tokio::time::timeout(Duration::from_secs(60), FETCHED.notified()).await.expect("page 256 follows");
/// # }
/// # fn now_ms() -> u64 { 0 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let folder = tempfile::tempdir()?;
/// # std::env::set_current_dir(&folder)?;
/// # let urls = vec!["feed".to_owned()];
/// # let saved = (Key::of(&urls[0]), Version { term: 1, sequence: 1 }, 255u64.to_le_bytes().to_vec().into());
/// # StateFolder::open("states")?.save(&[saved], &[])?;
/// # let listen: std::net::SocketAddr = ([127, 0, 0, 1], 0).into();
/// # let (cluster, driver) = bind(ClusterConfig::new("test", Node::new("a", listen)), listen, LinkListen::Own).await?;
/// # tokio::spawn(driver.run());
/// async fn poll(url: String, state: KeyState, stop: StopSignal, wal: Appender) {
///     let saved = state.bytes().and_then(|bytes| bytes.first_chunk().copied());
///     let mut page = saved.map_or(0, u64::from_le_bytes); // from the last owner
///     while !stop.is_requested_within(Duration::from_secs(1)).await {
///         let entry = fetch(&url, page).await;
///         if state.may_act() && wal.append(&[&entry], now_ms()).await.is_ok() {
///             page += 1; // only after the entry is durable
///             state.save(page.to_le_bytes().to_vec()).unwrap(); // moves with the URL
///         }
///     }
/// }
/// let (wal, writer) = Appender::new(Arc::new(Log::open("wal", Options::default())?));
/// thread::spawn(|| writer.run()); // waits for the disk, so that no task does
/// let items = urls.into_iter().map(|url| (Key::of(&url), url)); // each runs on one member
/// let worker = Worker::with_items(cluster, "feeds", items).with_store(StateFolder::open("states")?);
/// worker.run(move |url, state, stop| poll(url, state, stop, wal.clone()), ctrl_c()).await?;
/// # let (_, _, state) = StateFile::new("states".as_ref()).load()?.pop().expect("it is saved");
/// # let next = u64::from_le_bytes(state[..].try_into()?);
/// # let log = Inspection::open("wal")?;
/// # let report = log.read(&log.segments[0], &mut |_| std::ops::ControlFlow::Continue(()))?;
/// # assert!(next > 255 && report.records == next - 255, "page {next}, {report:?}");
/// # Ok(())
/// # }
/// ```
#[cfg(doctest)]
struct Readme;
