//! The `Upgrade` service: shows and raises the feature level.

use crate::context::errors::Reply;
use crate::context::parts::AdminParts;
use crate::losses::access::claims_in_files;
use highwater_admin_api::access::group_acls;
use highwater_admin_api::role::{CallerRole, Role};
use highwater_config::general::FINALIZE_AFTER;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_controller::releases;
use highwater_metadata::intent::Intent;
use highwater_metadata::levels::{Feature, Level, UpgradeRequest};
use highwater_proto::admin::{
    DescribeUpgradeRequest, FinalizeUpgradeRequest, NodeRelease, UpgradeStatus, upgrade_server,
};
use highwater_text::words::{counted, named};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct UpgradeService {
    pub parts: Arc<AdminParts>,
}

impl upgrade_server::Upgrade for UpgradeService {
    async fn describe(&self, request: Request<DescribeUpgradeRequest>) -> Reply<UpgradeStatus> {
        let names_acls = CallerRole::of(&request).0 >= Some(Role::Operator);
        let (status, warnings) = tokio::join!(self.status(), self.changed_access(names_acls));
        Ok(Response::new(UpgradeStatus { warnings, ..status }))
    }

    async fn finalize(&self, _: Request<FinalizeUpgradeRequest>) -> Reply<UpgradeStatus> {
        if self.parts.image().level() >= Level::newest() {
            return Ok(Response::new(self.status().await));
        }
        self.parts.proven_image().await?;
        // A controller of the former release knows no higher level, and so would not refuse.
        let (before, warnings) = tokio::join!(self.status(), self.changed_access(true));
        if !before.obstacles.is_empty() {
            return Err(Status::failed_precondition(releases::refusal(&before.obstacles)));
        }
        self.parts.submit(Intent::Upgrade(UpgradeRequest::Finalize)).await?;
        match self.status().await {
            after if after.is_finalized => Ok(Response::new(UpgradeStatus { warnings, ..after })),
            _ => Err(Status::unknown(
                "this node has not seen the new level yet; look at `highwater cluster upgrade status`",
            )),
        }
    }
}

impl UpgradeService {
    /// Returns warnings if a groups claim in a node's file waits for the level. Release 0.5 ignores ACLs for groups.
    async fn changed_access(&self, names_acls: bool) -> Vec<String> {
        let image = self.parts.image();
        if image.allows(Feature::SignOn) || !self.parts.config.kafka.has_acls() && image.access.acls.is_empty() {
            return Vec::new();
        }
        let mut claims = claims_in_files(&self.parts).await;
        claims.retain(|_, claim| claim.as_ref().is_some_and(|claim| !claim.is_empty()));
        if claims.is_empty() {
            return Vec::new();
        }
        let acls = group_acls::all(&image.access);
        let shown = match names_acls && !acls.is_empty() {
            true => group_acls::quoted(&acls),
            false => format!("the cluster has {}", counted(acls.len() as u64, "such ACL")),
        };
        let nodes = named("node", &Vec::from_iter(claims.keys()));
        let warning = format!(
            "{GROUPS_CLAIM} is set on {nodes}, so the ACLs for groups begin to count with the end of the upgrade: {shown}"
        );
        [warning].into_iter().chain(group_acls::logins_without_groups(&image.access)).collect()
    }

    async fn status(&self) -> UpgradeStatus {
        let nodes = releases::ask_all(&self.parts.quorum).await;
        let (level, newest) = (self.parts.image().level(), Level::newest());
        let concerns_users = |feature: &Feature| !matches!(feature, Feature::ManyFetchLanes | Feature::MemberFields);
        let waiting = Feature::ALL.iter().filter(|it| !level.has(**it) && concerns_users(it));
        let timer = self.parts.config.kafka.get(FINALIZE_AFTER).filter(|_| level < newest);
        let node = |node: &releases::NodeRelease| NodeRelease {
            node: node.id.node.0,
            responds: node.silence.is_none(),
            version: node.version.clone().unwrap_or_default(),
            newest_level: node.level.map(|level| level.0.into()),
        };
        UpgradeStatus {
            level: level.0.into(),
            newest_level: newest.0.into(),
            is_finalized: level >= newest,
            oldest_release: level.first_release(),
            waiting_features: waiting.map(|feature| feature.words().to_string()).collect(),
            obstacles: if level < newest { releases::obstacles(&nodes, newest) } else { Vec::new() },
            finalizes_after_ms: timer.map(|wait| u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)),
            nodes: nodes.iter().map(node).collect(),
            warnings: Vec::new(),
        }
    }
}
