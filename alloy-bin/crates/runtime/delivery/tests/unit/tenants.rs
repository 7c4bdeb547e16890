//! Tests of several tenants in one log.

use std::sync::Mutex;

use async_trait::async_trait;

use super::store::Store;
use super::*;
use alloy_formats::telemetry::Origin;

async fn world() -> (World, Store) {
    let mut world = World::new().await;
    world.options.policy = world.options.policy.with_tenants();
    let store = Store::of(&mut world).await;
    (world, store)
}

fn of(tenant: &str, piece: Piece) -> Piece {
    Piece {
        tenant: Some(tenant.into()),
        ..piece
    }
}

#[tokio::test]
async fn tenants_that_take_turns_get_full_requests() {
    let (world, store) = world().await;
    let outbox = world.open().await;
    let pieces: Vec<Piece> = (0..200)
        .map(|time| of(&format!("t{}", time % 10), record("test", 7, time)))
        .collect();
    outbox.accept(&pieces).await.unwrap();
    let sending = send(&outbox);
    store.has(200).await;
    sending.stop().await;
    assert_eq!(store.requests(), 20);
    assert!(
        store
            .stored()
            .iter()
            .all(|sample| sample.tenant == format!("t{}", sample.time % 10))
    );
    store.assert_order();
}

#[tokio::test]
async fn tenants_whose_backlog_is_larger_than_the_memory_delay_no_other_and_lose_nothing() {
    let (mut world, store) = world().await;
    world.options.batching.in_flight_bytes = 16 << 10;
    world.options.batching.deadline = Duration::from_millis(5);
    store.refuse(|sample| match &*sample.tenant {
        "limited" => Some((429, "")),
        "broken" => Some((503, "")),
        _ => None,
    });
    let outbox = world.open().await;
    let sending = send(&outbox);
    for tenants in [["limited", "broken"], ["quiet", "calm"]] {
        let pieces =
            (0..300).flat_map(|time| tenants.map(|tenant| of(tenant, record("test", 7, time))));
        outbox.accept(&pieces.collect::<Vec<_>>()).await.unwrap();
    }
    store.has(600).await;
    store.refuse(|_| None);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    assert_eq!(
        (
            store.stored().len(),
            count(&outbox.figures().rejected_items)
        ),
        (1200, 0)
    );
    store.assert_order();
}

#[tokio::test]
async fn a_name_that_the_store_can_never_take_is_refused_unless_a_reload_can_correct_it() {
    const NAME: &str = "tenant ID 'Team Blue' contains unsupported character ' '";
    let cases = [
        (Some("Team Blue"), NAME, 10),
        (Some("Team Blue"), "invalid password", 0),
        (None, NAME, 0),
    ];
    for (tenant, text, lost) in cases {
        let (world, store) = world().await;
        store.refuse(move |_| Some((401, text)));
        let outbox = world.open().await;
        let piece = |time| Piece {
            tenant: tenant.map(Into::into),
            ..record("test", 7, time)
        };
        let pieces = Vec::from_iter((0..10).map(piece));
        outbox.accept(&pieces).await.unwrap();
        let sending = send(&outbox);
        store.gets(if lost > 0 { 1 } else { 5 }).await;
        store.refuse(|_| None);
        bounded(outbox.endpoint_log.delivered()).await;
        sending.stop().await;
        let refused = &outbox.figures().rejected_by_reason[Rejection::Tenant as usize];
        assert_eq!(
            (count(refused), store.stored().len() as u64),
            (lost, 10 - lost)
        );
    }
}

/// Allows everything, and notes the batches that it takes as proof for all earlier ones.
#[derive(Debug, Default)]
struct Progress(Mutex<Vec<u64>>);

#[async_trait]
impl Clearance for Progress {
    fn accepted(&self, _: &Origin) {}

    fn withdrawn(&self, _: &Origin) {}

    fn waits(&self, _: &Origin) {}

    fn try_clear(&self, _: &Origin) -> Option<Clear> {
        Some(Clear::Send)
    }

    async fn clear(&self, origin: &Origin) -> Clear {
        self.delivered(origin);
        Clear::Send
    }

    fn delivered(&self, origin: &Origin) {
        let mut batches = self.0.lock().unwrap();
        batches.push(origin.sequence);
        batches.dedup();
    }
}

/// The next owner of the file would otherwise skip the lines of the tenant that is behind.
#[tokio::test]
async fn the_progress_in_a_shared_file_does_not_pass_a_tenant_that_is_behind() {
    let (mut world, store) = world().await;
    let progress = Arc::new(Progress::default());
    world.options.clearance = Some(progress.clone());
    world.options.batching.deadline = Duration::ZERO;
    store.refuse(|sample| (sample.tenant == "limited").then_some((429, "")));
    let outbox = world.open().await;
    for (sequence, tenant) in (0..).zip(["limited", "quiet", "quiet"]) {
        let (component, batch) = ("files".into(), Bytes::from_static(b"batch"));
        let origin = Some(Origin {
            component,
            key: 1,
            tenure: 1,
            sequence,
            base_ns: sequence as i64,
            batch,
        });
        outbox
            .accept(&[of(
                tenant,
                Piece {
                    origin,
                    ..record("test", 7, sequence as i64)
                },
            )])
            .await
            .unwrap();
    }
    let sending = send(&outbox);
    wait_for_count(&outbox, |metrics| &metrics.sent_items, 2).await;
    store.gets(store.requests() + 10).await;
    assert!(
        progress
            .0
            .lock()
            .unwrap()
            .iter()
            .all(|sequence| *sequence == 0),
        "{progress:?}"
    );
    store.refuse(|_| None);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    assert_eq!(*progress.0.lock().unwrap(), [0, 1, 2]);
}

