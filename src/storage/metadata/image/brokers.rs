//! Registered brokers in the image.

use crate::command::BrokerRegistration;
use crate::levels::Level;
use highwater_ids::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Broker {
    pub registration: BrokerRegistration,
    pub epoch: BrokerEpoch,
    /// A fenced broker leads nothing, and is in no ISR unless it was the last member. After some seconds clients do not
    /// see it any more.
    pub fenced: bool,
    /// The broker asked to stop. It gets no new leadership and joins no ISR.
    pub shutting_down: bool,
    /// An operator asked that the broker lead nothing and get no new replicas. Kept over restarts. The broker stays in
    /// its ISRs, and leads again only where no other replica can.
    pub draining: bool,
}

impl Broker {
    /// Whether the broker may lead and join an ISR.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.shutting_down
    }

    /// Whether new replicas may be placed on the broker.
    pub fn takes_replicas(&self) -> bool {
        self.is_active() && !self.draining
    }
}

impl BrokerRegistration {
    /// Returns the newest level of the broker's release.
    pub fn level(&self) -> Level {
        Level::of_release(&self.version)
    }
}
