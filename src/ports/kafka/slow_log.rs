//! Logs requests that took too long, with their client, their partition and their longest stage.
//!
//! A produce names the partition that it waited for last, or the last one that its connection wrote to if it was
//! abandoned. A fetch names the partition that returned the most bytes. `left_out` counts the lines that were skipped.

use highwater_config::general::SLOW_REQUEST_MS;
use highwater_config::node::NodeConfig;
use highwater_ids::TopicPartition;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::quorum::Quorum;
use highwater_platform::log_limit::LogLimit;
use highwater_platform::stop::stopped;
use highwater_telemetry::traffic::client_table::ClientKey;
use highwater_telemetry::traffic::requests::{self, Api, Stage, StageTimes};
use highwater_telemetry::traffic::topics;
use highwater_wire::apis;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;

pub struct SlowLog {
    threshold_ms: AtomicU64,
    /// A limit of its own, so that slow requests cannot push other warnings out of the log.
    limit: LogLimit,
}

impl Default for SlowLog {
    fn default() -> Self {
        SlowLog { threshold_ms: AtomicU64::new(u64::MAX), limit: LogLimit::default() }
    }
}

pub(crate) struct SlowRequest<'a> {
    pub api: Api,
    pub client: ClientKey,
    pub peer: SocketAddr,
    pub partition: Option<TopicPartition>,
    pub latency: Duration,
    pub times: &'a StageTimes,
    /// The connection ended before the response was written.
    pub is_abandoned: bool,
}

impl SlowLog {
    /// Keeps the threshold at `highwater.slow.request.ms`, which can change while the node runs.
    pub async fn follow_config(
        self: Arc<Self>,
        quorum: Quorum,
        node: Arc<NodeConfig>,
        mut stop: watch::Receiver<bool>,
    ) {
        let mut updates = quorum.subscribe();
        loop {
            let ms = ConfigLayers::new(&quorum.image().configs, &node.kafka, node.node_id).get(SLOW_REQUEST_MS);
            self.threshold_ms.store(ms.unwrap_or(u64::MAX), Relaxed);
            tokio::select! {
                () = stopped(&mut stop) => return,
                update = updates.recv() => if matches!(update, Err(RecvError::Closed)) { return },
            }
        }
    }

    pub(crate) fn is_slow(&self, latency: Duration) -> bool {
        latency >= Duration::from_millis(self.threshold_ms.load(Relaxed))
    }

    /// Counts a slow request, and logs it unless there were too many in this second.
    pub(crate) fn report(&self, request: &SlowRequest<'_>) {
        let stage = request.times.involuntary().max_by_key(|(_, time)| *time).map_or(Stage::Handle, |(stage, _)| stage);
        requests::add_slow(stage);
        let Some(left_out) = self.limit.admit() else { return };
        let name = |id: TopicPartition| match topics::name_of(id.topic) {
            Some(topic) => format!("{topic}-{}", id.partition),
            None => format!("{}-{}", id.topic, id.partition),
        };
        let ms = |time: Duration| time.as_micros() as f64 / 1e3;
        let of = |wanted| request.times.iter().find(|(stage, _)| *stage == wanted).map(|(_, time)| ms(time));
        logging::warn!(
            api = %apis::metric_name(request.api.key, request.api.is_from_broker),
            took_ms = ms(request.latency),
            stage = %stage.name(),
            partition = request.partition.map(name).map(logging::field::display),
            client_id = &*request.client.client_id,
            principal = &*request.client.principal,
            peer = %request.peer,
            queue_ms = of(Stage::Queue),
            append_ms = of(Stage::Append),
            sync_ms = of(Stage::Sync),
            replicas_ms = of(Stage::Replicas),
            handle_ms = of(Stage::Handle),
            wait_ms = of(Stage::Wait),
            send_ms = of(Stage::Send),
            abandoned = request.is_abandoned.then_some(true),
            left_out,
            "slow request"
        );
    }
}
