//! The state of a consumer, share or streams group, as clients and metrics see it.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Empty,
    /// Topics of a streams topology are missing or have the wrong number of partitions.
    NotReady,
    Assigning,
    Reconciling,
    Stable,
    Dead,
}

impl Phase {
    /// Returns Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Empty => "Empty",
            Phase::NotReady => "NotReady",
            Phase::Assigning => "Assigning",
            Phase::Reconciling => "Reconciling",
            Phase::Stable => "Stable",
            Phase::Dead => "Dead",
        }
    }

    /// Returns the state as a label of a metric.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Phase::Empty => "empty",
            Phase::NotReady => "not_ready",
            Phase::Assigning => "assigning",
            Phase::Reconciling => "reconciling",
            Phase::Stable => "stable",
            Phase::Dead => "dead",
        }
    }
}
