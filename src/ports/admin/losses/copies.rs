//! Finds the changes that delete a last copy: a mirror whose source may lack its records, or records in the bucket.

use super::inquiry::Inquiry;
use crate::mirrors::service::MirrorsService;
use crate::tier::service::TierService;
use highwater_admin_api::losses;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::levels::Feature;
use highwater_metadata::losses::LossyChange;
use highwater_proto::admin::mirrors_server::Mirrors;
use highwater_proto::admin::tier_server::Tier;
use highwater_proto::admin::{DescribeMirrorsRequest, DescribeTierRequest, Loss};
use tonic::{Code, Request, Response};

pub(super) async fn find(
    inquiry: &Inquiry,
    mirrors: &MirrorsService,
    tier: &TierService,
    changes: &[LossyChange],
) -> Vec<Vec<Loss>> {
    let (mut all, mut links) = (Vec::new(), None);
    if changes.iter().any(|change| deleted_mirror(inquiry, change).is_some()) {
        let described = inquiry.ask(mirrors.describe(Request::new(DescribeMirrorsRequest::default()))).await;
        links = described.and_then(Result::ok).map(Response::into_inner);
    }
    for change in changes {
        all.push(Vec::from_iter(match change {
            LossyChange::Configs(change) if inquiry.image.ends_tiering(change) => {
                of_bucket(inquiry, tier, change).await
            }
            _ => deleted_mirror(inquiry, change).and_then(|name| losses::of_mirror(name, links.as_ref())),
        }));
    }
    all
}

fn deleted_mirror<'a>(inquiry: &'a Inquiry, change: &LossyChange) -> Option<&'a str> {
    let LossyChange::Delete(id) = change else { return None };
    inquiry.image.mirrors.topics.get(id).filter(|topic| !topic.is_promoted())?;
    Some(&inquiry.image.topic(*id)?.name)
}

async fn of_bucket(inquiry: &Inquiry, tier: &TierService, change: &ConfigChange) -> Option<Loss> {
    let ConfigResource::Topic(topic) = &change.resource else { return None };
    let request = Request::new(DescribeTierRequest { topic: topic.clone(), with_disks: true });
    let described = match inquiry.ask(tier.describe(request)).await {
        Some(Err(status)) if matches!(status.code(), Code::FailedPrecondition | Code::NotFound) => return None,
        described => described.and_then(Result::ok).map(Response::into_inner),
    };
    losses::of_bucket(topic, described.as_ref(), inquiry.image.allows(Feature::TierNotes))
}
