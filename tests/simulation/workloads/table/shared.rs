//! The state that all clients of the workload share.

use crate::run::Run;
use chaos_checker::history::{History, Place};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub const TOPIC: &str = "table";

pub struct Shared {
    pub run: Rc<Run>,
    pub partitions: i32,
    pub segment_bytes: usize,
    pub delete_retention: Duration,
    pub history: RefCell<History>,
    /// The index of the write that was acknowledged at each offset.
    pub acknowledged: RefCell<BTreeMap<(Place, i64), usize>>,
}
