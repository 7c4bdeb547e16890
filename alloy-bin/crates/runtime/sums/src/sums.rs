//! [`Sums`]: this member's parts of the sums of one component.

use std::collections::HashMap;

use crate::buckets::Buckets;
use crate::budgets::Budgets;
use crate::kinds::{Addition, Kind};
use crate::plan::Unsummed;
use crate::written::Written;
use alloy_formats::telemetry::Labels;

/// The memory of a sum beside its labels and its buckets.
const SUM_BYTES: usize = size_of::<Sum>() + 64;

/// The time for which a series without samples keeps its last value and its room in a budget. Queries look back as far.
pub(crate) const MEMORY_MS: i64 = 300_000;

/// The index of a sum. It is valid while the sum has an input.
pub(crate) type SumId = u32;

/// All sums.
#[derive(Default)]
pub(crate) struct Sums {
    all: Vec<Option<Sum>>,
    free: Vec<SumId>,
    by_labels: HashMap<Labels, SumId>,
    bytes: usize,
}

/// One series that this member writes.
pub(crate) struct Sum {
    pub(crate) labels: Labels,
    pub(crate) kind: Kind,
    /// The increases since the sum began, or the values for the next sample. `None`: nothing was added.
    pub(crate) total: Option<Total>,
    /// The group whose budget the sum counts for.
    pub(crate) group: u64,
    /// True if the sum has room in that budget.
    pub(crate) is_sent: bool,
    inputs: u32,
    life: Life,
}

/// The value of a sum.
pub(crate) enum Total {
    Number(f64),
    Histogram(Box<Buckets>),
}

#[derive(Clone, Copy)]
enum Life {
    /// The sum has no sample yet.
    New(Birth),
    Written,
    /// The sum has its marker, and only keeps its room in the budget.
    Ended {
        since_ms: i64,
    },
}

/// The beginning of a sum.
#[derive(Clone, Copy)]
pub(crate) struct Birth {
    pub(crate) time_ms: i64,
    /// The number of the last run that had started. Values are incomplete until all runs up to it have had a scrape.
    pub(crate) after_run: u64,
}

impl Sums {
    /// Returns a sum, which is created if it fits into `bytes_max`. It ends with the next write unless it gets an input.
    pub(crate) fn find(
        &mut self,
        (labels, kind): &(Labels, Kind),
        group: u64,
        birth: Birth,
        bytes_max: usize,
    ) -> Result<SumId, Unsummed> {
        if let Some(id) = self.by_labels.get(labels).copied() {
            let sum = self.sum(id);
            if matches!(sum.life, Life::Ended { .. }) {
                sum.life = Life::New(birth);
            }
            if sum.inputs == 0 && sum.kind != *kind {
                (sum.kind, sum.total) = (*kind, None);
            }
            return if sum.kind == *kind {
                Ok(id)
            } else {
                Err(Unsummed::OtherType)
            };
        }
        let sum = Sum {
            labels: labels.clone(),
            kind: *kind,
            total: None,
            group,
            is_sent: false,
            inputs: 0,
            life: Life::New(birth),
        };
        if self.bytes + sum.bytes() > bytes_max {
            return Err(Unsummed::NoMemory);
        }
        self.bytes += sum.bytes();
        let id = self.free.pop().unwrap_or_else(|| {
            self.all.push(None);
            self.all.len() as SumId - 1
        });
        self.all[id as usize] = Some(sum);
        self.by_labels.insert(labels.clone(), id);
        Ok(id)
    }

    #[inline]
    pub(crate) fn sum(&mut self, id: SumId) -> &mut Sum {
        self.all[id as usize]
            .as_mut()
            .expect("a sum lives as long as its inputs")
    }

    pub(crate) fn is_sent(&self, id: SumId) -> bool {
        self.all[id as usize]
            .as_ref()
            .is_some_and(|sum| sum.is_sent)
    }

