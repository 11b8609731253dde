//! Declares each Kafka API that is served. ApiVersions advertises exactly these, and the guard walks these layouts.
//!
//! ```text
//! HEARTBEAT = 12, versions 0-4, flexible 4+, for Clients;
//! HeartbeatRequest { group_id: string, generation_id: i32, member_id: string, group_instance_id(3+): string }
//! HeartbeatResponse { throttle_time_ms(1+): i32, error_code: i16 }
//! errors error_code;
//! ```
//!
//! `errors` lists the paths of the response's error codes, for metrics. Each message has one of two forms:
//!
//! - A layout in the notation of `layout!`. `kafka-protocol` encodes and decodes the message.
//! - `own`: `structs!` defines the structs and their codec.

mod access;
mod cluster;
mod configs;
mod declare;
mod groups;
mod offsets;
mod records;
mod share_groups;
mod table;
#[cfg(test)]
mod tests;
mod topics;
mod transactions;

pub use self::{access::*, cluster::*, configs::*, groups::*, offsets::*};
pub use self::{records::*, share_groups::*, topics::*, transactions::*};
pub use declare::{Api, Declared, HasErrorCodes, Listeners, OwnCodec, Visitor};
pub use table::{all, find, get, metric_name, name, served, visit};
