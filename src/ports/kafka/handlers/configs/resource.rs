//! The types of resources that have configs, and the operations on configs, by Kafka's numbers.

use crate::errors::{Code, ErrorReply};
use highwater_ids::BrokerId;

pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const BROKER_LOGGER: i8 = 8;
pub(crate) const CLIENT_METRICS: i8 = 16;
pub(crate) const GROUP: i8 = 32;

/// The operations of IncrementalAlterConfigs.
pub(crate) const SET: i8 = 0;
pub(crate) const DELETE: i8 = 1;
pub(crate) const APPEND: i8 = 2;
pub(crate) const SUBTRACT: i8 = 3;

/// Checks that `name` is this broker's number. Only the node itself knows its file and its log.
pub(crate) fn check_is_me(me: BrokerId, name: &str) -> Result<(), ErrorReply> {
    match name.parse::<i32>() {
        // "01" and "+1" are refused, so that a broker has only one name.
        Ok(id) if id.to_string() != name => {
            Err(ErrorReply::new(Code::InvalidRequest, "the name of a broker resource must be the broker's id"))
        }
        Ok(id) if id == me.0 => Ok(()),
        Ok(id) => Err(ErrorReply::new(Code::InvalidRequest, format!("this is broker {me}; ask broker {id} itself"))),
        Err(_) => Err(ErrorReply::new(Code::InvalidRequest, "the name of a broker resource must be the broker's id")),
    }
}
