//! Examines a source before a link copies it, and lists what would fail or not carry over. Changes nothing.

use super::source::client::{Source, Target};
use super::source::error::printable;
use super::source::metadata::SourceMetadata;
use super::source::offsets::OffsetQuery;
use super::sync::acls::{self, AclScope};
use super::sync::context::SyncContext;
use super::sync::error::SyncError;
use super::sync::selection::{Selection, is_brokers_topic};
use super::sync::{configs, topics};
use futures::future::join_all;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_metadata::access::acl::{Acl, Permission};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::intent::Intent;
use highwater_records::batch::BatchHeader;
use highwater_records::error::RecordError;
use highwater_security::acl::settings::AclSettings;
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest};
use std::cmp::Reverse;

mod groups;
mod report;

pub use report::{Finding, Report, Severity};

/// The most partitions whose first batch is read. Every topic's first partition comes before any second one.
const PROBES_MAX: usize = 2_000;
const PROBES_AT_ONCE: usize = 32;

/// The examination of one source for the link `link`, which may exist already.
pub struct Check<'a> {
    pub context: &'a SyncContext,
    pub source: &'a Source,
    pub link: &'a str,
    pub selection: &'a Selection,
}

impl Check<'_> {
    pub async fn run(&self) -> Report {
        let mut report = Report::default();
        if let Err(error) = self.examine(&mut report).await {
            let remedy = "Check --source and --credentials. The brokers of this cluster must reach every address that \
                          the source advertises.";
            report.add(Severity::Error, "source", "", error.to_string(), remedy);
        }
        report.findings.sort_by_key(|finding| Reverse(finding.severity));
        report
    }

    async fn examine(&self, report: &mut Report) -> Result<(), SyncError> {
        let metadata = self.source.metadata(None).await?;
        report.source_cluster_id = metadata.cluster_id.clone();
        let image = self.context.quorum.image();
        if metadata.cluster_id == image.cluster_id.to_string() {
            let remedy = "Give --source the other cluster, and send the command to the cluster that gets the copies.";
            report.add(Severity::Error, "source", "", "The address leads to this cluster itself.", remedy);
            return Ok(());
        }
        if let Some(link) = image.mirrors.links.get(self.link).filter(|it| it.source_cluster_id != metadata.cluster_id)
        {
            let (was, is) = (&link.source_cluster_id, &metadata.cluster_id);
            let problem = format!("The link copies cluster {was}, and the address leads to cluster {is}.");
            report.add(Severity::Error, "source", "", problem, "Correct the address, or create another link.");
            return Ok(());
        }
        report.topics = self.selection.topics_in(&metadata).into_iter().map(|(name, _)| name.clone()).collect();
        self.choice_of_topics(&metadata, report);
        if report.topics.is_empty() {
            let remedy = "The pattern must match whole names, and the link's principal needs Describe on the topics.";
            report.add(Severity::Warning, "source", "", "No topic matches yet.", remedy);
        }
        self.topics(&metadata, report).await?;
        self.records(&metadata, report).await;
        groups::check(self.source, self.selection, &metadata, report).await?;
        self.acls(report).await?;
        self.users_and_quotas(report).await;
        if self.source.access.uses_iam() {
            let problem = "The link cannot read them, so they are not copied.";
            let remedy = "Give each client its permissions with `highwater acl add`.";
            report.add(Severity::Warning, "IAM policies", "", problem, remedy);
            let problem = "This cluster takes no logins with IAM, so clients that use IAM need new logins.";
            let remedy = "Create users with `highwater user create`, or use certificates or OAuth tokens.";
            report.add(Severity::Warning, "clients", "", problem, remedy);
        }
        Ok(())
    }

    /// Lists the topics that stay behind, and the effects of new settings on a link that exists.
    fn choice_of_topics(&self, metadata: &SourceMetadata, report: &mut Report) {
        let image = self.context.quorum.image();
        let link = image.mirrors.links.get(self.link);
        for (name, _) in metadata.topics.iter().filter(|(name, topic)| !topic.is_internal && !is_brokers_topic(name)) {
            let mirror = image.topic_ids.get(name).and_then(|id| image.mirrors.topics.get(id));
            match mirror.filter(|mirror| mirror.link.as_deref() == Some(self.link)) {
                Some(mirror) if !mirror.is_promoted() && !self.selection.has_topic(name) => {
                    let problem = "It no longer matches, but the link goes on copying it.";
                    let remedy =
                        "Promote it, or take it out with `highwater mirror delete LINK TOPIC --delete-copies`.";
                    report.add(Severity::Warning, "topic", name, problem, remedy);
                }
                None if !self.selection.has_topic(name) => {
                    let problem = "It does not match --topics, or is excluded, so it stays behind.";
                    report.add(Severity::Note, "topic", name, problem, "Widen the patterns if you need it here.");
                }
                None if link.is_some_and(|link| link.removed_topics.contains(name)) => {
                    let problem = "It was taken out of the link, so it is not copied although it matches.";
                    report.add(Severity::Warning, "topic", name, problem, "Create another link if you need a copy.");
                }
                _ => {}
            }
        }
        let Some(link) = link else { return };
        report.topics.retain(|name| !link.removed_topics.contains(name));
        if link.paused {
            let problem = "It is paused, and stays paused with new settings.";
            report.add(Severity::Warning, "link", self.link, problem, "Run `highwater mirror resume`.");
        }
        if !self.selection.copies_acls && !link.copied_acls.is_empty() {
            let problem = "Those that the link has copied stay here, even if the source revokes them.";
            report.add(Severity::Warning, "ACLs", "", problem, "Remove them with `highwater acl remove`.");
        }
    }

    async fn topics(&self, metadata: &SourceMetadata, report: &mut Report) -> Result<(), SyncError> {
        let image = self.context.quorum.image();
        let defaults = configs::defaults(&image, &self.context.config, self.selection.copies_schemas);
        let mut new = Vec::new();
        for (name, described) in configs::describe(self.source, &report.topics).await? {
            let plan = match described {
                Ok(described) => configs::plan(&described, &defaults),
                Err(error) => {
                    report.failure("topic", &name, &error, "DescribeConfigs on the topic");
                    continue;
                }
            };
            for config in &plan.unsupported {
                let problem = format!("{config} is not copied, because this cluster does not support it.");
                report.add(Severity::Warning, "topic", &name, problem, "Make sure that no client depends on it.");
            }
            for config in &plan.local {
                let problem = format!("{config} is not copied, because each cluster chooses it for itself.");
                report.add(Severity::Note, "topic", &name, problem, "Set it with `highwater topic config set`.");
            }
            let link_of = |id| image.mirrors.topics.get(id).and_then(|topic| topic.link.as_deref());
            match (image.topic_ids.get(&name), metadata.topics.get(&name)) {
                (Some(id), _) if link_of(id) != Some(self.link) => {
                    let remedy = "Leave it out with --exclude-topics, or save its records and delete it here. A former \
                                  source uses `highwater mirror reverse`.";
                    report.add(Severity::Error, "topic", &name, "This cluster has a topic of that name.", remedy);
                }
                (None, Some(topic)) if !topic.partitions.is_empty() => {
                    new.push(topics::intent(&name, topic, self.selection, plan));
                }
                _ => {}
            }
        }
        let names = Vec::from_iter(new.iter().map(|topic| topic.name.clone()));
        let results = self.context.submit(Intent::CreateTopics { topics: new, validate_only: true }).await?;
        for (name, error) in names.iter().zip(results).filter_map(|(name, result)| Some((name, result.err()?))) {
            let problem = format!("This cluster cannot create it: {error}.");
            let remedy = "Correct that, or leave the topic out with --exclude-topics.";
            report.add(Severity::Error, "topic", name, problem, remedy);
        }
        Ok(())
    }

    /// Reads the oldest batches. That shows a missing permission, an unreachable broker and an old format.
    async fn records(&self, metadata: &SourceMetadata, report: &mut Report) {
        let mut partitions = Vec::new();
        for (name, topic) in report.topics.iter().filter_map(|name| metadata.topics.get_key_value(name)) {
            partitions.extend((0..).zip(&topic.partitions).map(|(index, _)| (name.clone(), index)));
        }
        partitions.sort_by_key(|(_, index)| *index);
        if partitions.len() > PROBES_MAX {
            let problem = format!("The check read only {PROBES_MAX} of {} partitions.", partitions.len());
            report.add(
                Severity::Note,
                "source",
                "",
                problem,
                "`highwater mirror status` shows problems of the others.",
            );
        }
        partitions.truncate(PROBES_MAX);
        let starts = self.source.offsets(metadata, &partitions, OffsetQuery::Start).await;
        let ends = self.source.offsets(metadata, &partitions, OffsetQuery::End).await;
        let probes = partitions.into_iter().zip(starts).zip(ends);
        // A read of an empty partition waits for records, so it is made only where it shows the topic's permission.
        let probes = probes.filter(|(((_, index), start), end)| *index == 0 || start.is_err() || start != end);
        let probes = Vec::from_iter(probes.map(|(probe, _)| probe));
        for probes in probes.chunks(PROBES_AT_ONCE) {
            let reads = Vec::from_iter(probes.iter().map(|((topic, index), start)| async move {
                self.source.read(metadata, topic, *index, start.clone()?, 1).await
            }));
            for (((topic, _), _), read) in probes.iter().zip(join_all(reads).await) {
                match read.map(|bytes| BatchHeader::parse(&bytes)) {
                    Ok(Err(RecordError::UnsupportedMagic(_))) => {
                        let remedy = "Delete those records with kafka-delete-records.sh, or leave the topic out with \
                                      --exclude-topics and copy it with MirrorMaker 2.";
                        let problem = "It has records of a format before Kafka 0.11.";
                        report.add(Severity::Error, "topic", topic, problem, remedy);
                    }
                    Ok(_) => {}
                    Err(error) => report.failure("topic", topic, &error.into(), "Read on the topic"),
                }
            }
        }
    }

    async fn acls(&self, report: &mut Report) -> Result<(), SyncError> {
        if !self.selection.copies_acls {
            let remedy = "Add those that you need with `highwater acl add`.";
            report.add(Severity::Note, "ACLs", "", "With --no-acls, all of them stay behind.", remedy);
            return Ok(());
        }
        let found = match acls::describe(self.source).await {
            Err(error) if error.is_denial() => {
                report.failure("ACLs", "", &error, "Describe on the cluster, or add --no-acls");
                return Ok(());
            }
            described => described?.unwrap_or_default(),
        };
        let scope = AclScope { topics: report.topics.iter().map(String::as_str).collect(), selection: self.selection };
        let copied = found.acls.iter().filter(|acl| scope.has(acl)).count();
        let others = found.acls.len() - copied + found.unsupported;
        let in_scope = Vec::from_iter(found.acls.iter().chain(&found.group_denials).filter(|acl| scope.has(acl)));
        let withheld = found.withheld_problem(&scope, &self.context.quorum.image());
        if copied > 0 && AclSettings::of(&self.context.config).is_none() {
            let remedy = "Turn ACLs on before clients come here; docs/operate/security/acls.md shows how.";
            report.add(Severity::Warning, "ACLs", "", "This cluster stores ACLs, but does not enforce them.", remedy);
        }
        match &found.groups_claim {
            _ if !self.source.has_groups_here() => ignored_groups(in_scope, report),
            Some(there) if in_scope.iter().any(|acl| acl.entry.principal.kind == Principal::GROUP) => {
                compare_claims(there, &self.source.groups_claim_here, report);
            }
            _ => {}
        }
        if let Some(problem) = withheld {
            let remedy =
                "Write the Deny for single users and addresses at the source, or use `highwater acl add` here.";
            report.add(Severity::Warning, "ACLs", "", format!("Clients would be refused here: {problem}."), remedy);
        }
        if others > 0 {
            let problem = format!("{others} are not copied: they are for the cluster, or for other topics and groups.");
            report.add(Severity::Note, "ACLs", "", problem, "Add those that you need with `highwater acl add`.");
        }
        Ok(())
    }

    /// The link needs neither, so a source that does not show them is no failure.
    async fn users_and_quotas(&self, report: &mut Report) {
        let all_users = DescribeUserScramCredentialsRequest::default().with_users(None);
        let users = self.source.call(Target::Any, 0..=0, &all_users).await.ok();
        let users = users.filter(|response| response.error_code == 0).map(|response| response.results);
        let image = self.context.quorum.image();
        for user in users.iter().flatten().filter(|found| !image.access.users.contains_key(found.user.as_str())) {
            let problem = "The source does not reveal SCRAM passwords, so the user is not copied.";
            report.add(Severity::Warning, "user", &user.user, problem, "Create it with `highwater user create`.");
        }
        let quotas = self.source.call(Target::Any, 0..=1, &DescribeClientQuotasRequest::default()).await;
        let quotas = quotas.ok().filter(|response| response.error_code == 0);
        for (subject, _) in [("users", users.is_none()), ("quotas", quotas.is_none())].into_iter().filter(|it| it.1) {
            let problem = "The source does not show them to the link, and they are not copied.";
            report.add(
                Severity::Note,
                subject,
                "",
                problem,
                "List them at the source, and create those that you need.",
            );
        }
        let count = quotas.and_then(|response| response.entries).map_or(0, |entries| entries.len());
        if count > 0 {
            let problem = format!("The source has {count}, and quotas are not copied.");
            report.add(Severity::Note, "quotas", "", problem, "Set those that you need with `highwater quota set`.");
        }
    }
}

