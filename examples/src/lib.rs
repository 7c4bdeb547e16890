//! Programs that use both libraries or the agent; see the folder.

/// Runs the examples of the guide as doc tests. They are here, because a library's package has no guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/embed-alloy-wal.md")]
struct WalGuide;

/// Does the same for the guide of the other library.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/embed-alloy-cluster.md")]
struct ClusterGuide;

/// The code on the first screen of the README.
///
/// ```
/// # use {alloy_cluster::*, alloy_wal::Log, std::sync::Arc, std::time::Duration, tokio::signal::ctrl_c};
/// # async fn fetch(_url: &str, _page: u8) -> Vec<u8> { Vec::new() }
/// # fn now_ms() -> u64 { 0 }
/// # async fn run(cluster: Cluster, urls: Vec<String>, log: Arc<Log>) -> Result<(), Box<dyn std::error::Error>> {
/// async fn poll(url: String, state: KeyState, stop: StopSignal, log: Arc<Log>) {
///     let mut page = state.bytes().map_or(0, |bytes| bytes[0]); // from the last owner
///     while !stop.is_requested_within(Duration::from_secs(1)).await {
///         if log.append_written(&[&fetch(&url, page).await], now_ms()).is_ok() {
///             page += 1;
///             state.save(vec![page]).unwrap(); // moves with the URL, survives restarts
///         }
///     }
/// }
/// let items = urls.into_iter().map(|url| (Key::of(&url), url)); // each runs on one member
/// let worker = Worker::with_items(cluster, "feeds", items).with_store(StateFolder::open("states")?);
/// worker.run(move |url, state, stop| poll(url, state, stop, log.clone()), ctrl_c()).await?;
/// # Ok(())
/// # }
/// ```
#[cfg(doctest)]
struct Readme;
