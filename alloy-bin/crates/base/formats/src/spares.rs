//! [`Spares`]: large working memory that threads take turns with.

use std::num::NonZero;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

/// The most values that are kept: one for each processor.
static KEPT_MAX: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZero::get));
/// The uses for each kept value after which all are dropped. Otherwise they would keep the size and the number of a burst for ever.
const USES_MAX: usize = 1024;

/// The values that no thread uses now. A value for each thread would cost far more, because the work of a runtime moves
/// through all of its threads, also the idle ones.
pub struct Spares<T>(Mutex<Kept<T>>);

struct Kept<T> {
    values: Vec<T>,
    uses: usize,
}

impl<T> Spares<T> {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Spares(Mutex::new(Kept {
            values: Vec::new(),
            uses: 0,
        }))
    }

    /// Runs `work` with the value that was used last, or with a new one.
    pub fn with<R>(&self, new: impl FnOnce() -> T, work: impl FnOnce(&mut T) -> R) -> R {
        let spare = self.kept().values.pop();
        let mut value = spare.unwrap_or_else(new);
        let result = work(&mut value);
        let kept_max = *KEPT_MAX;
        let mut kept = self.kept();
        if kept.values.len() < kept_max {
            kept.values.push(value);
        }
        kept.uses += 1;
        if kept.uses >= USES_MAX * kept.values.len() {
            kept.values.clear();
            kept.uses = 0;
        }
        result
    }

    fn kept(&self) -> MutexGuard<'_, Kept<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Default for Spares<T> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_that_take_turns_use_one_value() {
        let spares = Spares::new();
        for _ in 0..3 {
            std::thread::scope(|scope| _ = scope.spawn(|| spares.with(|| 0, |uses| *uses += 1)));
        }
        assert_eq!(spares.kept().values, [3]);
    }

    #[test]
    fn the_values_of_a_burst_are_dropped_after_many_uses() {
        let spares = Spares::new();
        spares.with(|| "large", |_| spares.with(|| "large", |_| ()));
        let burst_uses = USES_MAX * spares.kept().values.len();
        let used = || spares.with(|| "small", |value| *value);
        assert!((2..burst_uses).all(|_| used() == "large"));
        assert_eq!(used(), "small");
        assert_eq!(spares.kept().values, ["small"]);
    }

    #[test]
    fn users_at_the_same_time_get_their_own_values_and_leave_few() {
        fn nest(spares: &Spares<bool>, depth: usize) {
            let work = |is_used: &mut bool| {
                assert!(!std::mem::replace(is_used, true));
                if depth > 0 {
                    nest(spares, depth - 1);
                }
            };
            spares.with(|| false, work);
        }
        let spares = Spares::new();
        nest(&spares, *KEPT_MAX + 2);
        assert_eq!(spares.kept().values.len(), *KEPT_MAX);
    }
}
