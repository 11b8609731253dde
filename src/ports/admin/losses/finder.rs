//! Runs the checks side by side, so that a silent node hides only the losses that it alone knows.

use super::inquiry::{Inquiry, concealed};
use super::{access, copies, queues, records};
use crate::context::audit_notes::NotedLosses;
use crate::context::errors::Reply;
use crate::context::parts::AdminParts;
use crate::mirrors::service::MirrorsService;
use crate::tier::service::TierService;
use futures::future::BoxFuture;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_metadata::losses::{self, LOSSES_WAIT, LossFinder, LossyChange};
use highwater_platform::clock;
use highwater_proto::admin::Loss;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

pub(crate) struct Finder {
    pub parts: Arc<AdminParts>,
    mirrors: MirrorsService,
    tier: TierService,
    group_surveys: queues::Surveys,
}

/// Logs the losses when it is dropped, so also if the caller leaves before the result.
struct Unlogged(Vec<Loss>);

impl Drop for Unlogged {
    fn drop(&mut self) {
        losses::log(&self.0);
    }
}

impl LossFinder for Finder {
    fn find<'a>(&'a self, changes: &'a [LossyChange], wait: Duration) -> BoxFuture<'a, Vec<Vec<Loss>>> {
        self.search(
            changes,
            wait,
            changes.iter().all(|change| matches!(change, LossyChange::Purge(..))),
            CallerAcls::default(),
        )
    }
}

impl Finder {
    pub(crate) fn new(parts: Arc<AdminParts>) -> Finder {
        let (mirrors, tier) = (MirrorsService::new(parts.clone()), TierService::new(parts.clone()));
        Finder { parts, mirrors, tier, group_surveys: queues::Surveys::new() }
    }

    pub(crate) fn search<'a>(
        &'a self,
        changes: &'a [LossyChange],
        wait: Duration,
        may_be_routine: bool,
        acls: CallerAcls,
    ) -> BoxFuture<'a, Vec<Vec<Loss>>> {
        Box::pin(async move {
            let inquiry = Inquiry {
                parts: self.parts.clone(),
                image: self.parts.image(),
                deadline: clock::now() + wait,
                may_be_routine,
                acls,
            };
            let (mut all, of_schedules, of_queues, of_copies, of_access) = tokio::join!(
                records::count(&inquiry, changes),
                records::of_schedules(&inquiry, changes),
                queues::find(&inquiry, &self.group_surveys, changes),
                copies::find(&inquiry, &self.mirrors, &self.tier, changes),
                access::find(&inquiry, changes),
            );
            for more in [of_schedules, of_queues, of_copies, of_access] {
                all.iter_mut().zip(more).for_each(|(losses, more)| losses.extend(more));
            }
            for (losses, change) in all.iter_mut().zip(changes) {
                let Some((purge, kind)) = records::as_purge(&inquiry, change, losses).await else { continue };
                let purge = [purge];
                let (scheduled, queued) = tokio::join!(
                    records::of_schedules(&inquiry, &purge),
                    queues::find(&inquiry, &self.group_surveys, &purge),
                );
                // The kind stays that of the cause, because it decides whether a command asks.
                losses.extend(
                    scheduled.into_iter().chain(queued).flatten().map(|loss| Loss { kind: kind.into(), ..loss }),
                );
            }
            for (losses, change) in all.iter_mut().zip(changes).filter(|_| inquiry.acls.is_limited()) {
                let mut seen = BTreeSet::new();
                let is_visible = inquiry.sees_object(change);
                let shown = losses.drain(..).map(|loss| if is_visible { loss } else { concealed(loss) });
                // The number of equal losses would count hidden groups.
                *losses = shown.filter(|loss| seen.insert((loss.kind, loss.description.clone()))).collect();
            }
            all
        })
    }

    pub(crate) async fn find_one(&self, change: LossyChange, wait: Duration, acls: CallerAcls) -> Vec<Loss> {
        self.search(&[change], wait, false, acls).await.pop().unwrap_or_default()
    }

    /// Makes a change. Unless it is refused, its losses go to the log and to the call's audit line.
    pub(crate) async fn noting<T>(
        &self,
        noted: NotedLosses,
        change: LossyChange,
        make: impl Future<Output = Reply<T>>,
    ) -> Reply<T> {
        self.noting_all(noted, &[change], make).await
    }

    /// Like [`Finder::noting`], for changes that are made together.
    pub(crate) async fn noting_all<T>(
        &self,
        noted: NotedLosses,
        changes: &[LossyChange],
        make: impl Future<Output = Reply<T>>,
    ) -> Reply<T> {
        let mut losses = Unlogged(self.search(changes, LOSSES_WAIT, false, CallerAcls::default()).await.concat());
        noted.replace(losses.0.iter().map(|loss| loss.description.clone()).collect());
        let reply = make.await;
        if reply.as_ref().is_err_and(|status| !matches!(status.code(), Code::Unknown | Code::DeadlineExceeded)) {
            losses.0.clear();
            noted.replace(Vec::new());
        }
        reply
    }
}
