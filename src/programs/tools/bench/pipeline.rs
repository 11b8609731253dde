//! One connection of a producer: it writes requests without copying their batch, and reads the responses in order.
//!
//! No method waits. A method that cannot go on arranges for the connection's task to be woken.

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use highwater_client::messages::topic_name;
use highwater_client::producer::Acks;
use highwater_platform::tls::stream::Stream;
use highwater_wire::codec;
use highwater_wire::frame::FrameReader;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::protocol::Request;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};
use std::time::Instant;
use tokio::io::AsyncWrite;

/// Up to version 8 a request ends with its batch, so all other bytes can be prepared as one head.
const VERSION: i16 = 7;
const CLIENT_ID: &str = "highwater-bench";
const BROKER_TIMEOUT_MS: i32 = 30_000;
/// The correlation id follows the frame's length, the API key and the version.
const CORRELATION_ID_AT: usize = 8;

/// The bytes of a request before its batch.
#[derive(Clone)]
pub(crate) struct RequestHead(Vec<u8>);

impl RequestHead {
    /// Returns the head for batches of the size of `batch`.
    pub(crate) fn new(topic: &str, acks: Acks, batch: Bytes) -> anyhow::Result<RequestHead> {
        let batch_bytes = batch.len();
        let topic = TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(vec![PartitionProduceData::default().with_records(Some(batch))]);
        let request = ProduceRequest::default()
            .with_acks(acks.code())
            .with_timeout_ms(BROKER_TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        let frame = codec::encode_request(0, CLIENT_ID, VERSION, &request)?;
        Ok(RequestHead(frame[..frame.len() - batch_bytes].to_vec()))
    }

    pub(crate) fn for_partition(&self, partition: usize) -> RequestHead {
        let mut head = self.clone();
        // The head ends with the partition and the length of the batch.
        head.set(self.0.len() - 8, i32::try_from(partition).expect("Kafka counts partitions in an i32"));
        head
    }

    fn set(&mut self, at: usize, number: i32) {
        self.0[at..at + 4].copy_from_slice(&number.to_be_bytes());
    }
}

pub(crate) struct Pipeline {
    frames: FrameReader<Stream>,
    head: RequestHead,
    /// The batch of the request that is being written, and the bytes of that request that the stream has taken.
    writing: Option<(Bytes, usize)>,
    /// The correlation id and the due moment of each request without a response, the oldest first.
    in_flight: VecDeque<(i32, Instant)>,
    next_correlation_id: i32,
    /// Wakes the connection's task.
    waker: Waker,
}

impl Pipeline {
    pub(crate) fn new(frames: FrameReader<Stream>, head: RequestHead, waker: Waker) -> Pipeline {
        Pipeline { frames, head, writing: None, in_flight: VecDeque::new(), next_correlation_id: 0, waker }
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub(crate) fn wake(&self) {
        self.waker.wake_by_ref();
    }

    /// Begins a request. The one before it must be written.
    pub(crate) fn begin(&mut self, batch: Bytes, due: Instant) {
        assert!(self.writing.is_none(), "a request begins only after the last one is written");
        self.head.set(CORRELATION_ID_AT, self.next_correlation_id);
        self.in_flight.push_back((self.next_correlation_id, due));
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1);
        self.writing = Some((batch, 0));
    }

    /// Writes the rest of the last request.
    pub(crate) fn poll_write(&mut self) -> Poll<io::Result<()>> {
        let Some((batch, written)) = &mut self.writing else { return Poll::Ready(Ok(())) };
        let (head, context) = (&self.head.0, &mut Context::from_waker(&self.waker));
        let mut stream = Pin::new(self.frames.get_mut());
        while *written < head.len() + batch.len() {
            let rest = [&head[head.len().min(*written)..], &batch[written.saturating_sub(head.len())..]];
            match ready!(stream.as_mut().poll_write_vectored(context, &rest.map(IoSlice::new)))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => *written += count,
            }
        }
        ready!(stream.poll_flush(context))?;
        self.writing = None;
        Poll::Ready(Ok(()))
    }

    /// Ends the oldest request without a response, as acks=0 needs. Returns false if there is none.
    pub(crate) fn forget_oldest(&mut self) -> bool {
        self.in_flight.pop_front().is_some()
    }

    /// Reads a response. Returns the due moment of its request, and its error code.
    pub(crate) fn poll_response(&mut self) -> Poll<anyhow::Result<(Instant, i16)>> {
        let frame = ready!(pin!(self.frames.next()).poll(&mut Context::from_waker(&self.waker)))?;
        Poll::Ready(frame.context("the broker closed the connection").and_then(|frame| self.decode(frame)))
    }

    fn decode(&mut self, mut frame: Bytes) -> anyhow::Result<(Instant, i16)> {
        let (expected, due) = *self.in_flight.front().context("the broker sent a response without a request")?;
        let correlation_id = codec::decode_response_header(ProduceRequest::KEY, VERSION, &mut frame)?;
        ensure!(correlation_id == expected, "the broker responded out of order");
        let response = codec::decode_response::<ProduceRequest>(VERSION, frame)?;
        let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let code = partition.context("the response names no partition")?.error_code;
        self.in_flight.pop_front();
        Ok((due, code))
    }
}