#[tokio::test]
async fn a_failing_tenant_leaves_a_shared_file_only_if_it_would_stop_another_one_in_it() {
    for (file_of_other, aside) in [(1, 100), (2, 0)] {
        let (mut world, store) = world().await;
        world.options.clearance = Some(Arc::new(Progress::default()));
        world.options.batching.deadline = Duration::ZERO;
        store.refuse(|sample| (sample.tenant == "limited").then_some((429, "")));
        let outbox = world.open().await;
        let batch = |tenant, key, sequence: u64| Piece {
            origin: Some(Origin {
                component: "files".into(),
                key,
                tenure: 1,
                sequence,
                base_ns: sequence as i64,
                batch: Bytes::from_static(b"batch"),
            }),
            ..of(tenant, record("test", 7, sequence as i64))
        };
        let limited = (0..200 - aside).map(|sequence| batch("limited", 1, sequence));
        let quiet = (200..300).map(|sequence| batch("quiet", file_of_other, sequence));
        let pieces = Vec::from_iter(limited.chain(quiet));
        outbox.accept(&pieces).await.unwrap();
        let sending = send(&outbox);
        store.has(100).await;
        store.gets(store.requests() + 60).await;
        eventually("its lines have moved or stay", async || {
            (outbox.sender.set_aside().items() == aside).then_some(())
        })
        .await;
        store.refuse(|_| None);
        store.has(pieces.len()).await;
        sending.stop().await;
        store.assert_order();
    }
}

/// A record can come from another member, or from an older version, so the sender itself has to check its tenant.
#[tokio::test]
async fn a_record_never_goes_out_without_the_header_of_its_tenant() {
    let (world, store) = world().await;
    let outbox = world.open().await;
    for (number, tenant) in (0..).zip(["zürich", "line\nend", " ", "bern"]) {
        let piece = of(tenant, record("test", 1, number));
        outbox.accept(&[piece]).await.unwrap();
    }
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    let mut tenants = Vec::from_iter(store.stored().into_iter().map(|sample| sample.tenant));
    tenants.sort();
    assert_eq!(tenants, ["bern", "zürich"]);
    assert_eq!(count(&outbox.figures().rejected_items), 2);
}

/// Clears the batches of a file below this number, as if the others could not be announced.
#[derive(Debug)]
struct Announced(u64);

#[async_trait]
impl Clearance for Announced {
    fn accepted(&self, _: &Origin) {}

    fn withdrawn(&self, _: &Origin) {}

    fn waits(&self, _: &Origin) {}

    fn try_clear(&self, origin: &Origin) -> Option<Clear> {
        (origin.sequence < self.0).then_some(Clear::Send)
    }

    async fn clear(&self, _: &Origin) -> Clear {
        Clear::Send
    }

    fn delivered(&self, _: &Origin) {}
}

#[tokio::test]
async fn a_slow_tenant_of_a_shared_file_is_named_only_if_the_others_wait_for_it() {
    for (announced, is_named) in [(256, true), (u64::MAX, false)] {
        let (mut world, store) = world().await;
        world.options.clearance = Some(Arc::new(Announced(announced)));
        world.options.batching.deadline = Duration::ZERO;
        world.options.tenant_patience = LONG;
        store.refuse(|sample| (sample.tenant == "limited").then_some((429, "")));
        let outbox = world.open().await;
        let batch = |sequence: u64| {
            let origin = Some(Origin {
                component: "files".into(),
                key: 1,
                tenure: 1,
                sequence,
                base_ns: sequence as i64,
                batch: Bytes::from_static(b"batch"),
            });
            let piece = record("test", 7, sequence as i64);
            let tenant = if sequence == 0 { "limited" } else { "quiet" };
            of(tenant, Piece { origin, ..piece })
        };
        let pieces: Vec<Piece> = (0..300).map(batch).collect();
        outbox.accept(&pieces).await.unwrap();
        let sending = send(&outbox);
        let named = async || outbox.sender.endpoint_status().first_tenant();
        if is_named {
            assert_eq!(eventually("the others wait", named).await, "limited");
        } else {
            store.has(299).await;
            // The reader checks the tenants several times meanwhile.
            tokio::time::sleep(Duration::from_secs(3)).await;
            assert_eq!(named().await, None);
        }
        sending.crash().await;
    }
}
