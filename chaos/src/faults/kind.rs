//! The kinds of faults, with their names on the command line.

use crate::mode::Mode;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Kill,
    Term,
    Pause,
    Isolate,
    Split,
    Ring,
    OneWay,
    KillAll,
    DiskFull,
    Truncate,
    Flip,
    Wipe,
    DiskError,
    PowerCut,
    PowerCutAll,
    Drain,
    Reassign,
    Quorum,
    HangMember,
    CutLink,
    StoreDown,
    StoreSlow,
    StoreErrors,
    StoreLostResponses,
}

impl Kind {
    pub const ALL: [Kind; 24] = [
        Kind::Kill,
        Kind::Term,
        Kind::Pause,
        Kind::Isolate,
        Kind::Split,
        Kind::Ring,
        Kind::OneWay,
        Kind::KillAll,
        Kind::DiskFull,
        Kind::Truncate,
        Kind::Flip,
        Kind::Wipe,
        Kind::DiskError,
        Kind::PowerCut,
        Kind::PowerCutAll,
        Kind::Drain,
        Kind::Reassign,
        Kind::Quorum,
        Kind::HangMember,
        Kind::CutLink,
        Kind::StoreDown,
        Kind::StoreSlow,
        Kind::StoreErrors,
        Kind::StoreLostResponses,
    ];
    pub const OF_STORE: [Kind; 4] = [Kind::StoreDown, Kind::StoreSlow, Kind::StoreErrors, Kind::StoreLostResponses];
    pub const PARTITIONS: [Kind; 4] = [Kind::Isolate, Kind::Split, Kind::Ring, Kind::OneWay];

    pub fn name(self) -> &'static str {
        match self {
            Kind::Kill => "kill",
            Kind::Term => "term",
            Kind::Pause => "pause",
            Kind::Isolate => "isolate",
            Kind::Split => "split",
            Kind::Ring => "ring",
            Kind::OneWay => "one-way",
            Kind::KillAll => "kill-all",
            Kind::DiskFull => "disk-full",
            Kind::Truncate => "truncate",
            Kind::Flip => "flip",
            Kind::Wipe => "wipe",
            Kind::DiskError => "disk-error",
            Kind::PowerCut => "power-cut",
            Kind::PowerCutAll => "power-cut-all",
            Kind::Drain => "drain",
            Kind::Reassign => "reassign",
            Kind::Quorum => "quorum",
            Kind::HangMember => "hang-member",
            Kind::CutLink => "cut-link",
            Kind::StoreDown => "store-down",
            Kind::StoreSlow => "store-slow",
            Kind::StoreErrors => "store-errors",
            Kind::StoreLostResponses => "store-lost-responses",
        }
    }

    pub fn is_partition(self) -> bool {
        Kind::PARTITIONS.contains(&self) || self == Kind::CutLink
    }

    pub fn is_of_store(self) -> bool {
        Kind::OF_STORE.contains(&self)
    }

    /// Whether a run in this mode can make the fault.
    pub fn fits(self, mode: Mode) -> bool {
        match self {
            Kind::CutLink => mode == Mode::Link,
            // The run would delete the page-cache topic, and a link stops a topic that its source has deleted.
            Kind::PowerCutAll => mode != Mode::Link,
            kind => !kind.is_of_store() || mode == Mode::Tier,
        }
    }

    /// Whether a soak can make the fault. One of its nodes must never end. The small disk and the journals of the
    /// power-cut layer are in memory, and would count against a node's limit.
    pub fn fits_soak(self) -> bool {
        !self.needs_power_layer() && !matches!(self, Kind::KillAll | Kind::DiskFull)
    }

    /// Whether the fault takes data from a node, so that other copies must be relied on. Such a fault comes only
    /// while all replicas are in sync, and with no other fault beside it.
    pub fn takes_data(self) -> bool {
        matches!(self, Kind::Truncate | Kind::Flip | Kind::Wipe | Kind::DiskError | Kind::PowerCut)
    }

    /// Whether the fault needs the library that is preloaded into the nodes.
    pub fn needs_power_layer(self) -> bool {
        matches!(self, Kind::DiskError | Kind::PowerCut | Kind::PowerCutAll)
    }

    /// Whether the fault goes with no other fault.
    pub fn is_alone(self) -> bool {
        self.takes_data() || matches!(self, Kind::KillAll | Kind::PowerCutAll | Kind::Quorum | Kind::HangMember)
    }
}
