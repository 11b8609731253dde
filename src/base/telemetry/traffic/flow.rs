//! Bytes and records in both directions.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Bytes are those of record batches as they are stored, so after compression and without the protocol's framing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    pub bytes_in: u64,
    pub records_in: u64,
    pub bytes_out: u64,
    pub records_out: u64,
}

impl Flow {
    pub fn produced(bytes: u64, records: u64) -> Flow {
        Flow { bytes_in: bytes, records_in: records, ..Flow::default() }
    }

    pub fn fetched(bytes: u64, records: u64) -> Flow {
        Flow { bytes_out: bytes, records_out: records, ..Flow::default() }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes_in.saturating_add(self.bytes_out)
    }
}

impl std::ops::AddAssign for Flow {
    fn add_assign(&mut self, more: Flow) {
        self.bytes_in += more.bytes_in;
        self.records_in += more.records_in;
        self.bytes_out += more.bytes_out;
        self.records_out += more.records_out;
    }
}

#[derive(Debug)]
pub(super) struct AtomicFlow([AtomicU64; 4]);

impl AtomicFlow {
    pub(crate) const fn new() -> AtomicFlow {
        AtomicFlow([const { AtomicU64::new(0) }; 4])
    }

    #[inline]
    pub(crate) fn add(&self, flow: Flow) {
        for (counter, more) in self.0.iter().zip([flow.bytes_in, flow.records_in, flow.bytes_out, flow.records_out]) {
            if more > 0 {
                counter.fetch_add(more, Relaxed);
            }
        }
    }

    pub(crate) fn read(&self) -> Flow {
        let [bytes_in, records_in, bytes_out, records_out] = self.0.each_ref().map(|counter| counter.load(Relaxed));
        Flow { bytes_in, records_in, bytes_out, records_out }
    }
}
