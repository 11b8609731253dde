//! The things that a quota can limit.

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum QuotaKind {
    ProducedBytes,
    FetchedBytes,
    /// Counted in hundredths of a second, so that a rate is a percentage of one thread.
    RequestTime,
    /// Partitions that are created or deleted (KIP-599).
    Mutations,
    /// New connections of one address (KIP-612).
    Connections,
}

impl QuotaKind {
    /// All kinds, in the order of their discriminants.
    pub(crate) const ALL: [QuotaKind; 5] =
        [Self::ProducedBytes, Self::FetchedBytes, Self::RequestTime, Self::Mutations, Self::Connections];

    /// Returns Kafka's name of the quota.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::ProducedBytes => "producer_byte_rate",
            Self::FetchedBytes => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }
}
