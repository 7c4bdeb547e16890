//! Programs that use both libraries or the agent; see the folder.
// Only `.ci/run` sets `released_docs`.
#![allow(unexpected_cfgs)]

// Only an example uses the agent, but a dependency for development cannot be optional.
#[cfg(feature = "agent")]
use alloy_bin as _;

/// Runs the examples of the guide as doc tests. They are here, because a library's package has no guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/embed-alloy-wal.md")]
struct WalGuide;

/// Does the same for the guide of the other library.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/embed-alloy-cluster.md")]
struct ClusterGuide;

/// Runs the programs in the docs of the last release, which `.ci/run` takes from git.
#[cfg(all(doctest, released_docs))]
#[doc = include_str!(concat!(env!("ALLOY_TEST_RELEASED_DOCS"), "/programs.md"))]
struct LastRelease;

/// Runs the README's example of the libraries twice in one folder. The second run continues after the rows of the first.
///
/// ```
/// # use std::sync::Mutex;
/// # static STORED: Mutex<Vec<(Key, u64)>> = Mutex::new(Vec::new());
/// # async fn read_mark(key: Key) -> std::io::Result<u64> {
/// #     Ok(STORED.lock().unwrap().iter().rfind(|(other, _)| *other == key).map_or(0, |(_, id)| *id))
/// # }
/// # async fn read_rows(_table: &str, last: u64) -> std::io::Result<Vec<(u64, String)>> {
/// #     Ok(vec![(last + 1, "a row".to_owned())])
/// # }
/// # async fn store(records: Vec<alloy_cluster::Outgoing>) -> bool {
/// #     STORED.lock().unwrap().extend(records.iter().map(|record| (record.key, record.position.unwrap())));
/// #     true
/// # }
/// # async fn ctrl_c() {
/// #     let enough = STORED.lock().unwrap().len() + 6;
/// #     let wait = async { while STORED.lock().unwrap().len() < enough { tokio::time::sleep(Duration::from_millis(50)).await } };
/// #     tokio::time::timeout(Duration::from_secs(60), wait).await.expect("rows arrive");
/// # }
/// use alloy_cluster::{Key, Output, Pipeline, StableKey, StopSignal};
/// use std::{error::Error, time::Duration};
///
/// async fn follow(table: &str, output: Output, stop: StopSignal) -> Result<(), Box<dyn Error + Send + Sync>> {
///     let mut last = read_mark(output.key()).await?; // the last id that the sink has
///     while !stop.is_requested_within(Duration::from_millis(100)).await {
///         let rows = read_rows(table, last).await?; // the next pairs of id and content
///         last = rows.last().map_or(last, |(id, _)| *id);
///         output.append_at(rows).await?; // after an error, the job starts again
///     }
///     Ok(())
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let folder = tempfile::tempdir()?;
/// # std::env::set_current_dir(&folder)?;
/// # let (name, address, members) = ("a", ([127, 0, 0, 1], 0).into(), [""; 0]);
/// # for _ in 0..2 {
/// let pipeline = Pipeline::builder("tables", "data") // a name, and a folder for all files
///     .with_node(name, address)
///     .with_join(members)
///     .with_positions() // each record carries its id
///     .build(["orders", "users"].map(|table| (Key::of(table), table)))
///     .await?;
/// pipeline.try_run(follow, store, ctrl_c()).await?; // `store` gets each table's rows in order
/// # }
/// # let stored = STORED.lock().unwrap();
/// # let rows = stored.iter().filter(|(key, _)| *key == Key::of("users")).map(|(_, row)| *row);
/// # assert!(rows.clone().count() > 3 && rows.zip(1..).all(|(row, next)| row == next), "{stored:?}");
/// # Ok(())
/// # }
/// ```
#[cfg(doctest)]
struct Readme;
