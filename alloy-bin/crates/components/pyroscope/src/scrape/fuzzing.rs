//! The entry of the fuzz target.

use bytes::Bytes;

use super::increase::Increase;
use crate::receive_http::push;
use alloy_system::memory::Budget;

/// Reads the bytes as a push and as a profile. The increase between two equal profiles is a profile again.
pub fn check_profile(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    let _ = (push::from_protobuf(&bytes), push::from_json(&bytes));
    let increase = || Increase::new(&["alloc_objects", "alloc_space"]);
    let memory = || Budget::shared().reservation().at_most(64 << 20);
    let mut first = increase();
    if first.since_last(&bytes, &mut memory()).is_ok()
        && let Some(added) = first
            .since_last(&bytes, &mut memory())
            .expect("it was read before")
    {
        increase()
            .since_last(&added, &mut Budget::shared().reservation())
            .expect("our own profile");
    }
}
