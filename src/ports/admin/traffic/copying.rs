//! Copies the history and the elections of the next brokers by id, so that the cluster's past outlives them.
//!
//! The other broker holds each call until it has news. An idle cluster therefore makes three calls a minute for each
//! copy, and a busy one about two a second.

use super::fan_out::FanOut;
use super::local::WAIT_MAX;
use highwater_ids::{BrokerEpoch, BrokerId};
use highwater_metadata::image::Image;
use highwater_proto::admin::{HistoryRequest, NodeReportRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::sleep;

/// The number of brokers that each node copies.
pub(crate) const COPIES: usize = 2;
const CALL_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The pause after a refusal, which lasts until an operator acts.
const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// Copies the broker at `place` behind this node, whichever that is at the time.
pub(crate) async fn run(fan_out: Arc<FanOut>, place: usize) {
    let (me, quorum) = (fan_out.local.node, &fan_out.local.quorum);
    let mut updates = quorum.subscribe();
    loop {
        let followed = source(&quorum.image(), me, place);
        let mut copying = std::pin::pin!(copy(&fan_out, followed));
        while followed == source(&quorum.image(), me, place) {
            tokio::select! {
                () = &mut copying => return,
                update = updates.recv() => if matches!(update, Err(RecvError::Closed)) {
                    return;
                },
            }
        }
    }
}

fn source(image: &Image, me: BrokerId, place: usize) -> Option<(BrokerId, BrokerEpoch)> {
    let alive = || image.brokers.iter().filter(|(_, broker)| !broker.fenced).map(|(id, broker)| (*id, broker.epoch));
    alive().filter(|(id, _)| *id > me).chain(alive().filter(|(id, _)| *id < me)).nth(place)
}

/// Never returns.
async fn copy(fan_out: &FanOut, source: Option<(BrokerId, BrokerEpoch)>) {
    let Some((broker, _)) = source else { return std::future::pending().await };
    loop {
        let history = Some(HistoryRequest { wait: true, ..HistoryRequest::default() });
        let request = NodeReportRequest { history, ..NodeReportRequest::default() };
        let answer = fan_out.ask(broker, request, WAIT_MAX + RETRY_PAUSE).await;
        let pause = match answer {
            Ok(_) => CALL_PAUSE,
            Err(error) if error.is_distrust() => REFUSED_PAUSE,
            Err(_) => RETRY_PAUSE,
        };
        sleep(pause).await;
    }
}
