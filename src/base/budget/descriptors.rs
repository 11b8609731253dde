//! Divides the process's limit on open files, which counts sockets too.

use highwater_platform::{process, simulated};

/// The most files that logs keep open, however high the limit is.
pub const LOG_FILES_MAX: usize = 6_144;

/// The most descriptors for each use. The rest is for Raft, replication, the bucket and files that are open briefly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescriptorShares {
    /// Files that all logs together keep open.
    pub logs: usize,
    /// Connections to all Kafka listeners for clients.
    pub clients: usize,
    /// Connections to the schema listener.
    pub schema_clients: usize,
    /// Connections to the admin port.
    pub admin: usize,
}

impl DescriptorShares {
    pub fn of_node() -> DescriptorShares {
        let limit = process::open_files_limit().and_then(|limit| usize::try_from(limit).ok());
        let shares = DescriptorShares::of(limit.unwrap_or(usize::MAX));
        // Simulated sockets take no descriptors, and the simulator's limit is tiny so that logs reach it.
        if simulated::is_running() {
            DescriptorShares { logs: shares.logs, ..DescriptorShares::of(usize::MAX) }
        } else {
            shares
        }
    }

    fn of(limit: usize) -> DescriptorShares {
        let reserve = (limit / 8).clamp(128, 2_048).min(limit / 2);
        let left = limit - reserve;
        let (logs, schema_clients, admin) = ((left / 3).min(LOG_FILES_MAX), left / 12, left / 12);
        DescriptorShares { logs, clients: left - logs - schema_clients - admin, schema_clients, admin }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_leave_a_reserve_under_any_limit() {
        for limit in [256, 1_024, 4_096, 65_536, usize::MAX] {
            let DescriptorShares { logs, clients, schema_clients, admin } = DescriptorShares::of(limit);
            assert!(limit - (logs + clients + schema_clients + admin) >= 128, "{limit}");
            assert!(clients >= limit / 4 && logs > 0 && admin > 0, "{limit}");
        }
    }
}
