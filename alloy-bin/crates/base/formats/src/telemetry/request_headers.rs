//! [`RequestHeaders`]: the headers of the request that has brought a message, such as its tenant.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The parts of a header's name that mark a credential.
const CREDENTIALS: [&str; 6] = ["auth", "cookie", "key", "password", "secret", "token"];

/// The headers of a request without its credentials. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct RequestHeaders(Arc<BTreeMap<String, String>>);

impl RequestHeaders {
    /// Keeps these headers. The values of one name are joined with commas, as in HTTP.
    pub fn new<'h>(headers: impl IntoIterator<Item = (&'h str, &'h str)>) -> Self {
        let mut kept = BTreeMap::<_, String>::new();
        for (name, value) in headers {
            if !RequestHeaders::is_credential(name) {
                let joined = kept.entry(name.to_ascii_lowercase()).or_default();
                joined.extend([if joined.is_empty() { "" } else { "," }, value]);
            }
        }
        RequestHeaders(Arc::new(kept))
    }

    /// Returns true if a header of this name may have a credential.
    pub fn is_credential(name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        CREDENTIALS.iter().any(|part| name.contains(part))
    }

    /// Returns the value of a header, unless it is empty. The name has to be in lower case.
    pub fn find(&self, name: &str) -> Option<&str> {
        let value = self.0.get(name).map(String::as_str);
        value.filter(|value| !value.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_left_out_and_repeated_headers_are_joined() {
        let all = [
            ("Tenant", "a"),
            ("tenant", "b"),
            ("X-Api-Key", "k"),
            ("authorization", "p"),
            ("zone", ""),
        ];
        let headers = RequestHeaders::new(all);
        assert_eq!(headers.find("tenant"), Some("a,b"));
        for name in ["x-api-key", "authorization", "zone"] {
            assert_eq!(headers.find(name), None, "{name}");
        }
    }
}
