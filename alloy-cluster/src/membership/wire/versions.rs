//! The versions of the messages between members, and how two members choose one.
//!
//! A member announces its versions in its attributes. One whose highest version is below [`MEMBER_VERSION_MIN`] is refused
//! at the join (`swim/roster.rs`), so no other code asks for versions.
//!
//! Packets have the highest version that both nodes speak. A node whose versions are not known yet is addressed in the lowest one.
//! A packet of version 1 tells no other versions, and those of the versions 2 to 5 are alike.
//!
//! IMPORTANT: packets of version 1 must stay readable, because the last release greets unknown nodes with them.
//!
//! A new field or kind needs a new version, unless it does not matter who receives it.

use std::ops::RangeInclusive;

/// The versions that a node speaks, from the lowest to the highest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Versions {
    pub(crate) lowest: u8,
    pub(crate) highest: u8,
}

/// The version that each member has to speak, which is that of the last release.
pub(crate) const MEMBER_VERSION_MIN: u8 = 5;
/// The highest version that the four bits in a revision can tell.
const IN_REVISION_MAX: u8 = 16;
/// The bits of a revision that count the changes. The other bits tell the versions and the installation.
pub(crate) const REVISION_COUNTER: u32 = 0x0000_07ff;

impl Versions {
    /// The versions that this program speaks.
    pub(crate) const SPOKEN: Versions = Versions {
        lowest: 1,
        highest: 5,
    };

    /// Returns the highest version that both speak.
    pub(crate) fn common(self, other: Versions) -> Option<u8> {
        let highest = self.highest.min(other.highest);
        (highest >= self.lowest.max(other.lowest)).then_some(highest)
    }

    pub(crate) fn range(self) -> RangeInclusive<u8> {
        self.lowest..=self.highest
    }

    /// Returns the byte that tells the versions in a packet: the number of versions above that of
    /// the packet in the upper half, and the number below it in the lower half. Members of version
    /// 1 accept only 0, so a packet of version 1 tells nothing.
    pub(crate) fn beside(self, version: u8) -> u8 {
        if version == 1 {
            return 0;
        }
        let above = self.highest.saturating_sub(version).min(15);
        let below = version.saturating_sub(self.lowest).min(15);
        (above << 4) | below
    }

    /// Returns the versions that a packet tells.
    pub(crate) fn around(version: u8, beside: u8) -> Self {
        Versions {
            lowest: version.saturating_sub(beside & 15).max(1),
            highest: version.saturating_add(beside >> 4),
        }
    }

    /// Returns a revision without changes that tells the versions. Members of version 1 take the
    /// revision for a number that only grows. Their own revisions tell version 1 and no other.
    pub(crate) fn in_revision(self) -> u32 {
        let bits = |version: u8| u32::from(version.clamp(1, IN_REVISION_MAX) - 1);
        (bits(self.lowest) << 28) | (bits(self.highest) << 24)
    }

    /// Returns the versions that a revision tells.
    pub(crate) fn of_revision(revision: u32) -> Self {
        let version = |bits: u32| (bits & 15) as u8 + 1;
        Versions {
            lowest: version(revision >> 28),
            highest: version(revision >> 24),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(lowest: u8, highest: u8) -> Versions {
        Versions { lowest, highest }
    }

    #[test]
    fn two_members_use_the_highest_version_that_both_speak() {
        for (one, other, expected) in [
            (versions(1, 1), versions(1, 2), Some(1)),
            (versions(1, 2), versions(1, 2), Some(2)),
            (versions(1, 2), versions(2, 5), Some(2)),
            (versions(1, 2), versions(3, 5), None),
        ] {
            assert_eq!((one.common(other), other.common(one)), (expected, expected));
        }
    }

    #[test]
    fn packets_and_revisions_tell_the_versions() {
        for spoken in [
            versions(1, 2),
            versions(2, 2),
            versions(3, 7),
            versions(1, 16),
        ] {
            for version in spoken.lowest.max(2)..=spoken.highest {
                assert_eq!(Versions::around(version, spoken.beside(version)), spoken);
            }
            assert_eq!(spoken.in_revision() & REVISION_COUNTER, 0);
            assert_eq!(Versions::of_revision(spoken.in_revision() + 5), spoken);
        }
        // As members of version 1 write them.
        assert_eq!(Versions::around(1, 0), versions(1, 1));
        assert_eq!(Versions::of_revision(3), versions(1, 1));
    }
}
