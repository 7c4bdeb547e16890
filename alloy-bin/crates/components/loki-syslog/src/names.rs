//! The names of senders, from the hosts file or from DNS.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::{Name, RData, RecordType};

/// The longest time for a lookup. Messages of the sender wait for it.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const HOSTS: &str = "/etc/hosts";

/// Returns the names of an address, separated by commas. As in Alloy, names from DNS end with a dot.
/// Without a name or an answer, the text is empty.
pub(crate) async fn names(address: IpAddr) -> Arc<str> {
    let hosts = tokio::fs::read_to_string(HOSTS).await.unwrap_or_default();
    let known = in_hosts(&hosts, address);
    if !known.is_empty() {
        return known.join(",").into();
    }
    // No DNS server knows this machine's own addresses.
    if address.is_loopback() || address.is_unspecified() {
        return "localhost".into();
    }
    let looked = tokio::time::timeout(LOOKUP_TIMEOUT, look(address)).await;
    looked.ok().flatten().unwrap_or_default().join(",").into()
}

/// Returns the names of an address in the text of a hosts file.
fn in_hosts(hosts: &str, address: IpAddr) -> Vec<&str> {
    let lines = hosts.lines().map(|line| line.split('#').next().unwrap_or_default().split_whitespace());
    let own = lines.filter_map(|mut words| (words.next()?.parse() == Ok(address)).then_some(words));
    own.flatten().collect()
}

async fn look(address: IpAddr) -> Option<Vec<String>> {
    let resolver = TokioResolver::builder_tokio().ok()?.build().ok()?;
    let found = resolver.lookup(Name::from(address), RecordType::PTR).await.ok()?;
    let name = |data: &RData| if let RData::PTR(name) = data { Some(name.to_string()) } else { None };
    Some(found.answers().iter().filter_map(|record| name(&record.data)).collect())
}

/// The names of the latest senders of datagrams.
pub(crate) struct SenderNames {
    names: HashMap<IpAddr, (Arc<str>, u64)>,
    most: usize,
    /// The number of uses so far. The sender whose last use is the oldest is forgotten first.
    uses: u64,
}

impl SenderNames {
    pub(crate) fn new(most: usize) -> Self {
        SenderNames { names: HashMap::new(), most, uses: 0 }
    }

    pub(crate) async fn names(&mut self, address: IpAddr) -> Arc<str> {
        self.uses += 1;
        if let Some((names, last)) = self.names.get_mut(&address) {
            *last = self.uses;
            return names.clone();
        }
        let found = names(address).await;
        if self.names.len() >= self.most {
            let oldest = self.names.iter().min_by_key(|(_, (_, last))| *last).map(|(address, _)| *address);
            oldest.and_then(|oldest| self.names.remove(&oldest));
        }
        self.names.insert(address, (found.clone(), self.uses));
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_the_hosts_file_are_found() {
        let hosts = "127.0.0.1 localhost # own\n# 10.0.0.1 no\n10.0.0.1\tweb  web.example\n10.0.0.1 other\n";
        assert_eq!(in_hosts(hosts, [10, 0, 0, 1].into()), ["web", "web.example", "other"]);
        assert_eq!(in_hosts(hosts, [10, 0, 0, 2].into()), [""; 0]);
    }

    #[tokio::test]
    async fn this_machine_has_a_name_without_dns() {
        assert!(names([127, 0, 0, 1].into()).await.contains("localhost"));
        assert_eq!(&*names([127, 9, 9, 9].into()).await, "localhost");
    }
}
