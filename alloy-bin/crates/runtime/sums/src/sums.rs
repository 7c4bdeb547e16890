//! [`Sums`]: this member's parts of the sums of one component.

use std::collections::HashMap;
use std::sync::Arc;

use crate::buckets::{Buckets, Resolution};
use crate::budgets::{Budgets, Presence};
use crate::kinds::{Addition, Kind};
use crate::plan::{PlannedSum, Unsummed};
use crate::written::Written;
use alloy_formats::telemetry::{Labels, Metadata};

/// The memory of a sum beside its labels and its buckets.
const SUM_BYTES: usize = size_of::<Sum>() + 64;

/// The time for which a series without samples keeps its last value. Queries look back as far.
pub(crate) const MEMORY_MS: i64 = 300_000;

/// The index of a sum. It is valid while the sum has an input or a holder.
pub(crate) type SumId = u32;

/// All sums.
#[derive(Default)]
pub(crate) struct Sums {
    all: Vec<Option<Sum>>,
    free: Vec<SumId>,
    by_labels: HashMap<Labels, SumId>,
    bytes: usize,
    /// The first time after all samples and markers that were written.
    free_ms: i64,
}

/// The sums that a write is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Due {
    All,
    /// Those whose most frequent target has this interval, and those without targets.
    Interval(i64),
    /// The gauges of targets that have just moved, and the counters that end with them.
    ///
    /// IMPORTANT: PromQL extrapolates by the mean distance of samples, so a further one makes the rate of a counter too low.
    Moved,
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
    pub(crate) family: Option<Arc<Metadata>>,
    /// True if a target of the sum has moved since its last sample.
    pub(crate) has_moved: bool,
    /// True if the next write is for this sum.
    pub(crate) is_due: bool,
    inputs: u32,
    /// The series that have left their pages, and keep the room of the sum.
    holders: u32,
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
    Ended,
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
        planned: &PlannedSum,
        mut birth: Birth,
        bytes_max: usize,
    ) -> Result<SumId, Unsummed> {
        let PlannedSum {
            labels,
            kind,
            family,
        } = planned;
        birth.time_ms = birth.time_ms.max(self.free_ms);
        if let Some(id) = self.by_labels.get(labels).copied() {
            let sum = self.sum(id);
            if matches!(sum.life, Life::Ended) {
                sum.life = Life::New(birth);
            }
            if sum.inputs == 0 && sum.kind != *kind {
                (sum.kind, sum.total, sum.family) = (*kind, None, None);
            }
            if sum.kind != *kind {
                return Err(Unsummed::OtherType);
            }
            if family.is_some() && sum.family != *family {
                sum.family.clone_from(family);
            }
            return Ok(id);
        }
        let sum = Sum {
            labels: labels.clone(),
            kind: *kind,
            total: None,
            group: 0,
            is_sent: false,
            family: family.clone(),
            has_moved: false,
            is_due: false,
            inputs: 0,
            holders: 0,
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

    pub(crate) fn get(&self, id: SumId) -> &Sum {
        self.all[id as usize]
            .as_ref()
            .expect("a sum lives as long as its inputs")
    }

    pub(crate) fn contains(&self, labels: &Labels) -> bool {
        self.by_labels.contains_key(labels)
    }

    /// Returns a number above all IDs.
    pub(crate) fn id_end(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of sums that are written.
    pub(crate) fn written(&self) -> usize {
        let all = self.all.iter().flatten();
        all.filter(|sum| matches!(sum.life, Life::Written)).count()
    }

    /// Chooses the sums for the next write. `intervals_ms` has the interval of each ID, unless all have the same.
    pub(crate) fn choose(&mut self, due: Due, intervals_ms: &[i64]) {
        for (id, entry) in self.all.iter_mut().enumerate() {
            let Some(sum) = entry else { continue };
            sum.is_due = match due {
                Due::All => true,
                Due::Interval(due_ms) => {
                    sum.inputs == 0 || intervals_ms.get(id).is_none_or(|own_ms| *own_ms == due_ms)
                }
                Due::Moved => sum.has_moved && (sum.inputs == 0 || !sum.is_counter()),
            };
        }
    }

    /// Writes a sample of each chosen sum, and ends those without inputs. The caller has added the values of gauges.
    /// `waiting_run` is the first run that has had no scrape.
    pub(crate) fn write(&mut self, waiting_run: u64, budgets: &mut Budgets, out: &mut Written) {
        (self.bytes, self.free_ms) = (0, out.end_ms());
        for (id, entry) in (0..).zip(&mut self.all) {
            let Some(sum) = entry else { continue };
            if sum.is_due {
                sum.write(waiting_run, out);
            }
            if matches!(sum.life, Life::Ended) && sum.holders == 0 {
                sum.withdraw(budgets);
                self.by_labels.remove(&sum.labels);
                self.free.push(id);
                *entry = None;
            } else {
                self.bytes += sum.bytes();
            }
        }
    }

    /// Begins a counter of native histograms anew if all its series are finer. To queries that is a reset, so its total
    /// has to be written before.
    pub(crate) fn refine(&mut self, id: SumId, of_inputs: Resolution) {
        if let Some(Total::Histogram(total)) = &mut self.sum(id).total
            && let Some(refined) = total.refined(of_inputs)
        {
            **total = refined;
        }
    }
}

impl Sum {
    pub(crate) fn is_counter(&self) -> bool {
        self.kind.addition == Addition::Increases
    }

    pub(crate) fn inputs(&self) -> u32 {
        self.inputs
    }

    pub(crate) fn add_input(&mut self, budgets: &mut Budgets) {
        if self.is_sent && self.inputs == 0 {
            budgets.of(self.group).change_to(Presence::Living);
        }
        self.inputs += 1;
    }

    pub(crate) fn remove_input(&mut self, budgets: &mut Budgets) {
        self.inputs -= 1;
        if self.is_sent && self.inputs == 0 {
            budgets.of(self.group).change_to(Presence::Ended);
        }
    }

    pub(crate) fn hold(&mut self) {
        self.holders += 1;
    }

    /// Ends a [`Sum::hold`]. A sum that has ended loses its room with the last one.
    pub(crate) fn release(&mut self, budgets: &mut Budgets) {
        self.holders -= 1;
        if self.holders == 0 && matches!(self.life, Life::Ended) {
            self.withdraw(budgets);
        }
    }

    /// Adds an increase or a value. Like PromQL, a maximum or a minimum ignores NaN.
    #[inline]
    pub(crate) fn add_number(&mut self, number: f64) {
        match (&mut self.total, self.kind.addition) {
            (Some(Total::Number(total)), Addition::Max) => *total = total.max(number),
            (Some(Total::Number(total)), Addition::Min) => *total = total.min(number),
            (Some(Total::Number(total)), _) => *total += number,
            _ => self.total = Some(Total::Number(number)),
        }
    }

    pub(crate) fn add_histogram(&mut self, buckets: Buckets) {
        match &mut self.total {
            Some(Total::Histogram(total)) => total.add(buckets),
            _ => self.total = Some(Total::Histogram(Box::new(buckets))),
        }
    }

    /// Gives the sum room in the budget of a group, unless it has some.
    pub(crate) fn admit(&mut self, group: u64, budgets: &mut Budgets) {
        if !std::mem::replace(&mut self.is_sent, true) {
            self.group = group;
            budgets.of(self.group).add(self.presence(), 1);
        }
    }

    /// Takes that room away.
    pub(crate) fn withdraw(&mut self, budgets: &mut Budgets) {
        if std::mem::take(&mut self.is_sent) {
            budgets.of(self.group).remove(self.presence(), 1);
        }
    }

    /// Takes the room away if no series needs it.
    pub(crate) fn withdraw_if_unused(&mut self, budgets: &mut Budgets) {
        if self.inputs == 0 && self.holders == 0 {
            self.withdraw(budgets);
        }
    }

    fn presence(&self) -> Presence {
        match self.inputs {
            0 => Presence::Ended,
            _ => Presence::Living,
        }
    }

    fn write(&mut self, waiting_run: u64, out: &mut Written) {
        let is_counter = self.is_counter();
        // A gauge has no value if its targets are left to other members.
        let goes_on = self.inputs > 0 && self.is_sent && self.total.is_some();
        match self.life {
            Life::Ended => return,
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
            out.add_marker(self);
        }
        if !is_counter || !goes_on {
            self.total = None;
        }
        // A new gauge that waits for a scrape is written when that has come.
        self.has_moved &= !is_written;
        if self.inputs == 0 {
            self.life = Life::Ended;
        } else if !self.is_sent || is_written && !goes_on {
            out.dropped += usize::from(!self.is_sent);
            self.life = Life::New(Birth {
                time_ms: out.end_ms(),
                after_run: 0,
            });
        }
    }

    fn bytes(&self) -> usize {
        let buckets = match &self.total {
            Some(Total::Histogram(buckets)) => buckets.bytes(),
            _ => 0,
        };
        bytes_of_sum(&self.labels) + buckets
    }
}

/// Returns the memory of a sum without buckets.
pub(crate) fn bytes_of_sum(labels: &Labels) -> usize {
    SUM_BYTES + labels.as_ref().packed().len()
}
