//! Checks a source, creates a link, and reverses one.

use super::links::{self, Links};
use super::reversal::groups::date_after_groups;
use super::reversal::losses::Reversal;
use super::{common_ends, schedules, schemas, settings};
use crate::context::errors;
use highwater_metadata::access::acl::Acl;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::intent::Intent;
use highwater_metadata::mirror_change::MirrorChange;
use highwater_mirror::check::{Check, Report, Severity};
use highwater_mirror::reverse::MIRROR_ALREADY;
use highwater_mirror::sync::schemas::Round;
use highwater_mirror::sync::selection::UNDERSCORED_TOPICS;
use highwater_mirror::sync::{acls, ban_marks};
use highwater_platform::clock;
use highwater_proto::admin::{CreateMirrorRequest, MirrorFinding, MirrorReport, MirrorSeverity, ReverseMirrorRequest};
use std::cmp::Reverse;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Status;

const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) async fn check(links: &Links, request: CreateMirrorRequest, creates: bool) -> Result<MirrorReport, Status> {
    let CreateMirrorRequest { name, settings, replace } = request;
    let (settings, selection) = settings::decode(settings.unwrap_or_default())?;
    if settings.topics.is_empty() {
        return Err(Status::invalid_argument("choose topics with --topics PATTERN; '.*' stands for all"));
    }
    let exists = links.parts.proven_image().await?.mirrors.links.contains_key(&name);
    if creates && exists && !replace {
        return Err(Status::already_exists(format!("link '{name}' exists already; --replace changes its settings")));
    }
    let source = links.copier.engine.probe(&settings);
    let check = Check { context: &links.copier.context, source: &source, link: &name, selection: &selection };
    let too_slow = |_| Status::unavailable(format!("the source was not examined within {CHECK_TIMEOUT:?}"));
    let mut report = timeout(CHECK_TIMEOUT, check.run()).await.map_err(too_slow)?;
    if !report.has_errors() {
        schemas::check(links, &name, &settings, false, &mut report).await;
        report.findings.sort_by_key(|finding| Reverse(finding.severity));
    }
    if !creates || report.has_errors() {
        return Ok(encode(report));
    }
    let (source_cluster_id, created_ms) = (report.source_cluster_id.clone(), clock::wall_ms());
    let change = match exists {
        true => MirrorChange::AlterLink { name: name.clone(), settings },
        false => MirrorChange::CreateLink { name: name.clone(), settings, source_cluster_id, created_ms },
    };
    links.change(change).await?;
    // Copy once now, so that the topics exist when the command ends.
    let link = links::find(&links.image(), &name)?;
    if !link.paused {
        let remedy = "The link keeps trying, and `highwater mirror status` shows its problems.";
        if let Err(error) = links.copier.copy_schemas(&link, Round::Full).await {
            report.add(Severity::Warning, "schemas", "", error.to_string(), remedy);
        }
        match links.copier.copy_metadata(&link).await {
            Ok(copied) => {
                copied.problems.iter().for_each(|(it, why)| report.add(Severity::Warning, "topic", it, why, remedy))
            }
            Err(error) => report.add(Severity::Warning, "source", "", error.to_string(), remedy),
        }
    }
    Ok(encode(report))
}

