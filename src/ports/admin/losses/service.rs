//! The `Losses` service. The dry run is a method of its own, because an older node would ignore a new field of the
//! real request, and make the change.

use super::finder::Finder;
use crate::context::errors::{self, Reply};
use crate::topics::purge;
use crate::{configs, hidden, routing};
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_metadata::intent::Intent;
use highwater_metadata::losses::LossyChange;
use highwater_proto::admin::find_losses_request::Change;
use highwater_proto::admin::losses_server::Losses;
use highwater_proto::admin::{FindLossesRequest, FindLossesResponse};
use highwater_replica::deletion;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

const DRY_RUN_WAIT: Duration = Duration::from_secs(10);

pub(crate) struct LossesService(pub Arc<Finder>);

impl Losses for LossesService {
    async fn find(&self, request: Request<FindLossesRequest>) -> Reply<FindLossesResponse> {
        let acls = CallerAcls::of(&request);
        let asked = request.into_inner().change.ok_or_else(|| Status::invalid_argument("name the change to check"))?;
        let parts = &self.0.parts;
        let image = parts.proven_image().await?;
        let (change, refusal) = match asked {
            Change::DeleteTopic(request) => {
                let id = errors::find_topic(&image, &request.name)?.id;
                let refusal = image.require_unprotected(&request.name, "it cannot be deleted").err();
                (LossyChange::Delete(id), refusal.map(|error| error.to_string()))
            }
            Change::PurgeTopic(request) => {
                let change = purge::lossy_change(errors::find_topic(&image, &request.name)?, &request);
                let refusal = deletion::deletable_topic(&image, &parts.config, &request.name).err();
                (change, refusal.map(|why| errors::of_purge(&request.name, why).message().to_string()))
            }
            Change::AlterConfigs(request) => {
                routing::check_dead_letters(parts, &acls, &request).await?;
                let change = configs::change(parts, &image, &request)?;
                let trial = Intent::SetConfigs { changes: vec![change.clone()], validate_only: true };
                let refusal = parts.submit_items(trial).await?.pop().and_then(Result::err);
                let topic = request.topic.unwrap_or_default();
                let words = refusal.map(|error| hidden::conceal_relatives(&acls, &image, &topic, &error.to_string()));
                (LossyChange::Configs(change), words)
            }
        };
        Ok(Response::new(FindLossesResponse { losses: self.0.find_one(change, DRY_RUN_WAIT, acls).await, refusal }))
    }
}
