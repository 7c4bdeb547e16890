//! The collector for the NFS client: `/proc/net/rpc/nfs`.

use std::io;

use super::host::{Host, Metric, columns, counter, parse, read};
use alloy_formats::telemetry::Page;

/// The procedures of each version, in the order of the file's columns, with the names that node_exporter gives them.
const PROCEDURES: [(&str, &str); 3] = [
    (
        "2",
        "Null GetAttr SetAttr Root Lookup ReadLink Read WrCache Write Create Remove Rename Link SymLink MkDir RmDir \
         ReadDir FsStat",
    ),
    (
        "3",
        "Null GetAttr SetAttr Lookup Access ReadLink Read Write Create MkDir SymLink MkNod Remove RmDir Rename Link \
         ReadDir ReadDirPlus FsStat FsInfo PathConf Commit",
    ),
    (
        "4",
        "Null Read Write Commit Open OpenConfirm OpenNoattr OpenDowngrade Close Setattr FsInfo Renew SetClientID \
         SetClientIDConfirm Lock Lockt Locku Access Getattr Lookup LookupRoot Remove Rename Link Symlink Create \
         Pathconf StatFs ReadLink ReadDir ServerCaps DelegReturn GetACL SetACL FsLocations ReleaseLockowner Secinfo \
         FsidPresent ExchangeID CreateSession DestroySession Sequence GetLeaseTime ReclaimComplete GetDeviceInfo \
         LayoutGet LayoutCommit LayoutReturn SecinfoNoName TestStateID FreeStateID GetDeviceList BindConnToSession \
         DestroyClientID Seek Allocate DeAllocate LayoutStats Clone",
    ),
];

pub(super) fn nfs(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const CALLS: [Metric; 3] = [
        counter("node_nfs_rpcs_total", "Remote calls of the NFS client."),
        counter("node_nfs_rpc_retransmissions_total", "Remote calls that were sent again."),
        counter("node_nfs_rpc_authentication_refreshes_total", "Times that the client has renewed its credentials."),
    ];
    let packets = counter(
        "node_nfs_packets_total",
        "Packets of the NFS client, by protocol.",
    );
    let connections = counter(
        "node_nfs_connections_total",
        "TCP connections that the NFS client has opened.",
    );
    let requests = counter("node_nfs_requests_total", "Calls of each NFS procedure.");
    let file = read(&host.proc("net/rpc/nfs"))?;
    // A line or a column that this kernel does not have counts as zero.
    let numbers = |name: &str| {
        let line = file
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_default()
            .split_ascii_whitespace()
            .chain(std::iter::repeat("0"))
    };
    let mut network = numbers("net").skip(1);
    for protocol in ["udp", "tcp"] {
        columns(page, network.next(), &[("protocol", protocol)], &[packets])?;
    }
    columns(page, network, &[], &[connections])?;
    columns(page, numbers("rpc"), &[], &CALLS)?;
    for (version, names) in PROCEDURES {
        // The first number is that of the columns.
        let counts = numbers(&format!("proc{version}")).skip(1);
        for (name, count) in names.split(' ').zip(counts) {
            requests.put(page, &[("proto", version), ("method", name)], parse(count)?);
        }
    }
    Ok(())
}
