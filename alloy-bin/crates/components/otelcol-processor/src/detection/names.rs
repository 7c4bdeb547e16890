//! The name of the machine, from the kernel, from `/etc/hosts` or from DNS.

use std::net::IpAddr;
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use tokio::time::timeout;

use super::system::read;
use alloy_config::{ConversionError, FromValue, Value};

/// The time that DNS has for an answer. After that, the next source is asked.
const PATIENCE: Duration = Duration::from_secs(2);

/// A source of the machine's name.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Source {
    /// The host name that the kernel has.
    Os,
    /// The full name in `/etc/hosts` or DNS.
    Dns,
    /// The canonical name in DNS.
    Cname,
    /// The name that DNS has for the machine's address.
    Lookup,
}

impl FromValue for Source {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("os", Source::Os),
            ("dns", Source::Dns),
            ("cname", Source::Cname),
            ("lookup", Source::Lookup),
        ];
        ConversionError::one_of(value, &choices)
    }

    fn told(&self) -> Option<String> {
        let name = match self {
            Source::Os => "os",
            Source::Dns => "dns",
            Source::Cname => "cname",
            Source::Lookup => "lookup",
        };
        Some(format!("{name:?}"))
    }
}

/// Returns the name from the first source that has one.
pub(super) async fn machine_name(sources: &[Source]) -> Result<String, String> {
    let host = read("/proc/sys/kernel/hostname");
    if host.is_empty() {
        return Err("the kernel has no host name".to_owned());
    }
    let mut troubles = Vec::new();
    for source in sources {
        let found = match source {
            Source::Os => return Ok(host),
            Source::Dns => match in_hosts(&read("/etc/hosts"), &host) {
                Some(name) => return Ok(name),
                None => timeout(PATIENCE, canonical(&host)).await,
            },
            Source::Cname => timeout(PATIENCE, canonical(&host)).await,
            Source::Lookup => timeout(PATIENCE, reverse(&host)).await,
        };
        match found {
            Ok(Ok(name)) => return Ok(name),
            Ok(Err(error)) => troubles.push(error),
            Err(_) => troubles.push(format!("DNS has not answered within {PATIENCE:?}")),
        }
    }
    Err(format!(
        "no source of hostname_sources knows the name of {host:?}: {}",
        troubles.join("; ")
    ))
}

/// Returns the first name of the line that contains the host's name.
fn in_hosts(text: &str, host: &str) -> Option<String> {
    text.lines().find_map(|line| {
        let line = line.split('#').next().unwrap_or_default();
        let mut names = line.split_ascii_whitespace().skip(1);
        let first = names.next()?;
        (first == host || names.any(|name| name == host)).then(|| first.to_owned())
    })
}

fn resolver() -> Result<TokioResolver, String> {
    let builder =
        TokioResolver::builder_tokio().map_err(|error| format!("resolv.conf: {error}"))?;
    builder.build().map_err(|error| error.to_string())
}

/// Returns the name and the addresses at the end of the aliases of a name.
async fn resolve(resolver: &TokioResolver, host: &str) -> Result<(String, Vec<IpAddr>), String> {
    let mut trouble = String::new();
    for kind in [RecordType::A, RecordType::AAAA] {
        match resolver.lookup(host, kind).await {
            Ok(found) => {
                let records = found
                    .answers()
                    .iter()
                    .filter_map(|record| match &record.data {
                        RData::A(address) => {
                            Some((record.name.to_string(), IpAddr::from(address.0)))
                        }
                        RData::AAAA(address) => {
                            Some((record.name.to_string(), IpAddr::from(address.0)))
                        }
                        _ => None,
                    });
                let (names, addresses): (Vec<String>, Vec<IpAddr>) = records.unzip();
                if let Some(name) = names.first() {
                    return Ok((name.trim_end_matches('.').to_owned(), addresses));
                }
            }
            Err(error) => trouble = error.to_string(),
        }
    }
    Err(format!("DNS has no address of {host:?}: {trouble}"))
}

async fn canonical(host: &str) -> Result<String, String> {
    Ok(resolve(&resolver()?, host).await?.0)
}

async fn reverse(host: &str) -> Result<String, String> {
    let resolver = resolver()?;
    for address in resolve(&resolver, host).await?.1 {
        let Ok(found) = resolver.lookup(Name::from(address), RecordType::PTR).await else {
            continue;
        };
        let names = found
            .answers()
            .iter()
            .filter_map(|record| match &record.data {
                RData::PTR(name) => Some(name.to_string().trim_end_matches('.').to_owned()),
                _ => None,
            });
        if let Some(name) = names.into_iter().next() {
            return Ok(name);
        }
    }
    Err(format!("DNS has no name for the addresses of {host:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_name_of_a_line_is_the_full_one() {
        const HOSTS: &str = "127.0.0.1\tlocalhost\n# 10.0.0.9 old.example one\n10.0.0.1  one.example.com one # me\n::1 two\n";
        let check = |host: &str, expected: Option<&str>| {
            assert_eq!(in_hosts(HOSTS, host).as_deref(), expected, "{host}");
        };
        check("one", Some("one.example.com"));
        check("one.example.com", Some("one.example.com"));
        check("two", Some("two"));
        check("three", None);
        check("me", None);
    }

    #[tokio::test]
    async fn the_kernel_always_knows_a_name() {
        assert_eq!(
            machine_name(&[Source::Os]).await,
            Ok(read("/proc/sys/kernel/hostname"))
        );
    }
}
