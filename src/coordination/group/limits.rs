//! The configurable limits of groups. Kafka has none of them.

use highwater_config::broker::BrokerConfigs;
use highwater_config::coordinator;
use highwater_telemetry::limits::{self, Limit};

/// The highest allowed values. `config/coordinator.rs` describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    pub group_id_bytes: usize,
    pub lag_offsets: usize,
    pub group_bytes: usize,
    pub member_bytes: usize,
    pub protocols: usize,
    pub memory_bytes: usize,
    pub name_bytes: usize,
    pub pattern_bytes: usize,
    pub patterns: usize,
    pub groups: usize,
}

impl Limits {
    pub(crate) fn of(config: &BrokerConfigs) -> Limits {
        Limits {
            group_id_bytes: config.get(coordinator::GROUP_ID_MAX_BYTES),
            lag_offsets: config.get(coordinator::LAG_OFFSETS_MAX),
            group_bytes: config.get(coordinator::GROUP_MAX_BYTES),
            member_bytes: config.get(coordinator::MEMBER_MAX_BYTES),
            protocols: config.get(coordinator::MEMBER_PROTOCOLS_MAX),
            memory_bytes: config.get(coordinator::MEMORY_MAX_BYTES),
            name_bytes: config.get(coordinator::NAME_MAX_BYTES),
            pattern_bytes: config.get(coordinator::PATTERN_MAX_BYTES),
            patterns: config.get(coordinator::PATTERNS_MAX),
            groups: config.get(coordinator::GROUPS_PER_PARTITION_MAX),
        }
    }
}

/// Tells whether `wanted` is above `max`. If so, it counts and logs that `group` was refused `object`.
pub(crate) fn refuses(limit: &Limit, group: &str, object: &str, wanted: usize, max: usize) -> bool {
    if wanted > max {
        limit.note_refusal(format_args!("group '{group:.255}': refused {object}, because {wanted} is more than {max}"));
    }
    wanted > max
}

/// The largest values among the members of one group.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MemberPeaks {
    pub bytes: usize,
    pub protocols: usize,
    pub name_bytes: usize,
    pub pattern_bytes: usize,
}

impl MemberPeaks {
    /// Counts one member with its protocols' names.
    pub(crate) fn add<'a>(&mut self, bytes: usize, id: &str, protocols: impl ExactSizeIterator<Item = &'a String>) {
        self.bytes = self.bytes.max(bytes);
        self.protocols = self.protocols.max(protocols.len());
        self.name_bytes = protocols.map(String::len).fold(self.name_bytes.max(id.len()), usize::max);
    }

    /// Reports the fill levels for metrics.
    pub(crate) fn note_usage(&self, max: &Limits) {
        limits::GROUP_MEMBER_BYTES.note_usage(self.bytes, max.member_bytes);
        limits::GROUP_MEMBER_PROTOCOLS.note_usage(self.protocols, max.protocols);
        limits::GROUP_NAME_BYTES.note_usage(self.name_bytes, max.name_bytes);
        limits::GROUP_PATTERN_BYTES.note_usage(self.pattern_bytes, max.pattern_bytes);
    }
}
