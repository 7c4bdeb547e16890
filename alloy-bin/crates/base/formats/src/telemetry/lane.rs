//! Shared lanes. Batches of one lane reach an endpoint in their order. For a shared lane this also holds when the lane
//! moves from one member of a cluster to another.
//!
//! The mark is part of the lane's number, so it passes through every component and is stored in every record. One of
//! 65,536 other lanes has the mark by chance, and is then ordered across members without need.

/// The bits of a lane that come from its key. Two of 50,000 keys have the same ones in one of 200,000 clusters, and
/// then only share their order.
const KEY_BITS: u64 = (1 << 48) - 1;
const MARK: u64 = 0xc1a5 << 48;

/// Returns the lane for the data of a key that has one owner in the cluster at a time.
pub fn shared_lane(key: u64) -> u64 {
    MARK | lane_key(key)
}

/// Returns true for the results of [`shared_lane`].
pub fn is_shared_lane(lane: u64) -> bool {
    lane & !KEY_BITS == MARK
}

/// Returns the part of a lane that is the same whether or not the lane is shared.
pub fn lane_key(lane: u64) -> u64 {
    lane & KEY_BITS
}
