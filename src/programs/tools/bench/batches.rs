//! Prepares the batches that producers send, and the stamps by which consumers learn when a batch was due.

use super::workload::Shape;
use bytes::Bytes;
use highwater_platform::{clock, random};
use highwater_records::builder::BatchBuilder;
use highwater_records::record::Records;
use std::time::{Duration, Instant};

/// A prepared batch is built again after this time, because retention goes by the timestamps of records.
const BATCH_AGE_MAX: Duration = Duration::from_secs(1);
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// Writes and reads the key of a batch's first record: the id of the run, and the moment at which the batch was due.
#[derive(Clone, Copy)]
pub(crate) struct Stamps {
    run_id: [u8; 8],
    origin: Instant,
}

impl Stamps {
    pub(crate) fn for_new_run() -> Stamps {
        Stamps { run_id: random::between(0..u64::MAX).to_be_bytes(), origin: clock::now() }
    }

    /// Returns the moment at which a batch was due; `None` if another producer wrote it.
    pub(crate) fn read(&self, batch: &[u8]) -> Option<Instant> {
        let records = Records::open(batch, DECOMPRESSED_BYTES_MAX).ok()?;
        let first = records.iter().next()?.ok()?;
        let nanos = u64::from_be_bytes(first.key?.strip_prefix(&self.run_id)?.try_into().ok()?);
        self.origin.checked_add(Duration::from_nanos(nanos))
    }

    fn key(&self, due: Instant) -> Vec<u8> {
        let nanos = u64::try_from(due.saturating_duration_since(self.origin).as_nanos()).unwrap_or(u64::MAX);
        [self.run_id, nanos.to_be_bytes()].concat()
    }
}

/// The source of batches. All its batches have the same size.
pub(crate) struct Batches {
    shape: Shape,
    /// The values of one batch. They are random, so that no compression on the way flatters a result.
    values: Vec<u8>,
    stamps: Option<Stamps>,
    prepared: Option<(Instant, Bytes)>,
}

impl Batches {
    pub(crate) fn new(shape: Shape, stamps: Option<Stamps>) -> Batches {
        let words = 0..shape.batch_bytes().div_ceil(8);
        let values = words.flat_map(|_| random::between(0..u64::MAX).to_be_bytes()).collect();
        Batches { shape, values, stamps, prepared: None }
    }

    /// Returns a batch that is due at this moment. Without stamps, all connections share one buffer.
    pub(crate) fn batch(&mut self, due: Instant) -> Bytes {
        if let Some(stamps) = self.stamps {
            return self.build(Some(&stamps.key(due)));
        }
        match &self.prepared {
            Some((at, batch)) if due.saturating_duration_since(*at) < BATCH_AGE_MAX => batch.clone(),
            _ => {
                let batch = self.build(None);
                self.prepared = Some((due, batch.clone()));
                batch
            }
        }
    }

    fn build(&self, mut first_key: Option<&[u8]>) -> Bytes {
        let (mut builder, now_ms, size) = (BatchBuilder::new(), clock::wall_ms(), self.shape.record_size as usize);
        for record in 0..self.shape.batch_records as usize {
            builder.append(now_ms, first_key.take(), Some(&self.values[record * size..][..size]), &[]);
        }
        builder.build().expect("a workload's batch has records, and fits its header")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_client::producer::Acks;

    #[test]
    fn only_the_run_that_stamped_a_batch_reads_its_moment() {
        let shape = Shape { connections: None, in_flight: 1, batch_records: 3, record_size: 0, acks: Acks::All };
        let stamps = Stamps::for_new_run();
        let due = clock::now() + Duration::from_micros(1_234);
        let batch = Batches::new(shape, Some(stamps)).batch(due);
        assert_eq!((stamps.read(&batch), Stamps::for_new_run().read(&batch)), (Some(due), None));
        assert_eq!(stamps.read(&Batches::new(shape, None).batch(due)), None);
    }
}
