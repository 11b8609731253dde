//! The result of a login.

use highwater_metadata::access::principal::Principal;

/// The principal of a connection, and the way in which the client proved it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub principal: Principal,
    pub proof: Proof,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The client is anonymous.
    None,
    Certificate,
    Sasl,
    DelegationToken,
}

impl Identity {
    pub fn anonymous() -> Identity {
        Identity { principal: Principal::anonymous(), proof: Proof::None }
    }
}
