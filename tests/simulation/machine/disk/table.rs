//! The disks by host.

use super::tree::Disk;
use crate::machine::host::Host;
use std::cell::RefCell;
use std::collections::BTreeMap;

thread_local! {
    static DISKS: &'static RefCell<BTreeMap<Host, Disk>> = Box::leak(Box::default());
}

/// Lets `work` look at a host's disks, or change them, without time and without faults.
pub fn of<T>(host: Host, work: impl FnOnce(&mut Disk) -> T) -> T {
    DISKS.with(|disks| work(disks.borrow_mut().entry(host).or_insert_with(Disk::new)))
}
