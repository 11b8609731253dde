//! Names the transactions that a reversal aborts.

use super::losses::{Losses, Reversal};
use futures::future::try_join_all;
use highwater_mirror::check::{Report, Severity};
use highwater_mirror::positions::first_uncommitted;
use highwater_mirror::source::client::Source;
use highwater_mirror::source::error::SourceError;
use highwater_proto::admin::transactions_server::Transactions;
use highwater_proto::admin::{DescribeTransactionRequest, ListTransactionsRequest};
use std::collections::BTreeMap;
use tonic::{Request, Status};

const READS_AT_ONCE: usize = 16;

impl Reversal<'_> {
    /// A tail may hold the commit of records below it. The other cluster's marker takes its place.
    pub(super) async fn warn_of_cut_transactions(
        &self,
        source: &Source,
        losses: &Losses,
        report: &mut Report,
    ) -> Result<(), SourceError> {
        let mut cuts = self.plan.partitions();
        cuts.retain(|(name, id, cut)| {
            losses.tails.contains_key(&(name.to_string(), id.partition))
                && self.plan.source_starts.get(id).is_some_and(|start| start < cut)
        });
        if cuts.is_empty() {
            return Ok(());
        }
        let (metadata, mut by_topic) = (source.metadata(None).await?, BTreeMap::<&str, Vec<String>>::new());
        for cuts in cuts.chunks(READS_AT_ONCE) {
            let mut reads = Vec::new();
            for &(name, id, cut) in cuts {
                reads.push(first_uncommitted(source, &metadata, (name, id.partition), cut));
            }
            let firsts = try_join_all(reads).await?;
            for (&(name, id, cut), first) in cuts.iter().zip(firsts) {
                let Some(first) = first else { continue };
                by_topic.entry(name).or_default().push(format!(
                    "{first} to {} of partition {}",
                    cut.0 - 1,
                    id.partition
                ));
            }
        }
        for (topic, offsets) in by_topic {
            let problem =
                format!("The other cluster has not committed transactions within the offsets {}.", offsets.join(", "));
            let remedy = "The cut undoes their commits here. Save their records with the tail, and send them again at \
                          the other cluster. After the cut, only read_uncommitted shows them.";
            report.add(Severity::Warning, "topic", topic, problem, remedy);
        }
        Ok(())
    }

    /// The failover has aborted these transactions, and this cluster's coordinators do not know that.
    pub(super) async fn warn_of_open_transactions(&self, report: &mut Report) -> Result<(), Status> {
        let service = &self.links.transactions;
        let request = ListTransactionsRequest { states: vec!["Ongoing".into()], ..ListTransactionsRequest::default() };
        let listing = service.list(Request::new(request)).await?.into_inner();
        for transactional_id in listing.transactions.into_iter().map(|open| open.transactional_id) {
            let request = DescribeTransactionRequest { transactional_id: transactional_id.clone(), forwarded: false };
            let partitions = service.describe(Request::new(request)).await?.into_inner().partitions;
            let mut topics = self.plan.topics.iter().map(|(name, _)| name);
            if let Some(topic) = topics.find(|name| partitions.iter().any(|partition| partition.topic == **name)) {
                let problem = format!("The transaction of '{transactional_id}' is still open in it.");
                let remedy = "Its records are lost, even if its producer commits. Stop that producer, and send them \
                              again at the other cluster.";
                report.add(Severity::Warning, "topic", topic, problem, remedy);
            }
        }
        if listing.complete { Ok(()) } else { Err(Status::unavailable("not all of them could be listed")) }
    }
}
