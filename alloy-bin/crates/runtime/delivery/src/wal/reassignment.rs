//! Decides which endpoint of a component gets the log of an endpoint that was removed: after a
//! correction of a URL or a name, the data in the old log goes to the endpoint that replaces the
//! old one. The log is renamed before it is opened, so that its data is sent first and in order.
//!
//! | before | after | the data in the old log |
//! | --- | --- | --- |
//! | one endpoint | the same URL, a name added | goes to it |
//! | A | B | goes to B |
//! | A, C | B, C | goes to B |
//! | A, C | B, D | goes to the one on the same host, if there is one of each on that host |
//! | A, C | C | stays, and is reported |
//! | A, C | B | stays, and is reported: B may replace either |
//!
//! A log that stays is marked, so that later changes of the configuration do not assign it.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};

use super::open_logs;
use super::unowned::{Content, MARK, Unowned, content};
use crate::EndpointBlock;
use crate::settings::block::folder;

/// The possible names of the folder of an endpoint's log.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Names {
    /// The current name.
    own: String,
    /// The name that the folder has if the endpoint has no configured name.
    by_url: String,
}

/// Assigns the logs below `storage` to the endpoints of the component. Returns the logs that
/// contain undelivered data and are assigned to no endpoint.
pub(crate) fn reassign(
    storage: &Path,
    endpoints: &[&EndpointBlock],
) -> anyhow::Result<Vec<Unowned>> {
    let wal = storage.join("wal");
    let of = || format!("cannot look for WALs in {}", wal.display());
    if !wal.try_exists().with_context(of)? {
        return Ok(Vec::new());
    }
    let names: Vec<Names> = endpoints
        .iter()
        .map(|endpoint| Names {
            own: folder(&endpoint.display_name()),
            by_url: folder(&endpoint.name_by_url()),
        })
        .collect();
    let mut left = Vec::new();
    let mut new = names.clone();
    for entry in fs::read_dir(&wal).with_context(of)? {
        let entry = entry.with_context(of)?;
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if !path.is_dir() {
            continue;
        }
        if names.iter().any(|names| names.own == name) {
            new.retain(|names| names.own != name);
            let _ = fs::remove_file(path.join(MARK));
            continue;
        }
        ensure!(
            open_logs::wait_until_closed(&path),
            "the WAL {} is still in use",
            path.display()
        );
        match content(&path) {
            Content::Other => {}
            content => left.push((name, content)),
        }
    }
    left.sort_by(|(one, _), (other, _)| one.cmp(other));
    // A marked log is assigned only to a new endpoint with exactly the same URL.
    let (known, gone): (Vec<_>, Vec<_>) = left.into_iter().partition(|(name, _)| {
        wal.join(name).join(MARK).exists() && !new.iter().any(|names| names.by_url == *name)
    });
    let gone_names: Vec<String> = gone.iter().map(|(name, _)| name.clone()).collect();
    let mut unowned = Vec::new();
    for ((name, content), replacement) in gone.iter().zip(replacements(&gone_names, &new)) {
        let path = wal.join(name);
        if let Some(replacement) = replacement {
            let to = wal.join(&replacement);
            fs::rename(&path, &to)
                .with_context(|| format!("cannot rename the WAL {}", path.display()))?;
            let _ = fs::remove_file(to.join(MARK));
            tracing::info!(
                from = name,
                to = replacement,
                "a new endpoint takes over the WAL of the one that it replaces"
            );
            continue;
        }
        match *content {
            Content::Waiting(waiting) => {
                // If the mark cannot be written, the log may be assigned at the next change, which
                // does no harm.
                let _ = fs::write(path.join(MARK), "No endpoint has this WAL.\n");
                unowned.push(Unowned { path, waiting });
            }
            // A delivered log would only use space, and could later be mistaken for the log of a
            // replaced endpoint.
            Content::Delivered => drop(fs::remove_dir_all(&path)),
            Content::Other => {}
        }
    }
    unowned.extend(known.into_iter().filter_map(|(name, content)| {
        Some(Unowned {
            waiting: content.waiting()?,
            path: wal.join(name),
        })
    }));
    Ok(unowned)
}

