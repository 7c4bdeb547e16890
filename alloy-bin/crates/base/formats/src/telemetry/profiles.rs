//! A batch of profiles, each with its labels.

use std::sync::Arc;

use bytes::Bytes;

use super::Labels;

/// Profiles that are delivered together.
#[derive(Debug, Clone, Default)]
pub struct ProfileBatch {
    /// The profiles.
    pub profiles: Vec<Profile>,
}

/// A profile. It stays the bytes that were received.
#[derive(Debug, Clone)]
pub struct Profile {
    /// The labels. `__name__` is the type of the profile, such as `process_cpu`.
    pub labels: Labels,
    /// The time at which the profile was received, in milliseconds since the Unix epoch.
    pub taken_ms: i64,
    /// The data.
    pub content: ProfileContent,
}

/// The data of a profile.
#[derive(Debug, Clone)]
pub enum ProfileContent {
    /// A profile in the format pprof, which may be compressed with gzip.
    Pprof {
        /// The ID that the sender has given to the profile, or an empty text.
        id: Arc<str>,
        /// The profile.
        data: Bytes,
    },
    /// The request of a Pyroscope SDK to `/ingest`, in any format that Pyroscope reads.
    Ingest {
        /// The query without the parameter `name`, which the labels replace.
        query: Arc<str>,
        /// The value of `Content-Type`, or an empty text.
        content_type: Arc<str>,
        /// The body.
        body: Bytes,
    },
}

impl Profile {
    /// Returns the size of the data in bytes.
    pub fn bytes(&self) -> usize {
        match &self.content {
            ProfileContent::Pprof { data, .. } => data.len(),
            ProfileContent::Ingest { body, .. } => body.len(),
        }
    }
}

impl ProfileBatch {
    /// Returns a new batch with profiles of this batch whose labels may have changed. `outcome`
    /// returns the new labels of a profile, or `None` to leave the profile out.
    pub fn relabeled(&self, mut outcome: impl FnMut(&Labels) -> Option<Labels>) -> ProfileBatch {
        let relabeled = |profile: &Profile| {
            Some(Profile {
                labels: outcome(&profile.labels)?,
                content: profile.content.clone(),
                ..*profile
            })
        };
        ProfileBatch {
            profiles: self.profiles.iter().filter_map(relabeled).collect(),
        }
    }
}
