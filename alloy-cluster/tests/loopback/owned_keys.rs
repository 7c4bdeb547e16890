//! The keys of a member and their changes, with gossip and with a list.

use std::time::Duration;

use alloy_cluster::{Key, MemberList, Membership, OwnedKeys, Rendezvous, Ring, Sharder};
use tokio::time::timeout;

use crate::{PATIENCE, start};

const KEYS: Key = 50;

fn owned(members: impl Membership) -> OwnedKeys {
    OwnedKeys::new(members, (0..KEYS).map(|key| (key, key)))
}

#[tokio::test]
async fn a_member_that_joins_and_leaves_moves_the_same_keys_there_and_back() {
    let (a, _a_driver) = start("a", vec![]).await;
    let mut of_a = owned(a.clone());
    assert_eq!(of_a.changed().await.gained, Vec::from_iter(0..KEYS));

    let (b, _b_driver) = start("b", vec![a.node().address.to_string()]).await;
    let mut of_b = owned(b);
    let taken = of_b.changed().await.gained;
    let change = timeout(PATIENCE, of_a.changed()).await.expect("b joins");
    assert_eq!((&change.lost, change.gained.len()), (&taken, 0));
    assert_eq!(of_a.items().count() + taken.len(), KEYS as usize);

    of_b.leave().await;
    // A death takes longer to notice.
    let change = timeout(Duration::from_secs(1), of_a.changed()).await;
    assert_eq!(change.expect("b says goodbye").gained, taken);
}

#[tokio::test]
async fn a_member_owns_keys_only_while_the_list_names_it() {
    let list = MemberList::new("a");
    let mut mine = owned(list.clone()).with_sharder(Ring::new());
    assert_eq!(mine.changed().await.gained, [0; 0]);

    list.set(["b", "a"]);
    let view = list.view();
    let share = |sharder: &dyn Sharder| {
        Vec::from_iter((0..KEYS).filter(|key| sharder.owner(*key, &view) == Some(0)))
    };
    assert_ne!(share(&Ring::new()), share(&Rendezvous));
    assert_eq!(mine.changed().await.gained, share(&Ring::new()));

    list.set(["a", "b"]);
    assert!(timeout(Duration::ZERO, mine.changed()).await.is_err());
    list.set(["b"]);
    assert_eq!(mine.changed().await.lost, share(&Ring::new()));
}

#[tokio::test]
async fn a_replaced_item_is_lost_and_gained() {
    let list = MemberList::new("a");
    list.set(["a"]);
    let mut mine = OwnedKeys::new(list, [(1, "kept"), (2, "old"), (3, "removed")]);
    mine.changed().await;
    mine.set_items([(1, "kept"), (2, "new"), (4, "added")]);
    let change = mine.changed().await;
    assert_eq!(change.lost, ["old", "removed"]);
    assert_eq!(change.gained, ["new", "added"]);
}