/// Finds the new endpoint that gets each log of a removed endpoint. The endpoint is given by its
/// folder name.
fn replacements(gone: &[String], new: &[Names]) -> Vec<Option<String>> {
    let mut replacements: Vec<Option<String>> = vec![None; gone.len()];
    let mut new: Vec<&Names> = new.iter().collect();
    // The first choice is an endpoint with the same URL that was given a name.
    for (log, replacement) in gone.iter().zip(&mut replacements) {
        if let Some(index) = new.iter().position(|names| names.by_url == *log) {
            *replacement = Some(new.remove(index).own.clone());
        }
    }
    let open: Vec<usize> = (0..gone.len())
        .filter(|index| replacements[*index].is_none())
        .collect();
    if let ([log], [names]) = (open.as_slice(), new.as_slice()) {
        replacements[*log] = Some(names.own.clone());
        return replacements;
    }
    for index in &open {
        let Some(host) = host(&gone[*index]) else {
            continue;
        };
        let before = open
            .iter()
            .filter(|other| self::host(&gone[**other]) == Some(host))
            .count();
        let after: Vec<&&Names> = new
            .iter()
            .filter(|names| self::host(&names.by_url) == Some(host))
            .collect();
        if let (1, [names]) = (before, after.as_slice()) {
            replacements[*index] = Some(names.own.clone());
        }
    }
    replacements
}

/// The host in the folder name of an endpoint without a name: `HOST_PORT-HASH`.
fn host(log: &str) -> Option<&str> {
    let (authority, hash) = log.rsplit_once('-')?;
    let is_hash = hash.len() == 8 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    let host = match authority.rsplit_once('_') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => authority,
    };
    is_hash.then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(own: &str, by_url: &str) -> Names {
        Names {
            own: own.to_owned(),
            by_url: by_url.to_owned(),
        }
    }

    #[test]
    fn what_waits_goes_to_the_endpoint_that_replaces_the_old_one_and_nowhere_by_guess() {
        let check = |gone: &[&str], new: &[(&str, &str)], expected: &[Option<&str>]| {
            let gone: Vec<String> = gone.iter().map(|name| (*name).to_owned()).collect();
            let new: Vec<Names> = new.iter().map(|(own, by_url)| names(own, by_url)).collect();
            let expected: Vec<Option<String>> = expected
                .iter()
                .map(|name| name.map(str::to_owned))
                .collect();
            assert_eq!(replacements(&gone, &new), expected, "{gone:?} {new:?}");
        };
        let (a, a2, b, b2) = (
            "a_9009-00000001",
            "a_9009-00000002",
            "b-00000003",
            "b_443-00000004",
        );
        check(&[], &[(a, a)], &[]);
        check(&[a], &[], &[None]);
        check(&[a], &[(b, b)], &[Some(b)]);
        check(&[a], &[("named", b)], &[Some("named")]);
        check(&["named"], &[(a, a)], &[Some(a)]);
        // Names are added to two endpoints whose URLs stay.
        check(&[a, b], &[("x", b), ("y", a)], &[Some("y"), Some("x")]);
        // Both endpoints have new paths; then one of them also has a new host.
        check(&[a, b], &[(b2, b2), (a2, a2)], &[Some(a2), Some(b2)]);
        check(
            &[a, b],
            &[(a2, a2), ("c-00000005", "c-00000005")],
            &[Some(a2), None],
        );
        // Two tenants on one host.
        check(
            &[a, a2],
            &[("a_9009-00000006", "a_9009-00000006"), (b, b)],
            &[None, None],
        );
        check(&[a, b], &[("c-00000005", "c-00000005")], &[None, None]);
        check(&["one", "two"], &[("three", a), ("four", b)], &[None, None]);
    }
}