    pub(crate) fn kind(&self, id: SumId) -> Option<Kind> {
        Some(self.all[id as usize].as_ref()?.kind)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of sums that are written.
    pub(crate) fn written(&self) -> usize {
        let all = self.all.iter().flatten();
        all.filter(|sum| matches!(sum.life, Life::Written)).count()
    }

    /// Writes a sample of each sum, and ends those without inputs. The caller has added the values of gauges. `waiting_run` is
    /// the first run that has had no scrape.
    pub(crate) fn write(&mut self, waiting_run: u64, budgets: &mut Budgets, out: &mut Written) {
        self.bytes = 0;
        for (id, entry) in (0..).zip(&mut self.all) {
            let Some(sum) = entry else { continue };
            sum.write(waiting_run, out);
            let keeps_room = sum.is_sent && budgets.limit.is_some();
            match sum.life {
                Life::Ended { since_ms } if !keeps_room || out.time_ms() - since_ms > MEMORY_MS => {
                    sum.withdraw(budgets);
                    self.by_labels.remove(&sum.labels);
                    self.free.push(id);
                    *entry = None;
                }
                _ => self.bytes += sum.bytes(),
            }
        }
    }
}

impl Sum {
    pub(crate) fn add_input(&mut self) {
        self.inputs += 1;
    }

    pub(crate) fn remove_input(&mut self) {
        self.inputs -= 1;
    }

    #[inline]
    pub(crate) fn add_number(&mut self, number: f64) {
        match &mut self.total {
            Some(Total::Number(total)) => *total += number,
            _ => self.total = Some(Total::Number(number)),
        }
    }

    pub(crate) fn add_histogram(&mut self, buckets: Buckets) {
        match &mut self.total {
            Some(Total::Histogram(total)) => total.add(buckets),
            _ => self.total = Some(Total::Histogram(Box::new(buckets))),
        }
    }

    /// Gives the sum room in its budget.
    pub(crate) fn admit(&mut self, budgets: &mut Budgets) {
        if !std::mem::replace(&mut self.is_sent, true) {
            budgets.of(self.group).sums += 1;
        }
    }

    /// Takes that room away.
    pub(crate) fn withdraw(&mut self, budgets: &mut Budgets) {
        if std::mem::take(&mut self.is_sent) {
            budgets.of(self.group).sums -= 1;
        }
    }

    fn write(&mut self, waiting_run: u64, out: &mut Written) {
        let is_counter = self.kind.addition == Addition::Increases;
        // A gauge has no value if its targets are left to other members.
        let goes_on = self.inputs > 0 && self.is_sent && self.total.is_some();
        match self.life {
            Life::Ended { .. } => return,
            Life::New(_) if !self.is_sent || self.total.is_none() => {}
            Life::New(birth) if is_counter => {
                out.add_zero(self, birth.time_ms);
                self.life = Life::Written;
            }
            Life::New(birth) if birth.after_run < waiting_run => self.life = Life::Written,
            Life::New(_) | Life::Written => {}
        }
        let is_written = matches!(self.life, Life::Written);
        // The last increases of a counter come before its marker.
        if is_written && (is_counter || goes_on) {
            out.add_value(self);
        }
        if is_written && !goes_on {
            out.add_marker(&self.labels);
        }
        if !is_counter || !goes_on {
            self.total = None;
        }
        let time_ms = out.time_ms();
        if self.inputs == 0 {
            self.life = Life::Ended { since_ms: time_ms };
        } else if !self.is_sent || is_written && !goes_on {
            out.dropped += usize::from(!self.is_sent);
            self.life = Life::New(Birth {
                time_ms,
                after_run: 0,
            });
        }
    }

    fn bytes(&self) -> usize {
        let buckets = match &self.total {
            Some(Total::Histogram(buckets)) => buckets.bytes(),
            _ => 0,
        };
        SUM_BYTES + self.labels.as_ref().packed().len() + buckets
    }
}
