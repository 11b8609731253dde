//! The result of a login.

use crate::groups::Groups;
use highwater_metadata::access::principal::Principal;

/// The principal of a connection, its groups, and the way in which the client proved them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub principal: Principal,
    pub proof: Proof,
    /// Only a token of the issuer has groups.
    pub groups: Groups,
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
    /// Returns an identity without groups.
    pub fn new(principal: Principal, proof: Proof) -> Identity {
        Identity { principal, proof, groups: Groups::default() }
    }

    /// Returns the identity of a login with these groups.
    pub fn member(principal: Principal, groups: Groups) -> Identity {
        Identity { principal, proof: Proof::Sasl, groups }
    }

    pub fn anonymous() -> Identity {
        Identity::new(Principal::anonymous(), Proof::None)
    }
}