pub(crate) async fn reverse(
    links: &Links,
    turns: &Semaphore,
    request: ReverseMirrorRequest,
) -> Result<MirrorReport, Status> {
    let ReverseMirrorRequest { name, topics, settings, cut_tail: cuts_tail, cut_head: cuts_head } = request;
    let (engine, image) = (&links.copier.engine, links.parts.proven_image().await?);
    let given = settings.unwrap_or_default();
    let merged =
        image.mirrors.links.get(&name).map_or(given.clone(), |it| settings::merge(given.clone(), &it.settings));
    // A topic that is named may lie outside of the link's earlier patterns.
    let reversible = settings::reversible(if topics.is_empty() { &merged } else { &given })?;
    let (mut settings, selection) = settings::decode(merged)?;
    if image.mirrors.links.get(&name).is_some_and(|it| !it.settings.options.contains_key(UNDERSCORED_TOPICS)) {
        settings.options.remove(UNDERSCORED_TOPICS);
    }
    let mut plan = engine.plan_reverse(&name, &settings, &topics, &reversible).await.map_err(errors::of_cutover)?;
    common_ends::prove(links, turns, &settings, &mut plan).await?;
    date_after_groups(links, &selection, &mut plan).await?;
    let names = Vec::from_iter(plan.topics.iter().map(|(name, _)| name.clone()));
    let mut report = Report { source_cluster_id: plan.source_cluster_id.clone(), topics: names, ..Report::default() };
    for (topic, reason) in plan.left_out.iter().filter(|(_, reason)| *reason != MIRROR_ALREADY) {
        let problem = format!("It is not reversed, because it {reason}.");
        report.add(Severity::Warning, "topic", topic, problem, "Correct that, or leave it out with --exclude-topics.");
    }
    for topic in &plan.only_here {
        let problem = "It stays writable here, because the other cluster lacks it or hides it from the link's user.";
        let remedy = "If its clients move, save its records and produce them there. If it was deleted there, delete it \
                      here too. Otherwise leave it out with --exclude-topics.";
        report.add(Severity::Warning, "topic", topic, problem, remedy);
    }
    let reversal = Reversal { links, link: &name, plan: &plan, selection: &selection, cuts_tail, cuts_head };
    let losses = reversal.measure(&engine.probe(&settings), &mut report).await?;
    schedules::warn_of_split(&image, &mut report);
    schemas::check(links, &name, &settings, true, &mut report).await;
    report.findings.sort_by_key(|finding| Reverse(finding.severity));
    if report.has_errors() {
        return Ok(encode(report));
    }
    if !selection.copies_groups() {
        let remedy = "Add --groups with `highwater mirror create --replace`.";
        report.add(Severity::Warning, "groups", "", "No group's offsets are copied.", remedy);
    }
    engine.reverse(&name, settings, &plan).await.map_err(errors::of_cutover)?;
    // The topics are read-only now. The ACLs of the other cluster's promotion would outlast the next one here.
    let lifted = ban_marks::marked_here(&image, &report.topics);
    let bans = Vec::from_iter(lifted.iter().cloned().map(AccessChange::RemoveAcl));
    if !bans.is_empty()
        && let Err(error) = links.copier.context.submit_all(Intent::ChangeAccess(bans)).await
    {
        let problem = format!("The ACLs that deny writes to the topics may still exist: {error}.");
        report.add(Severity::Warning, "ACLs", "", problem, "Remove them with `highwater acl remove`.");
    }
    let is_unmarked = |ban: &Acl| acls::exists(&image, ban) && !lifted.contains(ban);
    for topic in report.topics.clone().iter().filter(|topic| is_unmarked(&acls::write_ban(topic))) {
        let problem = "An ACL here denies User:* all writes to it, and will do so after a promotion too.";
        let remedy = "If `promote --deny-writes` of an earlier release added it, use `highwater acl remove`.";
        report.add(Severity::Warning, "topic", topic, problem, remedy);
    }
    schedules::end_pauses(links, &plan, &mut report).await?;
    reversal.finish(&losses, &mut report).await?;
    reversal.follow_revocations(&mut report).await;
    Ok(encode(report))
}

fn encode(report: Report) -> MirrorReport {
    let findings = report.findings.into_iter().map(|finding| {
        let severity = match finding.severity {
            Severity::Note => MirrorSeverity::Note,
            Severity::Warning => MirrorSeverity::Warning,
            Severity::Error => MirrorSeverity::Error,
        };
        let subject = finding.subject();
        MirrorFinding { severity: severity.into(), subject, problem: finding.problem, remedy: finding.remedy }
    });
    let findings = findings.collect();
    MirrorReport { source_cluster_id: report.source_cluster_id, topics: report.topics, groups: report.groups, findings }
}
