//! Finds the value in force of a group config: the group's own within the brokers' bounds, else the brokers' default.

use super::definition::Definition;
use super::given::BrokerConfigs;
use super::key::{Group, Key, Value};

/// A broker's default for a group config, and the bounds for a group's own value.
#[derive(Clone, Copy, Debug)]
pub struct Bounded {
    key: Key<i32, Group>,
    default: i32,
    min: i32,
    max: i32,
}

impl Bounded {
    pub fn of(broker: &BrokerConfigs, key: Key<i32, Group>) -> Bounded {
        let unbounded = Bounded { key, default: 0, min: 0, max: i32::MAX };
        unbounded.with(|definition| Some(broker.text_of(definition)))
    }

    /// Replaces the default and the bounds by the brokers' configs that `stored` has.
    pub fn with_stored<'a>(self, stored: impl Fn(&str) -> Option<&'a str>) -> Bounded {
        self.with(|definition| stored(definition.broker_name()))
    }

    fn with<'a>(self, text: impl Fn(&Definition) -> Option<&'a str>) -> Bounded {
        let (key, [min, max]) = (self.key, self.key.definition().broker_bounds);
        let or = |old, definition: Option<&Definition>| definition.and_then(&text).and_then(i32::parse).unwrap_or(old);
        Bounded {
            key,
            default: or(self.default, Some(key.definition())),
            min: or(self.min, min),
            max: or(self.max, max),
        }
    }

    /// `own` looks up the group's own configs. The bounds apply even if they became narrower after those were set.
    pub fn in_force<'a>(self, own: impl Fn(&str) -> Option<&'a str>) -> i32 {
        self.key.stored(own).map_or(self.default, |own| self.clamp(own))
    }

    fn clamp(self, value: i32) -> i32 {
        value.min(self.max).max(self.min)
    }
}

/// The configs for the session timeout and the heartbeat interval of one protocol.
pub type SessionKeys = [Key<i32, Group>; 2];

/// The broker's defaults and bounds for the session timeout and the heartbeat interval.
#[derive(Clone, Copy, Debug)]
pub struct MemberSessions([Bounded; 2]);

impl MemberSessions {
    pub fn of(broker: &BrokerConfigs, keys: SessionKeys) -> MemberSessions {
        MemberSessions(keys.map(|key| Bounded::of(broker, key)))
    }

    /// Applies the bounds to the brokers' defaults too.
    pub fn with_bounded_defaults(self) -> MemberSessions {
        MemberSessions(self.0.map(|one| Bounded { default: one.clamp(one.default), ..one }))
    }

    /// Returns a group's session timeout and heartbeat interval, in milliseconds. `own` looks up its own configs.
    pub fn in_force<'a>(&self, own: impl Fn(&str) -> Option<&'a str>) -> (i32, i32) {
        let [timeout, interval] = self.0.map(|one| one.in_force(&own));
        // The interval may be as long as the session, because of the bounds, or because the values were set before they
        // were checked. Members would then expire between two heartbeats and join again without end.
        (timeout, if interval < timeout { interval } else { (timeout / 3).max(1) })
    }
}
