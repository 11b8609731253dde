//! The methods of the admin API as constants, such as `rpc::groups::LIST`.
//!
//! Nodes call each other by these. A generated client would compile all of tonic's call path again for each method.

use std::marker::PhantomData;

/// A method that takes the message `Q` and returns the message `R`.
pub struct Rpc<Q, R> {
    pub path: &'static str,
    messages: PhantomData<fn(Q) -> R>,
}

impl<Q, R> Rpc<Q, R> {
    const fn new(path: &'static str) -> Self {
        Rpc { path, messages: PhantomData }
    }
}

include!(concat!(env!("OUT_DIR"), "/admin_rpcs.rs"));
