//! A hash of the values by which a server tells one sender from another.

use http::HeaderMap;
use http::header::USER_AGENT;
use sha2::{Digest as _, Sha256};

use crate::options::{Credentials, HttpClientOptions, Text};

impl HttpClientOptions {
    /// Returns a hash of a `place`, the `headers` of its requests, and the credentials, as text. Of a file only the path
    /// counts, because tokens are renewed in it.
    pub fn sender_hash(&self, place: &str, headers: &HeaderMap) -> String {
        let mut hash = Sha256::new();
        let mut add = |bytes: &[u8]| {
            hash.update((bytes.len() as u64).to_le_bytes());
            hash.update(bytes);
        };
        // These texts have all names and paths, and no secret.
        add(format!("{place} {:?} {:?}", self.credentials, self.aws).as_bytes());
        #[cfg(feature = "cloud")]
        if let Some(identity) = &self.identity {
            add(format!("{identity:?}").as_bytes());
        }
        let secret = match &self.credentials {
            Credentials::Basic { password: text, .. } | Credentials::Typed { text, .. } => {
                Some(text)
            }
            Credentials::None | Credentials::OAuth2(_) => None,
        };
        for text in [secret, self.connection.tls.certificate.as_ref()] {
            add(match text {
                Some(Text::Given(secret)) => secret.expose().as_bytes(),
                Some(Text::File(path)) => path.as_os_str().as_encoded_bytes(),
                None => &[],
            });
        }
        if let Credentials::OAuth2(options) = &self.credentials {
            let values = options.endpoint_params.values();
            values.for_each(|value| add(value.expose().as_bytes()));
        }
        let all = headers.iter().chain(&self.headers);
        let mut all: Vec<_> = all.filter(|(name, _)| *name != USER_AGENT).collect();
        all.sort_by_key(|(name, _)| name.as_str());
        for (name, value) in all {
            add(name.as_str().as_bytes());
            add(value.as_bytes());
        }
        hex::encode(hash.finalize())
    }
}
