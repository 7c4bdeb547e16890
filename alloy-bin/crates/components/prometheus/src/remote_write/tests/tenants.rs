//! The records of an endpoint with `tenant_label`.

use std::collections::BTreeSet;

use super::*;
use alloy_formats::telemetry::{
    SeriesId, is_pushed_lane, is_shared_lane, pushed_lane, shared_lane,
};

/// Returns a batch with a series for each value of the label `team`.
fn batch(teams: &[&str]) -> SampleBatch {
    let mut batch = SampleBatch::new(shared_lane(7));
    for (n, team) in teams.iter().enumerate() {
        let labels = Labels::new([("__name__", "m"), ("n", &n.to_string()), ("team", team)]);
        batch.push(labels.iter(), 1000, 1.0);
    }
    batch
}

/// Returns the tenant, the number of samples and the uncompressed body of each record.
fn records(shaping: &Shaping, batch: &SampleBatch, made: &mut Made) -> Vec<(String, u32, String)> {
    let pieces = shaping.pieces(&[batch], Message::First, made);
    let lanes: BTreeSet<u64> = pieces.iter().map(|piece| piece.lane).collect();
    assert!(lanes.len() == pieces.len() && lanes.into_iter().all(is_shared_lane));
    let record = |piece: &Piece| {
        let body = alloy_formats::decompress(&piece.body).expect("it is snappy");
        let tenant = piece.tenant.as_deref().unwrap_or("-").to_owned();
        (
            tenant,
            piece.items,
            String::from_utf8_lossy(&body).into_owned(),
        )
    };
    pieces.iter().map(record).collect()
}

fn shaping(arguments: &str, external: &[(&str, &str)]) -> Shaping {
    let arguments = endpoint(arguments).expect("they are valid");
    Shaping::new(
        &arguments.endpoints[0],
        &Labels::new(external.iter().copied()),
    )
}

#[test]
fn each_tenant_gets_its_series_and_a_name_that_is_none_costs_only_its_own() {
    let long = "x".repeat(Piece::TENANT_BYTES_MAX + 1);
    let plain = batch(&["b", "", "grün", "b", "a\r\nX-Other: 1", " b", &long]);
    let mut known = plain.clone();
    known.set_series_id(SeriesId::new());
    let shaping = shaping("tenant_label = \"team\"", &[]);
    // The second batch of a group finds its division.
    for batch in [&plain, &known, &known] {
        let mut made = Made::default();
        let records = records(&shaping, batch, &mut made);
        let counts: Vec<_> = records
            .iter()
            .map(|(tenant, items, _)| (tenant.as_str(), *items))
            .collect();
        assert_eq!(counts, [("-", 1), ("b", 2), ("grün", 1)]);
        assert!(records[1].2.contains("team"));
        assert_eq!(made.invalid_tenants.map(|(samples, _)| samples), Some(3));
    }
}

#[test]
fn the_records_of_each_tenant_still_show_whether_their_samples_were_pushed() {
    let shaping = shaping("tenant_label = \"team\"", &[]);
    for lane in [shared_lane(7), pushed_lane(7)] {
        let mut batch = batch(&["a", "b", ""]);
        batch.set_lane(lane);
        let pieces = shaping.pieces(&[&batch], Message::First, &mut Made::default());
        let are_pushed = Vec::from_iter(pieces.iter().map(|piece| is_pushed_lane(piece.lane)));
        assert_eq!(are_pushed, [lane == pushed_lane(7); 3]);
    }
}

#[test]
fn the_label_may_come_from_a_rule_or_be_external_and_a_private_one_is_not_sent() {
    let rule = "tenant_label = \"__tenant_id__\"
        write_relabel_config {
            source_labels = [\"team\"]
            target_label = \"__tenant_id__\"
            replacement = \"org-$1\"
        }";
    let mut known = batch(&["a"]);
    known.set_series_id(SeriesId::new());
    for batch in [batch(&["a"]), known] {
        let of_rule = records(&shaping(rule, &[]), &batch, &mut Made::default());
        assert!(
            of_rule[0].0 == "org-a" && !of_rule[0].2.contains("__tenant"),
            "{of_rule:?}"
        );
        let external = shaping("tenant_label = \"site\"", &[("site", "eu")]);
        assert_eq!(records(&external, &batch, &mut Made::default())[0].0, "eu");
    }
}
