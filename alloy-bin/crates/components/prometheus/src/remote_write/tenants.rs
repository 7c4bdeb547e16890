//! [`Tenants`]: divides a batch by the label that `tenant_label` names.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use alloy_delivery::Piece;
use alloy_formats::telemetry::{
    ByGroup, KnownSamples, Labels, LabelsRef, Lanes, Partition, SampleBatch, salted_lane,
};
use alloy_system::{Condition, Fault, Reason};

pub(super) const INVALID_TENANT: Reason = Reason::lost(
    "invalid_tenant",
    "dropped samples whose tenant is no valid name",
    "Correct the label that `tenant_label` names: a tenant has at most 150 bytes, no control characters, and no blanks around it.",
);

/// `alloy doctor` lists this only if all members have it, because the others may have all targets with the label.
const NO_TENANTS: Fault = Fault::notice(
    "Label without series",
    "no series has had the label that `tenant_label` names, so all go to the endpoint's own tenant",
    "Correct the name, or keep the label in the rules that come before.",
);

/// The name of a tenant. `None` is the endpoint's own.
pub(super) type Tenant = Option<Arc<str>>;

/// The tenants of one endpoint.
pub(super) struct Tenants {
    label: Arc<str>,
    /// The tenants in the groups of each source.
    known: Mutex<Lanes<ByGroup<Division>>>,
    /// The notice that no series has the label. `None`: one has had it.
    unused: Mutex<Option<Condition>>,
}

/// The parts of a group, each with its tenant.
struct Division {
    tenants: Vec<Tenant>,
    partition: Partition,
}

impl Tenants {
    pub(super) fn new(label: &str) -> Self {
        Tenants {
            label: label.into(),
            known: Mutex::default(),
            unused: Mutex::new(Some(Condition::default())),
        }
    }

    /// Returns a batch for each tenant. Each has a lane of its own, so that no tenant waits for another.
    pub(super) fn divide(&self, batch: &SampleBatch) -> BTreeMap<Tenant, SampleBatch> {
        let mut batches = match batch.groups() {
            Some(groups) => self.divide_groups(batch, &groups),
            None => self.divide_samples(batch),
        };
        for (series, exemplars) in batch.late_exemplars() {
            let own = batches
                .entry(self.tenant(series.as_ref()).map(Arc::from))
                .or_default();
            own.add_late_exemplars(
                Labels::new(self.sent_labels(series.as_ref())),
                exemplars.clone(),
            );
        }
        self.note_use(&batches);
        for (tenant, own) in &mut batches {
            let name = Labels::new(tenant.as_deref().map(|name| ("tenant", name)));
            let salt = tenant.as_ref().map_or(0, |_| name.as_ref().fingerprint());
            own.set_lane(salted_lane(batch.lane(), salt));
            own.set_source(batch.source() ^ salt);
        }
        batches
    }

    fn note_use(&self, batches: &BTreeMap<Tenant, SampleBatch>) {
        let mut unused = self.unused.lock().unwrap_or_else(PoisonError::into_inner);
        unused.take_if(|_| batches.keys().any(Option::is_some));
        if let Some(notice) = unused.as_ref().filter(|_| !batches.is_empty()) {
            notice.raise(&NO_TENANTS, &self.label);
        }
    }

    /// Divides groups of series. Only the labels of new groups are read.
    fn divide_groups(
        &self,
        batch: &SampleBatch,
        groups: &[KnownSamples],
    ) -> BTreeMap<Tenant, SampleBatch> {
        let lock = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let mut known = lock().remove(batch.source()).unwrap_or_default();
        let (mut parts, mut divisions) = (BTreeMap::<Tenant, Vec<KnownSamples>>::new(), Vec::new());
        for group in groups {
            let Some(division) = known.take(group.series).or_else(|| self.division(group)) else {
                continue;
            };
            let split = division.tenants.iter().zip(division.partition.split(group));
            for (tenant, part) in split.filter(|(_, part)| !part.is_empty()) {
                parts.entry(tenant.clone()).or_default().push(part);
            }
            divisions.push((group.series, division));
        }
        known.put(divisions);
        lock().insert(batch.source(), known, Instant::now());
        let joined = |groups| SampleBatch::of_groups(0, groups, batch.shared_metadata().cloned());
        parts
            .into_iter()
            .map(|(tenant, groups)| (tenant, joined(groups)))
            .collect()
    }

    fn division(&self, group: &KnownSamples) -> Option<Division> {
        let (mut places, mut next) = (BTreeMap::<Tenant, Vec<u32>>::new(), 0..);
        let fits = group.for_each_part(&mut |part| {
            for (series, place) in part.iter().zip(&mut next) {
                places
                    .entry(self.tenant(series.labels).map(Arc::from))
                    .or_default()
                    .push(place);
            }
        });
        let tenants = places.keys().cloned().collect();
        let mut partition = Partition::new(places.into_values());
        if self.is_private() {
            partition = partition.without_label(self.label.clone());
        }
        fits.then_some(Division { tenants, partition })
    }

    fn divide_samples(&self, batch: &SampleBatch) -> BTreeMap<Tenant, SampleBatch> {
        let mut batches = BTreeMap::<Option<&str>, SampleBatch>::new();
        for sample in batch.iter() {
            let own = batches
                .entry(self.tenant(sample.labels))
                .or_insert_with(|| {
                    let mut own = SampleBatch::default();
                    batch
                        .metadata()
                        .iter()
                        .for_each(|one| own.add_metadata(one.clone()));
                    own
                });
            own.push(
                self.sent_labels(sample.labels),
                sample.timestamp_ms,
                sample.value,
            );
            if let Some(extras) = sample.extras {
                own.add_extras(extras.clone());
            }
        }
        batches
            .into_iter()
            .map(|(tenant, own)| (tenant.map(Arc::from), own))
            .collect()
    }

    fn tenant<'a>(&self, series: LabelsRef<'a>) -> Option<&'a str> {
        series.get(&self.label)
    }

    fn sent_labels<'a>(&self, series: LabelsRef<'a>) -> impl Iterator<Item = (&'a str, &'a str)> {
        series
            .iter()
            .filter(|(name, _)| !self.is_private() || *name != &*self.label)
    }

    /// Returns true if the label only names the tenant, and is not sent.
    fn is_private(&self) -> bool {
        self.label.starts_with("__")
    }
}

/// Returns true if a header carries this name unchanged. A server would remove blanks around it, and so choose another tenant.
pub(super) fn is_valid(tenant: &str) -> bool {
    Piece::tenant_header(tenant).is_some()
        && tenant.trim() == tenant
        && !tenant.contains(char::is_control)
}
