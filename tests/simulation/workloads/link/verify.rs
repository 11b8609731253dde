//! Verifies a link with the calls of `highwater mirror verify`, and checks that "no difference" is true.

use super::group::GROUP;
use super::ledger::{Kind, Ledger};
use super::operator::Operator;
use crate::machine::trace;
use crate::report;
use highwater_proto::admin::mirrors_client::MirrorsClient;
use highwater_proto::admin::{
    FindMirrorDifferencesRequest, FindMirrorDifferencesResponse, VerifyMirrorMetadataRequest,
};
use std::rc::Rc;

/// The steps of one partition, with their repeats.
const STEPS_MAX: usize = 30;

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    NoDifference,
    KeysDiffer,
    /// Something differs, or could not be compared.
    Other(String),
}

impl Operator {
    /// Compares the mirror with the source, which has the records of `ledgers`.
    pub async fn verify(&mut self, ledgers: &[Rc<Ledger>]) -> Verdict {
        let before = Vec::from_iter(ledgers.iter().map(|it| (it.acked_end.get(), it.committed.get())));
        let compared = self.compare(ledgers).await;
        trace::tell(format_args!("link-operator: verify of {} ends with {compared:?}", self.link));
        let ends = match compared {
            Ok(ends) => ends,
            Err(verdict) => {
                report::count("verifications with a difference or a failure", 1);
                return verdict;
            }
        };
        for ((ledger, end), (acked_end, committed)) in ledgers.iter().zip(ends).zip(before) {
            if end < acked_end {
                let evidence = format!("{ledger} was acknowledged up to {acked_end}, and the mirror ends at {end}");
                self.fail("false claim", format_args!("verify found no difference, but {evidence}"));
            }
            let Some(committed) = committed else { continue };
            let here = self.mirror.group_offset(GROUP, ledger).await;
            if here < Some(committed) && here.is_some_and(|offset| ledger.is_doubtful_commit(offset)) {
                report::excuse("late commit at a link's source");
            } else if here < Some(committed) {
                let evidence = format!("the group was at {committed} in {ledger}, and is at {here:?} on the mirror");
                self.fail("group offset lost", format_args!("verify found no difference, but {evidence}"));
            }
        }
        report::count("verifications without a difference", 1);
        Verdict::NoDifference
    }

    /// Returns the mirror's end for each ledger, if the command would find no difference.
    async fn compare(&mut self, ledgers: &[Rc<Ledger>]) -> Result<Vec<i64>, Verdict> {
        let wait_ms = *self.chance.choose(&[0, 3_000, 3_000]);
        let request = VerifyMirrorMetadataRequest { name: self.link.clone(), topics: Vec::new(), wait_ms };
        let metadata = MirrorsClient::new(self.mirror.channel()).verify_metadata(request).await;
        let metadata = metadata.map_err(|status| Verdict::Other(status.message().into()))?.into_inner();
        let differences = metadata.differences.iter().filter(|remark| !self.excuse_unseen_revocation(&remark.text));
        if let Some(remark) = differences.chain(&metadata.unchecked).next() {
            return Err(Verdict::Other(format!("{}: {}", remark.subject, remark.text)));
        }
        let mut ends = Vec::new();
        for ledger in ledgers {
            let mut listed = metadata.source_ends.iter();
            ends.push(match listed.find(|end| end.topic == ledger.topic && end.partition == ledger.partition) {
                Some(source_end) => self.walk(ledger, source_end.offset).await?,
                None => 0,
            });
        }
        Ok(ends)
    }

    /// The second cluster has no authorizer, so it lists no ACLs as a source. Its link then has no receipts, and a
    /// reversal cannot remove what the workload `acls` has revoked meanwhile.
    fn excuse_unseen_revocation(&self, difference: &str) -> bool {
        let is_excused =
            Rc::ptr_eq(&self.source.cluster, &self.run.cluster) && difference.ends_with("may have revoked it");
        if is_excused {
            report::excuse("revocation that no link saw");
        }
        is_excused
    }

    /// Compares one partition up to the end that the source had at the beginning. Returns the mirror's end.
    async fn walk(&mut self, ledger: &Ledger, mut wanted_end: Option<i64>) -> Result<i64, Verdict> {
        let (name, topic, partition) = (self.link.clone(), ledger.topic.into(), ledger.partition);
        let (mut request, mut steps) =
            (FindMirrorDifferencesRequest { name, topic, partition, ..Default::default() }, 0);
        let last = loop {
            let step = self.step(&request, &mut steps).await?;
            if let Some(offset) = step.difference_offset {
                self.fail("copy differs", format_args!("verify reports for {ledger}@{offset}: {}", step.difference));
            }
            // A former source keeps its own start, which may lie above that of the cluster that it copies now.
            let is_purged = |offset, problem: &str| offset < ledger.purged_end.get() && problem.contains("has deleted");
            if let Some(found) = step.source_only.iter().find(|it| !is_purged(it.offset, &it.problem)) {
                return Err(Verdict::Other(format!("{ledger}@{}: {}", found.offset, found.problem)));
            }
            let source_end = step.source_end_offset.unwrap_or(i64::MAX);
            let wanted_end = *wanted_end.get_or_insert(source_end);
            let missing = if step.is_copying { wanted_end.min(source_end) } else { source_end } - step.end_offset;
            match step.next_offset {
                Some(next) => (request.offset, request.end_offset) = (next, Some(step.end_offset)),
                None if missing <= 0 || step.is_sealed => break step,
                None if step.is_copying && steps < 5 => {
                    (request.offset, request.end_offset) = (step.end_offset, None);
                    self.rest(100, 500).await;
                }
                None => return Err(Verdict::Other(format!("the source has {missing} more offsets of {ledger}"))),
            }
        };
        request.key_ticket = last.is_compacted.then_some(0);
        while request.key_ticket.is_some() {
            let step = self.step(&request, &mut steps).await?;
            match step.difference_offset {
                None => request.key_ticket = step.key_ticket,
                Some(_) if ledger.kind == (Kind::Compacted { forgets_tombstones: true }) => {
                    return Err(Verdict::KeysDiffer);
                }
                Some(_) => self.fail("copy differs", format_args!("verify reports for {ledger}: {}", step.difference)),
            }
        }
        Ok(last.end_offset)
    }

    async fn step(
        &mut self,
        request: &FindMirrorDifferencesRequest,
        steps: &mut usize,
    ) -> Result<FindMirrorDifferencesResponse, Verdict> {
        loop {
            *steps += 1;
            match MirrorsClient::new(self.mirror.channel()).find_differences(request.clone()).await {
                _ if *steps > STEPS_MAX => return Err(Verdict::Other("the comparison does not end".into())),
                Ok(step) => return Ok(step.into_inner()),
                Err(status) if self.chance.one_in(3) => return Err(Verdict::Other(status.message().into())),
                Err(_) => self.rest(100, 500).await,
            }
        }
    }
}
