//! The reasons for which a broker refuses a client's request about its metrics.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TelemetryError {
    #[error("the client instance id is reserved")]
    ReservedId,
    #[error("the client has already sent its last push")]
    Terminated,
    #[error("the request came before the interval had passed")]
    TooEarly,
    #[error("a connection of another principal uses this client instance id")]
    IdInUse,
    #[error("the broker was busy with the pushes of other clients")]
    Busy,
    #[error("the client's subscription has changed")]
    UnknownSubscription,
    #[error("compression {0} is unknown")]
    UnknownCompression(i8),
    #[error("the push has more than {0} bytes; subscribe to fewer metrics, or raise telemetry.max.bytes")]
    TooLarge(usize),
    #[error("the push is not valid OTLP: {0}")]
    Malformed(String),
}
