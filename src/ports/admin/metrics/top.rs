//! The metrics of the busiest topics and clients.

use highwater_config::broker::BrokerConfigs;
use highwater_config::general::{METRICS_CLIENTS_MAX, METRICS_TOPICS_MAX};
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;
use highwater_telemetry::top_list::{Reading, TopList};
use highwater_telemetry::traffic::client_table::ClientKey;
use highwater_telemetry::traffic::flow::Flow;
use highwater_telemetry::traffic::{clients, topics, totals};
use parking_lot::Mutex;
use std::sync::Arc;

/// The label of everything that is not listed. No topic and no principal can have this name.
pub(crate) const REST: &str = "(other)";

pub(crate) struct TopTraffic {
    pub topics_max: usize,
    pub clients_max: usize,
    /// Bytes and records in, bytes and records out.
    topics: Mutex<TopList<Arc<str>, 4>>,
    /// The same, then requests and milliseconds of throttling.
    clients: Mutex<TopList<ClientKey, 6>>,
}

impl TopTraffic {
    pub(crate) fn new(configs: &BrokerConfigs) -> TopTraffic {
        let (topics_max, clients_max) = (configs.get(METRICS_TOPICS_MAX), configs.get(METRICS_CLIENTS_MAX));
        TopTraffic {
            topics_max,
            clients_max,
            topics: Mutex::new(TopList::new(topics_max, [1.0, 0.0, 1.0, 0.0])),
            // A request weighs as much as 100 bytes, so that a client which only floods the node is listed too.
            clients: Mutex::new(TopList::new(clients_max, [1.0, 0.0, 1.0, 0.0, 100.0, 0.0])),
        }
    }

    pub(crate) fn write(&self, page: &Page, image: &Image) {
        self.write_topics(page, image);
        self.write_clients(page);
    }

    fn write_topics(&self, page: &Page, image: &Image) {
        let mut list = self.topics.lock();
        // A deleted topic may still have replicas here while a new one has its name.
        let live = topics::read().into_iter().filter(|topic| image.topic(topic.id).is_some());
        let readings = live.map(|topic| {
            let Flow { bytes_in, records_in, bytes_out, records_out } = topic.flow;
            let counts = [bytes_in, records_in, bytes_out, records_out];
            Reading { key: topic.name, serial: topic.id.0.as_u128(), counts }
        });
        list.update(readings, [0; 4], clock::wall_ms());
        let metrics =
            [&names::TOPIC_BYTES_IN, &names::TOPIC_RECORDS_IN, &names::TOPIC_BYTES_OUT, &names::TOPIC_RECORDS_OUT];
        for (topic, counts) in list.listed().map(|(topic, counts)| (&**topic, counts)).chain([(REST, list.rest())]) {
            metrics.into_iter().zip(counts).for_each(|(metric, count)| page.set_with_labels(metric, [topic], count));
        }
    }

    fn write_clients(&self, page: &Page) {
        let counts = |flow: Flow, requests, throttle_ms| {
            [flow.bytes_in, flow.records_in, flow.bytes_out, flow.records_out, requests, throttle_ms]
        };
        let (mut list, totals) = (self.clients.lock(), totals::read());
        let readings = clients::read().into_iter().map(|client| Reading {
            key: client.key,
            serial: client.serial.into(),
            counts: counts(client.counts.flow, client.counts.requests, client.counts.throttle_ms),
        });
        list.update(readings, counts(totals.clients, totals.requests, 0), clock::wall_ms());
        let metrics = [
            &names::CLIENT_BYTES_IN,
            &names::CLIENT_RECORDS_IN,
            &names::CLIENT_BYTES_OUT,
            &names::CLIENT_RECORDS_OUT,
            &names::CLIENT_REQUESTS,
        ];
        let listed = list.listed().map(|(key, counts)| ([&*key.principal, &*key.client_id], counts));
        for (labels, [counts @ .., throttle_ms]) in listed.chain([([REST, REST], list.rest())]) {
            metrics.into_iter().zip(counts).for_each(|(metric, count)| page.set_with_labels(metric, labels, count));
            page.set_fraction(&names::CLIENT_THROTTLE_TIME, labels, throttle_ms as f64 / 1e3);
        }
    }
}
