//! `highwater broker drain --wait`: waits until a broker leads nothing.

use crate::cluster_access::{BrokersClient, call_error};
use crate::output::{self, Format};
use crate::progress::CountProgress;
use anyhow::Context;
use highwater_proto::admin::{ListBrokersRequest, SetDrainingRequest};
use std::time::Duration;
use tokio::time::sleep;

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Drains the broker, and returns when other replicas lead all its partitions. After Ctrl-C the broker stays drained.
pub(crate) async fn and_wait(brokers: &mut BrokersClient, broker: i32, format: Format) -> anyhow::Result<()> {
    let total = leaders(brokers, broker).await?;
    brokers.set_draining(SetDrainingRequest { broker, draining: true }).await.map_err(call_error)?;
    let mut left = leaders(brokers, broker).await?;
    if left > 0 {
        output::note(&format!(
            "waiting for {left} partitions that have no other replica in sync on an undrained broker. Start the brokers \
             of their other replicas, which `highwater doctor` names. A partition with one replica never hands over: \
             give it another with `highwater topic reassign`"
        ));
    }
    let progress = CountProgress::new(&format!("broker {broker}"), "leaders moved", format);
    while left > 0 {
        progress.show(total.saturating_sub(left), total.max(left));
        sleep(CHECK_EVERY).await;
        left = leaders(brokers, broker).await?;
    }
    Ok(())
}

async fn leaders(brokers: &mut BrokersClient, broker: i32) -> anyhow::Result<u64> {
    let all = brokers.list(ListBrokersRequest {}).await.map_err(call_error)?.into_inner().brokers;
    let found =
        all.iter().find(|summary| summary.id == broker).with_context(|| format!("there is no broker {broker}"))?;
    Ok(u64::try_from(i64::from(found.leaders))?)
}
