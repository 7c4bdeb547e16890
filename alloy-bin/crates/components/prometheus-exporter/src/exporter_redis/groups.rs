//! The number and the memory of keys in groups. The server finds the groups, because the patterns are those of Lua.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use anyhow::ensure;

use super::arguments::Options;
use super::info::Info;
use super::series::Series;
use super::server::Server;

/// The most bytes in the names of all groups. These are 100,000 usual groups.
const NAMES_BYTES_MAX: usize = 16 << 20;
/// The memory of a group beside its name.
const GROUP_BYTES: usize = 100;

/// Gets a cursor, the size of a batch, and the patterns. Returns the next cursor, and the name, keys and bytes of each group.
const SCRIPT: &str = "
local function group_of(key)
  for index = 3, #ARGV do
    local found = {string.find(key, ARGV[index])}
    if found[1] then return table.concat(found, '', 3) end
  end
  return 'unclassified'
end
local page, groups, all = redis.call('SCAN', ARGV[1], 'COUNT', ARGV[2]), {}, {}
for _, key in ipairs(page[2]) do
  local name = group_of(key)
  if not groups[name] then
    groups[name] = {name, 0, 0}
    table.insert(all, groups[name])
  end
  local group = groups[name]
  group[2], group[3] = group[2] + 1, group[3] + (tonumber(redis.pcall('MEMORY', 'USAGE', key)) or 0)
end
return {page[1], all}";

/// The keys and the bytes of each group.
type Groups = HashMap<Vec<u8>, (u64, u64)>;

pub(super) async fn check(
    servers: &mut [Server],
    options: &Options,
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    let (begun, mut databases, mut bytes) = (Instant::now(), BTreeMap::<u32, Groups>::new(), 0);
    for server in servers {
        let keyspace = server.text(&["INFO", "KEYSPACE"]).await?;
        for database in Info::parse(&keyspace).databases() {
            server.select(database).await?;
            add_up(
                server,
                options,
                databases.entry(database).or_default(),
                &mut bytes,
            )
            .await?;
        }
    }
    for (database, groups) in databases {
        let database = format!("db{database}");
        series.gauge(
            "number_of_distinct_key_groups",
            &[("db", &database)],
            groups.len() as f64,
        );
        for (name, (keys, bytes)) in largest(groups, options.groups_max) {
            let name = String::from_utf8_lossy(&name);
            let labels = [("db", database.as_str()), ("key_group", &name)];
            series.gauge("key_group_count", &labels, keys as f64);
            series.gauge("key_group_memory_usage_bytes", &labels, bytes as f64);
            series.part.check()?;
        }
    }
    let milliseconds = begun.elapsed().as_millis() as f64;
    series.gauge(
        "last_key_groups_scrape_duration_milliseconds",
        &[],
        milliseconds,
    );
    Ok(())
}

async fn add_up(
    server: &mut Server,
    options: &Options,
    groups: &mut Groups,
    names_bytes: &mut usize,
) -> anyhow::Result<()> {
    let mut cursor = 0_u64;
    loop {
        let found: Vec<(Vec<u8>, u64, u64)>;
        (cursor, found) = server
            .ask(("EVAL", SCRIPT, 0, cursor, options.batch, &options.groups))
            .await?;
        for (name, keys, bytes) in found {
            let group = groups.entry(name).or_insert_with_key(|name| {
                *names_bytes += GROUP_BYTES + name.len();
                (0, 0)
            });
            *group = (group.0.saturating_add(keys), group.1.saturating_add(bytes));
        }
        ensure!(
            *names_bytes <= NAMES_BYTES_MAX,
            "the patterns capture too many names"
        );
        if cursor == 0 {
            return Ok(());
        }
    }
}

/// Returns the groups with the most bytes, and the others as the group `overflow`.
fn largest(groups: Groups, count: usize) -> Vec<(Vec<u8>, (u64, u64))> {
    let mut groups = Vec::from_iter(groups);
    groups.sort_by(|(name, (keys, bytes)), other| {
        (other.1.1, keys, name).cmp(&(*bytes, &other.1.0, &other.0))
    });
    let rest = groups
        .split_off(count.min(groups.len()))
        .into_iter()
        .map(|(_, size)| size);
    let overflow =
        rest.reduce(|sum, one| (sum.0.saturating_add(one.0), sum.1.saturating_add(one.1)));
    groups.extend(overflow.map(|size| (b"overflow".to_vec(), size)));
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_groups_overflow() {
        let group = |name: &str, keys, bytes| (name.as_bytes().to_vec(), (keys, bytes));
        let all = [group("a", 1, 30), group("b", 2, 20), group("c", 4, 10)];
        assert_eq!(largest(all.clone().into(), 3), all);
        assert_eq!(
            largest(all.into(), 1),
            [group("a", 1, 30), group("overflow", 6, 30)]
        );
    }
}
