//! The `Balance` service. The controller answers every call, because the balancer runs there.

use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use crate::context::views::ids;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_config::topic::PINNED;
use highwater_metadata::balance::{
    BalanceMove, BalanceReport, BalanceRequest, BrokerBalance, LISTED_MOVES_MAX, LoadReport,
};
use highwater_metadata::command::{ConfigChange, ConfigResource, MetadataError};
use highwater_metadata::intent::{Intent, IntentAnswer, IntentError};
use highwater_proto::admin::balance_server::Balance;
use highwater_proto::admin::{
    self as proto, ApplyBalanceRequest, ApplyBalanceResponse, DescribeBalanceRequest, DescribeBalanceResponse,
    SetBalancerEnabledRequest, SetBalancerEnabledResponse, SetTopicPinnedRequest, SetTopicPinnedResponse,
};
use std::sync::Arc;
use tonic::{Request, Response, Status};

const DEFAULT_LIMIT: u32 = 100;

pub(crate) struct BalanceService {
    pub parts: Arc<AdminParts>,
}

impl Balance for BalanceService {
    async fn describe(&self, request: Request<DescribeBalanceRequest>) -> Reply<DescribeBalanceResponse> {
        let (acls, DescribeBalanceRequest { plan, limit }) = (CallerAcls::of(&request), request.into_inner());
        let limit = if limit == 0 { DEFAULT_LIMIT } else { limit.min(LISTED_MOVES_MAX) };
        let BalanceReport { enabled, applying, activity, plan } =
            self.submit(BalanceRequest::Describe { plan, limit }).await?;
        let plan = plan.unwrap_or_default();
        Ok(Response::new(DescribeBalanceResponse {
            enabled,
            applying,
            state: activity.state,
            moves_left: count(activity.moves_left),
            bytes_left: bytes(activity.bytes_left),
            recent: activity.recent.into_iter().map(move_message).filter(|it| acls.sees_topic(&it.topic)).collect(),
            planned: plan.listed.into_iter().map(move_message).filter(|it| acls.sees_topic(&it.topic)).collect(),
            planned_moves: count(plan.moves),
            planned_bytes: bytes(plan.bytes),
            brokers: plan.brokers.into_iter().map(broker_message).collect(),
            remarks: plan.remarks,
        }))
    }

    async fn apply(&self, _request: Request<ApplyBalanceRequest>) -> Reply<ApplyBalanceResponse> {
        let plan = self.submit(BalanceRequest::Apply).await?.plan.unwrap_or_default();
        Ok(Response::new(ApplyBalanceResponse { moves: count(plan.moves), bytes: bytes(plan.bytes) }))
    }

    async fn set_enabled(&self, request: Request<SetBalancerEnabledRequest>) -> Reply<SetBalancerEnabledResponse> {
        self.submit(BalanceRequest::SetEnabled(request.into_inner().enabled)).await?;
        Ok(Response::new(SetBalancerEnabledResponse {}))
    }

    async fn set_pinned(&self, request: Request<SetTopicPinnedRequest>) -> Reply<SetTopicPinnedResponse> {
        let SetTopicPinnedRequest { topic, pinned } = request.into_inner();
        let set = [(PINNED.to_string(), pinned.then(|| "true".to_string()))].into();
        let changes = vec![ConfigChange { resource: ConfigResource::Topic(topic.clone()), set }];
        let intent = Intent::SetConfigs { changes, validate_only: false };
        self.parts.proven_image().await?;
        let results = self.parts.submit_items(intent).await?;
        match results.into_iter().find_map(Result::err) {
            None => Ok(Response::new(SetTopicPinnedResponse {})),
            Some(IntentError::Metadata(MetadataError::UnknownTopic)) => Err(errors::no_topic(&topic)),
            Some(error) => Err(errors::of_intent(&error)),
        }
    }
}

impl BalanceService {
    async fn submit(&self, request: BalanceRequest) -> Result<BalanceReport, Status> {
        match self.parts.submit(Intent::Balance(request)).await? {
            IntentAnswer::Balance(report) => Ok(*report),
            _ => Err(errors::of_mismatch()),
        }
    }
}

fn count(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn bytes(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

fn move_message(planned: BalanceMove) -> proto::BalanceMove {
    proto::BalanceMove {
        partition: planned.partition.partition,
        from: ids(&planned.from),
        to: ids(&planned.to),
        bytes: bytes(planned.bytes()),
        began_ms: planned.began_ms,
        ended_ms: planned.ended_ms,
        cancelled: planned.cancelled,
        topic: planned.topic,
        reason: planned.reason,
    }
}

fn broker_message(BrokerBalance { broker, now, planned }: BrokerBalance) -> proto::BrokerBalance {
    let load = |load: LoadReport| proto::BrokerLoad {
        replicas: count(load.replicas),
        leaders: count(load.leaders),
        bytes: bytes(load.bytes),
    };
    proto::BrokerBalance { broker: broker.0, now: Some(load(now)), planned: Some(load(planned)) }
}
