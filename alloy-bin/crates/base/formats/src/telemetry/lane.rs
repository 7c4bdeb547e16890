//! Shared lanes. Batches of one lane reach an endpoint in their order. For a shared lane this also holds when the lane
//! moves from one member of a cluster to another.
//!
//! The mark is part of the lane's number, so it passes through every component and is stored in every record. One of
//! 32,768 other lanes has a mark by chance, and is then ordered across members without need.

/// The bits of a lane that come from its key. Two of 50,000 keys have the same ones in one of 200,000 clusters, and
/// then only share their order.
const KEY_BITS: u64 = (1 << 48) - 1;
const MARK: u64 = 0xc1a5 << 48;
const PUSHED_MARK: u64 = 0xc1a6 << 48;

/// Returns the lane for the data of a key that has one owner in the cluster at a time.
pub fn shared_lane(key: u64) -> u64 {
    MARK | lane_key(key)
}

/// Returns the shared lane for samples that are no scrapes. Two batches with the same timestamp can have different series.
pub fn pushed_lane(key: u64) -> u64 {
    PUSHED_MARK | lane_key(key)
}

/// Returns true for the results of [`shared_lane`], and for the shared lanes of pushed samples.
pub fn is_shared_lane(lane: u64) -> bool {
    lane & !KEY_BITS == MARK || is_pushed_lane(lane)
}

/// Returns true for the results of [`pushed_lane`].
pub fn is_pushed_lane(lane: u64) -> bool {
    lane & !KEY_BITS == PUSHED_MARK
}

/// Returns the lane for a part of a lane's data, such as that of one tenant. It keeps the mark.
pub fn salted_lane(lane: u64, salt: u64) -> u64 {
    match is_shared_lane(lane) {
        true => lane ^ lane_key(salt),
        false => lane ^ salt,
    }
}

/// Returns the part of a lane that is the same whether or not the lane is shared.
pub fn lane_key(lane: u64) -> u64 {
    lane & KEY_BITS
}
