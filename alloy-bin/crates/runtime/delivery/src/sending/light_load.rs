//! Keeps samples fresh at a load that one lane could send. Prometheus fills one request then, and several lanes would each wait
//! that many times as long. So when they have a full request together, the one with the oldest record sends what it has.

use std::sync::Arc;
use std::time::Duration;

use super::lane::Lane;

/// The shortest wait that is cut short. A busy agent fills its requests in this time, and the deadline of a cluster ends sooner.
const WAIT_MIN: Duration = Duration::from_secs(1);

/// Returns the lane that should not wait for more records. It has waited for half of the deadline, so the requests at most double.
pub(super) fn due_lane(
    lanes: &[Option<Arc<Lane>>],
    items_max: usize,
    deadline: Duration,
) -> Option<&Arc<Lane>> {
    let lanes = || lanes.iter().flatten();
    let waiting = lanes().filter_map(|lane| Some((lane.waiting_since()?, lane)));
    let (since, oldest) = waiting.min_by_key(|(since, _)| *since)?;
    if since.elapsed() < WAIT_MIN.max(deadline / 2) {
        return None;
    }
    let items: usize = lanes().map(|lane| lane.items_up_to(items_max)).sum();
    (items >= items_max).then_some(oldest)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::extra_requests::TenantRequests;
    use super::super::lane::Pending;
    use super::*;
    use crate::Piece;

    /// Gives each lane a record of this size, the last lane first. Returns the index of the lane that is due after the wait.
    async fn due(sizes: [u32; 3], waited_ms: u64, deadline_ms: u64) -> Option<usize> {
        let requests = TenantRequests::new(1, Duration::from_secs(1));
        let lanes = sizes.map(|_| Some(Arc::new(Lane::new(requests.clone()))));
        for (lane, items) in lanes.iter().zip(sizes).rev() {
            tokio::time::advance(Duration::from_millis(1)).await;
            let piece = Piece {
                lane: 0,
                items,
                newest_ms: 0,
                tenant: None,
                origin: None,
                series: None,
                body: Bytes::new(),
            };
            lane.as_ref().unwrap().push(Pending::new(0, 0, piece));
        }
        tokio::time::advance(Duration::from_millis(waited_ms)).await;
        let due = due_lane(&lanes, 2000, Duration::from_millis(deadline_ms))?;
        lanes.iter().flatten().position(|one| Arc::ptr_eq(one, due))
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_lane_is_due_when_all_have_a_full_request() {
        assert_eq!(due([1000, 900, 100], 2500, 5000).await, Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn lanes_wait_with_less_data_and_after_a_short_time() {
        assert_eq!(due([1000, 900, 99], 4900, 5000).await, None);
        assert_eq!(due([1000, 900, 100], 2400, 5000).await, None);
        assert_eq!(due([1000, 900, 100], 290, 300).await, None);
    }
}
