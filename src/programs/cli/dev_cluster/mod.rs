//! The files of a cluster of `highwater dev`. Other commands find the cluster and its credentials in them.

pub mod folder;
pub mod secure;
