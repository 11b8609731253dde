//! The rates of topics and clients on this node: the difference between two readings of their counters.

use highwater_ids::TopicId;
use highwater_proto::admin::{Rates, TopicShare};
use highwater_telemetry::traffic::client_table::ClientTraffic;
use highwater_telemetry::traffic::flow::Flow;
use highwater_telemetry::traffic::topics::TopicTraffic;
use highwater_telemetry::traffic::{clients, topics};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

/// The readings that are kept. A rate spans all of them.
const READINGS_MAX: usize = 3;

#[derive(Default)]
pub(crate) struct Reading {
    /// The topics that ever had traffic here.
    pub topics: HashMap<TopicId, TopicTraffic>,
    /// By their serial numbers.
    pub clients: HashMap<u64, ClientTraffic>,
}

impl Reading {
    /// Visits all topics and connections of this node.
    pub(crate) fn take() -> Reading {
        let used = topics::read().into_iter().filter(|topic| topic.flow != Flow::default());
        Reading {
            topics: used.map(|topic| (topic.id, topic)).collect(),
            clients: clients::read().into_iter().map(|client| (client.serial, client)).collect(),
        }
    }
}

/// The last readings, oldest first.
#[derive(Default)]
pub(crate) struct Readings(VecDeque<(Instant, Arc<Reading>)>);

impl Readings {
    /// Adds a reading. `None` repeats the last one, for a node that had no traffic since.
    pub(crate) fn push(&mut self, now: Instant, reading: Option<Reading>) {
        let reading = reading.map_or_else(|| self.window().last, Arc::new);
        if self.0.len() == READINGS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((now, reading));
    }

    pub(crate) fn window(&self) -> Window {
        let (Some(first), Some(last)) = (self.0.front(), self.0.back()) else { return Window::default() };
        let seconds = last.0.saturating_duration_since(first.0).as_secs_f64();
        Window { first: first.1.clone(), last: last.1.clone(), seconds }
    }
}

/// Two readings, and the time between them.
#[derive(Default)]
pub(crate) struct Window {
    pub first: Arc<Reading>,
    pub last: Arc<Reading>,
    pub seconds: f64,
}

impl Window {
    /// Returns the rate of a counter. A counter that has fallen began at zero again.
    pub(crate) fn rate(&self, first: u64, last: u64) -> f64 {
        if self.seconds > 0.0 { last.checked_sub(first).unwrap_or(last) as f64 / self.seconds } else { 0.0 }
    }

    pub(crate) fn rates(&self, first: Flow, last: Flow) -> Rates {
        Rates {
            bytes_in: self.rate(first.bytes_in, last.bytes_in),
            bytes_out: self.rate(first.bytes_out, last.bytes_out),
            records_in: self.rate(first.records_in, last.records_in),
            records_out: self.rate(first.records_out, last.records_out),
        }
    }

    /// Returns the rates and last writes of topics, without sizes.
    pub(crate) fn topics(&self) -> impl Iterator<Item = TopicShare> {
        // A topic that was deleted since the reading must not lend its figures to a new one of the same name.
        self.last.topics.values().filter(|topic| topics::name_of(topic.id).is_some()).map(|topic| {
            let first = self.first.topics.get(&topic.id).map(|topic| topic.flow).unwrap_or_default();
            TopicShare {
                name: topic.name.to_string(),
                rates: Some(self.rates(first, topic.flow)),
                last_write_ms: topic.last_write_ms,
                ..TopicShare::default()
            }
        })
    }
}

pub(crate) fn add(sum: &mut Option<Rates>, more: Option<Rates>) {
    let Some(more) = more else { return };
    let sum = sum.get_or_insert_default();
    sum.bytes_in += more.bytes_in;
    sum.bytes_out += more.bytes_out;
    sum.records_in += more.records_in;
    sum.records_out += more.records_out;
}
