//! Decides which parts of a refused request are sent alone. The request is halved again and again,
//! so that one bad series among thousands is found with about twenty requests. The number of
//! requests is limited, because sometimes an endpoint refuses everything.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::Piece;
use super::lane::Pending;
use super::options::Form;

/// Maximum number of requests that one refused request may cost. Finding one bad series among 2,000
/// takes 2 x 11 requests, wherever it is.
const REQUESTS_MAX: usize = 128;
/// The limit after splitting has repeatedly saved nothing: enough to notice when that changes.
const REQUESTS_MIN: usize = 2;

/// Number of additional requests that are allowed for each part that is taken: if many series are
/// bad, continuing is worth its requests as long as it saves others.
const EARNED: usize = 2;
const EARNED_MAX: usize = 512;

/// Number of requests that splitting may cost now. It is halved each time splitting saves nothing,
/// and reset to the maximum when it saves something.
pub(super) struct Patience(AtomicUsize);

impl Default for Patience {
    fn default() -> Self {
        Patience(AtomicUsize::new(REQUESTS_MAX))
    }
}

impl Patience {
    fn learn(&self, has_saved: bool) {
        let requests = self.0.load(Ordering::Relaxed);
        let next = if has_saved { REQUESTS_MAX } else { (requests / 2).max(REQUESTS_MIN) };
        self.0.store(next, Ordering::Relaxed);
    }
}

/// The parts of one refused request that still have to be sent, in order.
pub(super) struct Apart<'p> {
    patience: &'p Patience,
    /// The parts; the last one is sent next. The number beside each part is how many requests are
    /// reserved for the parts after it.
    rest: Vec<(Vec<Pending>, usize)>,
    requests: usize,
    earned: usize,
    has_saved: bool,
}

impl<'p> Apart<'p> {
    pub(super) fn new(patience: &'p Patience) -> Self {
        let requests = patience.0.load(Ordering::Relaxed);
        Apart { patience, rest: Vec::new(), requests, earned: 0, has_saved: false }
    }

    /// The next part to send, and the number of requests that are reserved for the parts after it.
    pub(super) fn next(&mut self) -> Option<(Vec<Pending>, usize)> {
        self.rest.pop()
    }

    /// Notes that a part was taken.
    pub(super) fn taken(&mut self) {
        self.has_saved = true;
        if self.earned < EARNED_MAX {
            self.earned += EARNED;
            self.requests += EARNED;
        }
    }

    /// Notes that a part was refused. Its halves are sent next if it can be split and enough
    /// requests are left; otherwise the part is returned. With `is_free` the halves do not count.
    pub(super) fn refused(
        &mut self,
        mut part: Vec<Pending>,
        kept: usize,
        is_free: bool,
        form: &Form,
    ) -> Result<(), Vec<Pending>> {
        if is_free {
            self.requests += 2;
        }
        let free = self.requests.saturating_sub(kept);
        if free < 2 {
            return Err(part);
        }
        let right = match part.len() {
            0 => return Err(part),
            1 => match halves(part.remove(0), form) {
                Ok([left, right]) => {
                    part.push(left);
                    vec![right]
                }
                Err(whole) => return Err(vec![whole]),
            },
            records => part.split_off(records / 2),
        };
        self.requests -= 2;
        // The right half can use the requests that the left half does not need.
        let for_right = (free - 2) / 4;
        self.rest.push((right, kept));
        self.rest.push((part, kept + for_right));
        Ok(())
    }

    /// Ends the splitting after all parts were sent, and adjusts the limit for the next request.
    pub(super) fn end(self) {
        self.patience.learn(self.has_saved);
    }
}

/// Splits one record into two parts. The record is acknowledged with the second part.
#[allow(clippy::result_large_err, reason = "what cannot be split is given back as it is")]
fn halves(pending: Pending, form: &Form) -> Result<[Pending; 2], Pending> {
    let Some([left, right]) = (form.split)(&pending.piece.body) else { return Err(pending) };
    let piece =
        |part: alloy_formats::Part| Piece { body: part.body, items: part.items, ..pending.piece.clone() };
    let left = Pending { position: None, piece: piece(left), since: pending.since, _room: None };
    Ok([left, Pending { piece: piece(right), ..pending }])
}
