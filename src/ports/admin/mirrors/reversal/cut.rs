//! Moves groups back, and cuts off the tails that were named.

use super::groups::Overrun;
use super::losses::{Losses, Reversal, describe};
use crate::context::errors;
use crate::mirrors::local_groups;
use crate::mirrors::retries::retried;
use highwater_ids::Offset;
use highwater_mirror::check::{Report, Severity};
use highwater_text::words;
use std::collections::BTreeSet;
use std::ops::Range;
use tonic::Status;

impl Reversal<'_> {
    /// Cuts off the named tails of topics that are read-only now. Returns once their leaders have done so.
    pub(crate) async fn finish(&self, named: &Losses, report: &mut Report) -> Result<(), Status> {
        let left = |status: Status| {
            let state = "the topics are read-only mirrors now, but the command did not finish; repeat it";
            Status::new(status.code(), format!("{state}: {}", status.message()))
        };
        self.cut(named, report).await.map_err(left)
    }

    async fn cut(&self, named: &Losses, report: &mut Report) -> Result<(), Status> {
        let frozen = retried(|| self.stopped_losses()).await?;
        let is_named = |id, tail: &Range<Offset>| {
            named.tails.get(id).is_some_and(|named| named.start <= tail.start && tail.end <= named.end)
        };
        if let Some(((topic, _), _)) = frozen.tails.iter().find(|(id, tail)| !is_named(*id, tail)) {
            let (count, offsets) = describe(&frozen.tails, topic);
            return Err(Status::failed_precondition(format!(
                "producers were still writing, so nothing was cut. The other cluster never got the last {count} \
                 offsets of {topic}: {offsets}. Save the records that you need, and use --cut-tail"
            )));
        }
        // The groups go first, because a repeated command could not tell after the cut that their offsets are wrong.
        let mut below_start = Vec::new();
        let overruns = retried(|| self.overruns(named)).await?;
        overruns.chunk_by(|one, next| one.group == next.group).for_each(|of_group| report_move(of_group, report));
        for overrun in overruns {
            if self.move_back(&overrun).await? {
                below_start.push(overrun);
            }
        }
        let mut topics = BTreeSet::new();
        for (name, id, _) in self.plan.partitions() {
            if frozen.tails.contains_key(&(name.to_string(), id.partition)) && !self.plan.rejoining.contains_key(&id) {
                topics.insert(name);
            }
        }
        if !topics.is_empty() || !self.plan.rejoining.is_empty() {
            self.links.copier.engine.cut_tails(self.link, self.plan, &topics).await.map_err(errors::of_cutover)?;
            retried(|| self.check_cut()).await?;
        }
        // A coordinator of an older release has put these at the log start, which only the cut has lowered.
        for overrun in &below_start {
            self.move_back(overrun).await?;
        }
        Ok(())
    }

    async fn check_cut(&self) -> Result<(), Status> {
        match self.losses().await?.tails.keys().next() {
            Some((topic, index)) => Err(Status::unavailable(format!("{topic}-{index} still has its own records"))),
            None => Ok(()),
        }
    }

    /// Returns whether the target lies below the log start.
    async fn move_back(&self, overrun: &Overrun) -> Result<bool, Status> {
        let Overrun { group, partition: (topic, index), target, .. } = overrun;
        retried(|| local_groups::reset(&self.links.groups, group, (topic, *index), *target)).await
    }
}

/// Adds one warning for all partitions of a group.
fn report_move(of_group: &[Overrun], report: &mut Report) {
    let [Overrun { group, partition: (topic, index), committed, target, .. }, others @ ..] = of_group else { return };
    let (problem, place) = if !others.is_empty() {
        let topics = Vec::from_iter(BTreeSet::from_iter(of_group.iter().map(|it| &it.partition.0)));
        (format!("It has progress behind the cut in {}.", words::named("topic", &topics)), "the cut".to_string())
    } else if committed > target {
        (format!("Its offset in {topic}-{index} was {committed}, behind the cut."), target.to_string())
    } else {
        (format!("It may have finished records of {topic}-{index} behind the cut."), target.to_string())
    };
    report.add(Severity::Warning, "group", group, problem, &format!("It is moved back to {place}."));
}
