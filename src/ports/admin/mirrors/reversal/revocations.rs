//! Removes the permissions that the other cluster has revoked before the reversal. Only its old link knows them, and
//! the operator deletes that link next.

use super::losses::Reversal;
use highwater_admin_api::access::sentence;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::intent::Intent;
use highwater_mirror::check::{Report, Severity};
use highwater_mirror::sync::acls;
use highwater_mirror::sync::error::SyncError;

impl Reversal<'_> {
    pub(crate) async fn follow_revocations(&self, report: &mut Report) {
        if let Err(error) = self.remove_revoked(report).await {
            let problem = format!("Permissions that the other cluster has revoked may still be valid here: {error}.");
            let remedy = "Repeat the command before you delete the old link there.";
            report.add(Severity::Warning, "ACLs", "", problem, remedy);
        }
    }

    async fn remove_revoked(&self, report: &mut Report) -> Result<(), SyncError> {
        let (copier, link) = (&self.links.copier, self.links.image().mirrors.links.get(self.link).cloned());
        let Some(link) = link.filter(|link| self.selection.copies_acls && !link.paused) else { return Ok(()) };
        let source = copier.engine.source(&link);
        let revoked = acls::copy_and_find_revoked(&copier.context, &source, self.link, self.selection).await?;
        for (acl, is_needed) in revoked {
            let problem = format!("The other cluster has revoked '{}'.", sentence::write(&acl));
            let remedy = if is_needed {
                "It stays, because the clients of other topics here may need it. If not, use `highwater acl remove`."
            } else {
                copier.context.submit_all(Intent::ChangeAccess(vec![AccessChange::RemoveAcl(acl)])).await?;
                "It is removed here too. If this site needs it, use `highwater acl add`."
            };
            report.add(Severity::Warning, "ACLs", "", problem, remedy);
        }
        Ok(())
    }
}