/// Warns of the ACLs for groups, on a cluster whose logins have none. The denials come first.
fn ignored_groups(mut acls: Vec<&Acl>, report: &mut Report) {
    let claim = GROUPS_CLAIM.name();
    acls.retain(|acl| acl.entry.principal.kind == Principal::GROUP);
    acls.sort_by_key(|acl| acl.entry.permission != Permission::Deny);
    for Acl { entry, .. } in acls {
        let problem = match entry.permission {
            Permission::Deny => format!(
                "The Deny ACLs would have no effect here, because {claim} is not in force. So the link copies neither \
                 them nor the Allow ACLs that they limit."
            ),
            Permission::Allow => format!("The Allow ACLs have no effect here, because {claim} is not in force."),
        };
        let remedy = "Set that config if clients log in with tokens that list their groups. Otherwise write the ACLs \
                      for single users.";
        report.add(Severity::Warning, "principal", &printable(&entry.principal), problem, remedy);
    }
}

/// Warns if the same ACLs for groups would mean other logins here than at the source.
fn compare_claims(there: &str, here: &str, report: &mut Report) {
    let problem = match there {
        _ if there == here => return,
        "" => format!("The ACLs for groups have no effect at the source, but count here, by the claim {here}."),
        _ => format!("The source reads groups from the claim {}, and this cluster from {here}.", printable(there)),
    };
    let remedy = format!("Give both clusters the same {GROUPS_CLAIM}, or check that both name the same people.");
    report.add(Severity::Warning, "ACLs", "", problem, &remedy);
}
