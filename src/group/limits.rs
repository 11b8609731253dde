//! The configurable limits of groups. Kafka has none of them.

use highwater_config::broker::BrokerConfigs;
use highwater_telemetry::limits::{self, Limit};

/// The highest allowed values. `config/general.rs` describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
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
    pub fn of(config: &BrokerConfigs) -> Limits {
        let count = |name: &str| usize::try_from(config.int(name)).unwrap_or(usize::MAX);
        Limits {
            group_id_bytes: count("highwater.group.id.max.bytes"),
            lag_offsets: count("highwater.group.lag.offsets.max"),
            group_bytes: count("highwater.group.max.bytes"),
            member_bytes: count("highwater.group.member.max.bytes"),
            protocols: count("highwater.group.member.protocols.max"),
            memory_bytes: count("highwater.group.memory.max.bytes"),
            name_bytes: count("highwater.group.name.max.bytes"),
            pattern_bytes: count("highwater.group.pattern.max.bytes"),
            patterns: count("highwater.group.patterns.max"),
            groups: count("highwater.groups.per.partition.max"),
        }
    }
}

/// Tells whether `wanted` is above `max`. If so, it counts and logs that `group` was refused `object`.
pub fn refuses(limit: &Limit, group: &str, object: &str, wanted: usize, max: usize) -> bool {
    if wanted > max {
        limit.note_refusal(format_args!("group '{group:.255}': refused {object}, because {wanted} is more than {max}"));
    }
    wanted > max
}

/// The largest values among the members of one group.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemberPeaks {
    pub bytes: usize,
    pub protocols: usize,
    pub name_bytes: usize,
    pub pattern_bytes: usize,
}

impl MemberPeaks {
    /// Counts one member with its protocols' names.
    pub fn add<'a>(&mut self, bytes: usize, id: &str, protocols: impl ExactSizeIterator<Item = &'a String>) {
        self.bytes = self.bytes.max(bytes);
        self.protocols = self.protocols.max(protocols.len());
        self.name_bytes = protocols.map(String::len).fold(self.name_bytes.max(id.len()), usize::max);
    }

    /// Reports the fill levels for metrics.
    pub fn note_usage(&self, max: &Limits) {
        limits::GROUP_MEMBER_BYTES.note_usage(self.bytes, max.member_bytes);
        limits::GROUP_MEMBER_PROTOCOLS.note_usage(self.protocols, max.protocols);
        limits::GROUP_NAME_BYTES.note_usage(self.name_bytes, max.name_bytes);
        limits::GROUP_PATTERN_BYTES.note_usage(self.pattern_bytes, max.pattern_bytes);
    }
}

#[cfg(test)]
impl Limits {
    /// The defaults.
    pub const FOR_TESTS: Limits = Limits {
        group_id_bytes: 4_096,
        lag_offsets: 200_000,
        group_bytes: 16_777_216,
        member_bytes: 4_194_304,
        protocols: 64,
        memory_bytes: 536_870_912,
        name_bytes: 1_024,
        pattern_bytes: 4_096,
        patterns: 256,
        groups: 10_000,
    };
}
