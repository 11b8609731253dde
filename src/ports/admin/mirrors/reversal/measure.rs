//! Names all that a reversal would lose, before it changes anything.
//!
//! Only the leaders are asked. A replica that was cut off with unacknowledged records may lead later; its partition
//! then stops, until the command is repeated with `--cut-tail`.

use super::losses::{Losses, Reversal, describe, topics_of};
use crate::mirrors::retries::retried;
use highwater_controller::adoption::local_state;
use highwater_metadata::levels::Feature;
use highwater_mirror::check::{Report, Severity};
use highwater_mirror::source::client::Source;
use tonic::Status;

const TAIL_REMEDY: &str = "Stop the producers here, save the records that you need, and add --cut-tail. But if this \
    cluster has stayed in production, as in a drill, cut nothing: in the other cluster, save its own records, delete \
    the link and these topics, and create the link again.";

impl Reversal<'_> {
    /// Adds the losses to the report: as errors where the operator has not consented. Changes nothing.
    pub(crate) async fn measure(&self, source: &Source, report: &mut Report) -> Result<Losses, Status> {
        let losses = retried(|| self.losses()).await?;
        let image = self.links.image();
        for topic in topics_of(&losses.tails) {
            let is_mirror = image.topic_ids.get(topic).is_some_and(|id| image.mirrors.is_read_only(*id));
            let (count, offsets) = describe(&losses.tails, topic);
            let problem = match image.schedule_target(topic).is_some() && losses.begins_again(topic) {
                true => format!(
                    "This cluster has deleted records that may still be pending in the other one, so the cut takes \
                     {count} offsets: {offsets}. The link brings back those that the other cluster has."
                ),
                false => format!("The other cluster never got the last {count} offsets: {offsets}."),
            };
            let (severity, remedy) = match self.cuts_tail {
                true => (Severity::Warning, "--cut-tail allows their deletion."),
                false if is_mirror => (Severity::Error, "Save the records that you need, and add --cut-tail."),
                false => (Severity::Error, TAIL_REMEDY),
            };
            report.add(severity, "topic", topic, problem, remedy);
        }
        if let Some(words) = local_state::warning(topics_of(&losses.tails)) {
            report.add(
                Severity::Warning,
                "link",
                self.link,
                "The cut takes records of changelogs.",
                &format!("{words}."),
            );
        }
        self.report_limits(&losses, report);
        for topic in topics_of(&losses.heads) {
            let (count, offsets) = describe(&losses.heads, topic);
            let problem = format!("The other cluster no longer has the first {count} offsets: {offsets}.");
            let (severity, remedy) = match self.cuts_head {
                true => (Severity::Warning, "--cut-head allows their deletion."),
                false => {
                    (Severity::Error, "A mirror deletes them too. Save the records that you need, and add --cut-head.")
                }
            };
            report.add(severity, "topic", topic, problem, remedy);
        }
        retried(|| self.overruns(&losses)).await?.iter().for_each(|overrun| overrun.report_obstacles(report));
        self.report_groups(source, &losses, report).await?;
        if let Err(error) = self.warn_of_cut_transactions(source, &losses, report).await {
            let problem = format!("The transactions that were open at the cut are not known: {error}.");
            report.add(Severity::Warning, "link", self.link, problem, "The cut aborts them, also committed ones.");
        }
        if let Err(status) = self.warn_of_open_transactions(report).await {
            let problem = format!("The open transactions here are not known: {}.", status.message());
            report.add(Severity::Warning, "link", self.link, problem, "Stop the transactional producers here.");
        }
        Ok(losses)
    }

    /// Names the cuts that cannot be made, and those that take more than the records that differ.
    fn report_limits(&self, losses: &Losses, report: &mut Report) {
        let image = self.links.image();
        for topic in topics_of(&losses.tails).into_iter().chain(topics_of(&losses.heads)) {
            if image.is_protected(topic) {
                let remedy = "Save the records that you need, and set highwater.protected=false.";
                report.add(
                    Severity::Error,
                    "topic",
                    topic,
                    "It is protected, and would lose records.".to_string(),
                    remedy,
                );
            }
        }
        let copy_again = "Save the records that you need, delete the topic here, and let a link copy it again.";
        for (name, id, common_end) in self.plan.partitions() {
            if let Some(refusal) = self.plan.rejoining.get(&id).and(image.require(Feature::MirrorRejoin).err()) {
                report.add(Severity::Error, "topic", name, format!("It cannot be cut: {refusal}."), copy_again);
            }
            let has_tail = losses.tails.contains_key(&(name.to_string(), id.partition));
            if has_tail && image.tiers.partitions.get(&id).is_some_and(|entry| entry.covered_end() > common_end) {
                let problem = "It is tiered beyond the offset where the two clusters part";
                if let Err(refusal) = image.require(Feature::MirrorRejoin) {
                    let problem = format!("{problem}, so it cannot be cut: {refusal}.");
                    report.add(Severity::Error, "topic", name, problem, copy_again);
                } else {
                    let remedy = "The cut takes all of such a partition, and the link copies and uploads it again.";
                    report.add(Severity::Warning, "topic", name, format!("{problem}."), remedy);
                }
            }
        }
    }
}
