//! Tests of what is kept beside the last page: its memory, refused markers, and the copy for a crash.

use super::*;

#[test]
fn a_page_may_grow_only_while_there_is_memory_for_its_series() {
    let page = |name: &str, series: usize| -> String {
        (0..series)
            .map(|number| format!("room_{name}_{number} 1\n"))
            .collect()
    };
    let is_taken = |target: &Target, page: &str, pool: &StatePool| {
        let reading = Reading {
            target: &TargetLabels::new([]),
            format: Format::Text(TextFormat::Prometheus),
            policy: Policy::default(),
            rules: &SeriesRules::default(),
            own: &["up"],
            lane: 0,
            time_ms: 10,
        };
        let found = target.series.read(
            &mut Body::plain(page.as_bytes()),
            reading,
            &mut Counts::default(),
        );
        target.series.check_room(&found.unwrap(), pool).is_ok()
    };
    let (mut target, pool) = (Target::new(), StatePool::new(80 * LINE_BYTES));
    assert!(is_taken(&target, &page("a", 70), &pool));
    assert!(!is_taken(&target, &page("a", 71), &pool));
    target.follow(Some(&page("a", 70)));
    let mut others = pool.share();
    others.set(2 * pool.bytes());
    assert!(!is_taken(&target, &page("a", 71), &pool));
    assert!(is_taken(&target, &page("b", 70), &pool), "it does not grow");
    assert!(
        is_taken(&Target::new(), &page("a", 70), &pool),
        "the lines are shared"
    );
    assert!(!is_taken(&Target::new(), &page("b", 1), &pool));
}

#[test]
fn refused_markers_come_later_unless_their_series_is_back() {
    let mut target = Target::new();
    target.follow(Some("a 1\nb 1\nc 1\n"));
    target.follow(Some("a 1\n"));
    target.series.owe_markers(&target.batch);
    target.follow(Some("a 1\nc 1\n"));
    let mut markers = SampleBatch::default();
    for _ in 0..2 {
        target
            .series
            .add_owed_markers(&target.batch, 20, &mut markers);
    }
    let markers: Vec<_> = markers
        .iter()
        .map(|it| {
            (
                it.labels.get("__name__"),
                it.timestamp_ms,
                it.value.to_bits(),
            )
        })
        .collect();
    assert_eq!(markers, [(Some("b"), 20, STALE_NAN.to_bits())]);
}

#[test]
fn a_copy_has_the_series_that_go_on() {
    let mut owner = Target::new();
    owner.follow(Some("a 1\nb 1\nc 1\n"));
    let revision = owner.series.revision();
    owner.follow(Some("a 2\nb 2\nc 2\n"));
    assert_eq!(owner.series.revision(), revision);
    owner.follow(Some("a 1\nc 1\nd 1\n"));
    assert_ne!(owner.series.revision(), revision);
    let successor = |bytes_max| Target {
        series: KnownSeries::inherit(&owner.series.copy(bytes_max)),
        ..Target::new()
    };
    assert_eq!(successor(1000).scrape("a 1\n"), owner_after_the_same_page());
    assert_eq!(successor(0).scrape("a 1\n"), Target::new().scrape("a 1\n"));
}

fn owner_after_the_same_page() -> String {
    let mut owner = Target::new();
    owner.follow(Some("a 1\nc 1\nd 1\n"));
    owner.scrape("a 1\n")
}
