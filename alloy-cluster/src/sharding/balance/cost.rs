//! [`Cost`]: the smoothed cost of one key, and its noise.

use std::time::Duration;

/// Number of samples over which the mean is smoothed. After 18 samples, it has followed a change by 91 %.
const MEAN_SAMPLES: u8 = 8;
/// Number of samples over which the variance is smoothed. The smoothed mean is as exact as a plain mean of that many.
const VARIANCE_SAMPLES: u8 = 2 * MEAN_SAMPLES - 1;
/// Two successive samples that differ from the mean by more than this share, and by more than this many standard
/// deviations, are a new level. Noise of 20 % stays below the share.
const STEP_SHARE: f32 = 0.3;
const STEP_DEVIATIONS: f32 = 3.0;
/// The mean product of two successive differences of independent samples, in variances.
const PRODUCT_VARIANCES: f32 = 1.44;

/// The cost of a key per second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Cost {
    pub(super) mean: f32,
    /// The variance of the samples, estimated from products of successive differences (bipower variation). A single
    /// step in the cost does not raise it.
    pub(super) variance: f32,
    pub(super) last: f32,
    pub(super) last_difference: f32,
    pub(super) samples: u8,
    /// The seconds between two reports of the key; 0 if its work is counted as it happens.
    pub(super) interval_seconds: f32,
    /// The sum and the number of the reports since the last sample.
    pub(super) pending: f32,
    pub(super) reports: u16,
}

impl Cost {
    pub(crate) fn per_second(&self) -> f64 {
        f64::from(self.mean)
    }

    pub(crate) fn scaled(mut self, factor: f32) -> Self {
        self.mean *= factor;
        self.last *= factor;
        self
    }

    /// Returns the variance of the mean.
    pub(super) fn uncertainty(&self) -> f64 {
        f64::from(self.variance) / f64::from(self.samples.max(1))
    }

    /// Notes the cost of one interval.
    pub(crate) fn set(&mut self, amount: f64, interval: Duration) {
        self.interval_seconds = interval.as_secs_f32().max(0.001);
        self.pending += bounded(amount / f64::from(self.interval_seconds));
        self.reports = self.reports.saturating_add(1);
    }

    /// Counts work that was just done.
    pub(crate) fn add(&mut self, amount: f64) {
        self.interval_seconds = 0.0;
        self.pending += bounded(amount);
    }

    /// Turns the reports of the elapsed time into a sample.
    pub(crate) fn sample(&mut self, elapsed: Duration) {
        let (pending, reports) = (
            std::mem::take(&mut self.pending),
            std::mem::take(&mut self.reports),
        );
        if self.interval_seconds == 0.0 {
            self.observe(pending / elapsed.as_secs_f32());
        } else if reports > 0 {
            self.observe(pending / f32::from(reports));
        }
    }

    fn observe(&mut self, sample: f32) {
        let difference = if self.samples == 0 {
            0.0
        } else {
            sample - self.last
        };
        let step = (STEP_SHARE * self.mean).max(STEP_DEVIATIONS * self.variance.sqrt());
        let is_step =
            sample.min(self.last) > self.mean + step || sample.max(self.last) < self.mean - step;
        if self.samples >= 2 {
            let product = (difference * self.last_difference).abs() / PRODUCT_VARIANCES;
            self.variance += (product - self.variance) / f32::from(self.samples - 1);
        }
        if is_step {
            (self.mean, self.samples) = (self.last, 1);
        }
        self.samples = (self.samples + 1).min(VARIANCE_SAMPLES);
        self.mean += (sample - self.mean) / f32::from(self.samples.min(MEAN_SAMPLES));
        (self.last, self.last_difference) = (sample, difference);
    }
}

/// Returns a cost whose sums and squares stay finite. Negative numbers and NaN count as 0.
pub(super) fn bounded(amount: f64) -> f32 {
    if amount > 0.0 {
        amount.min(1e12) as f32
    } else {
        0.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn after(samples: impl IntoIterator<Item = f64>) -> Cost {
        let mut cost = Cost::default();
        for sample in samples {
            cost.set(sample, SECOND);
            cost.sample(SECOND);
        }
        cost
    }

    #[test]
    fn a_step_is_followed_within_three_samples_and_is_no_noise() {
        for level in [0.0, 50.0, 200.0, 10_000.0] {
            let cost = after([100.0; 30].into_iter().chain([level; 3]));
            assert_eq!((cost.per_second(), cost.uncertainty()), (level, 0.0));
        }
    }

    #[test]
    fn noise_is_smoothed_and_measured() {
        let cost = after([80.0, 120.0, 100.0].repeat(20));
        assert!((97.0..103.0).contains(&cost.per_second()), "{cost:?}");
        assert!((3.0..7.0).contains(&cost.uncertainty().sqrt()), "{cost:?}");
    }

    #[test]
    fn a_reported_cost_stays_and_a_counted_one_falls_without_work() {
        let (mut reported, mut counted) = (Cost::default(), Cost::default());
        reported.set(300.0, 30 * SECOND);
        counted.add(40.0);
        for cost in [&mut reported, &mut counted] {
            cost.sample(4 * SECOND);
            assert_eq!(cost.per_second(), 10.0);
            (0..30).for_each(|_| cost.sample(4 * SECOND));
        }
        assert!(
            reported.per_second() == 10.0 && counted.per_second() < 0.1,
            "{counted:?}"
        );
    }

    #[test]
    fn impossible_costs_stay_finite() {
        let cost = after([f64::NAN, f64::INFINITY, -1.0, f64::MAX, 0.0, f64::MAX]);
        assert!(
            cost.per_second().is_finite() && cost.uncertainty().is_finite(),
            "{cost:?}"
        );
    }
}
