//! The `Quotas` service. It checks entities and values with the same functions as Kafka's requests.

use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::access::quota::EntityName;
use highwater_metadata::image::Image;
use highwater_metadata::intent::Intent;
use highwater_proto::admin::quotas_server::Quotas;
use highwater_proto::admin::{
    AlterQuotasRequest, AlterQuotasResponse, ListQuotasRequest, ListQuotasResponse, Quota, QuotaEntity,
};
use highwater_quota::entity::{self, CLIENT_ID, IP, InvalidQuota, USER};
use std::sync::Arc;
use tonic::{Request, Response};

pub(crate) struct QuotasService {
    pub parts: Arc<AdminParts>,
}

impl Quotas for QuotasService {
    async fn list(&self, _request: Request<ListQuotasRequest>) -> Reply<ListQuotasResponse> {
        Ok(Response::new(ListQuotasResponse { quotas: all(&self.parts.image()) }))
    }

    async fn alter(&self, request: Request<AlterQuotasRequest>) -> Reply<AlterQuotasResponse> {
        let change = change(request.into_inner()).map_err(errors::of_quota)?;
        self.parts.submit_one(Intent::ChangeAccess(vec![change])).await?;
        Ok(Response::new(AlterQuotasResponse {}))
    }
}

pub(crate) fn all(image: &Image) -> Vec<Quota> {
    let name = |name: &Option<EntityName>| match name.as_ref()? {
        EntityName::Default => Some(String::new()),
        EntityName::Named(name) => Some(name.clone()),
    };
    let quotas = image.access.quotas.iter().map(|(entity, values)| Quota {
        entity: Some(QuotaEntity {
            user: name(&entity.user),
            client_id: name(&entity.client_id),
            ip: name(&entity.ip),
        }),
        values: values.clone().into_iter().collect(),
    });
    quotas.collect()
}

pub(crate) fn change(request: AlterQuotasRequest) -> Result<AccessChange, InvalidQuota> {
    let QuotaEntity { user, client_id, ip } = request.entity.unwrap_or_default();
    let parts = [(USER, &user), (CLIENT_ID, &client_id), (IP, &ip)].into_iter();
    let parts = parts.filter_map(|(kind, name)| Some((kind, Some(name.as_deref()?).filter(|name| !name.is_empty()))));
    let entity = entity::parse(&parts.collect::<Vec<_>>())?;
    let set = request.set.into_iter().map(|(name, value)| (name, Some(value)));
    let values: Vec<_> = set.chain(request.remove.into_iter().map(|name| (name, None))).collect();
    entity::check_values(&entity, &values)?;
    Ok(AccessChange::SetQuotas { entity, values })
}
