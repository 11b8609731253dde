//! Passes a step of a comparison to the partition's leader, and performs it there.

use crate::context::nodes::CallTerms;
use crate::mirrors::links::{self, Links};
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::mirrors::MirrorState;
use highwater_mirror::records::keys::table::KeyTally;
use highwater_mirror::verify::keys::KeyStep;
use highwater_mirror::verify::{Step, Verification};
use highwater_proto::admin::{FindMirrorDifferencesRequest, FindMirrorDifferencesResponse, MirrorSourceOnly};
use highwater_proto::rpc;
use highwater_text::words::counted;
use std::slice;
use std::time::Duration;
use tokio::sync::Semaphore;
use tonic::Status;

const LEADER_CALL: CallTerms = CallTerms::wait(Duration::from_secs(60));

/// `turns` bounds the memory and the threads that comparisons take on this node.
pub(crate) async fn step(
    links: &Links,
    turns: &Semaphore,
    request: FindMirrorDifferencesRequest,
) -> Result<FindMirrorDifferencesResponse, Status> {
    let (image, names) = (links.image(), [request.topic.clone()]);
    let (link, [topic], index) = (links::find(&image, &request.name)?, &names, request.partition);
    let id = TopicPartition::new(links::topics(&image, &link.name, &names)?[topic].0, index);
    let partition = image.partition(id).ok_or_else(|| Status::not_found(format!("there is no {topic}-{index}")))?;
    let not_led = || Status::unavailable(format!("{topic}-{index} has no leader right now"));
    match partition.leader.ok_or_else(not_led)? {
        leader if leader == links.parts.me() => {}
        _ if request.forwarded => return Err(not_led()),
        leader => {
            let request = FindMirrorDifferencesRequest { forwarded: true, ..request };
            return Ok(links.parts.nodes.call(leader, rpc::mirrors::FIND_DIFFERENCES, request, LEADER_CALL).await?);
        }
    }

    let failed = |reason: String| Status::unavailable(format!("cannot compare {topic}-{index}: {reason}"));
    let copy = image.mirrors.topics.get(&id.topic).ok_or_else(not_led)?;
    let mirrored = image.mirrors.partition(id).ok_or_else(not_led)?;
    if let Some(ticket) = request.key_ticket {
        return Ok(match links.copier.engine.compare_keys(id, ticket).await.map_err(failed)? {
            KeyStep::Running(ticket) => {
                FindMirrorDifferencesResponse { key_ticket: Some(ticket), ..Default::default() }
            }
            KeyStep::Done(tally) => of_keys(tally, mirrored.is_writable),
        });
    }

    let _turn = turns.acquire().await;
    let (config, source) = (&links.parts.config, links.copier.engine.source(&link));
    let metadata = source.metadata(Some(slice::from_ref(topic))).await.map_err(|error| failed(error.to_string()))?;
    let original = metadata.topics.get(topic).filter(|original| original.error == 0);
    if original.is_some_and(|original| !original.may_have_id(copy.source_topic_id)) {
        return Err(Status::failed_precondition(format!("the source has deleted {topic} and created it again")));
    }
    let is_compacted = ConfigLayers::new(&image.configs, &config.kafka, config.node_id).topic_config(topic).compact;
    let partition = links.parts.local_partitions.get(id).ok_or_else(not_led)?;
    let verification = Verification { source: &source, metadata: &metadata, topic, index, partition, is_compacted };
    // Records behind the seal of a promoted partition are this cluster's own, as are all of a partition added since.
    let seal = mirrored.is_writable.then(|| mirrored.seal.map_or(Offset::ZERO, |seal| seal.end));
    let end = request.end_offset.map(Offset).into_iter().chain(seal).min();
    let Step { tally, next, end, source_end, source_only: older, copy_only } =
        verification.step(Offset(request.offset), end).await.map_err(|error| failed(error.to_string()))?;

    let mut source_only = Vec::new();
    // Compaction moves the start of a log, and the comparison of the keys finds the values that are missing.
    if !older.is_empty() && !is_compacted {
        let problem = format!("the source has {} that this cluster has deleted", offsets(older.end - older.start));
        source_only.push(MirrorSourceOnly { offset: older.start.0, problem });
    }
    // After a reversal the source is our mirror, and its new records are our own.
    let is_reversed = original.is_some_and(|original| original.origin().source_epoch > copy.epoch_floor);
    if let Some(seal) = seal.filter(|seal| source_end > *seal && next.is_none() && !is_reversed) {
        let reason = match copy.state {
            MirrorState::Promoted { by_failover: false } => "were written there after the promotion",
            _ => "were not copied before the failover",
        };
        let problem = format!("the source has {} more, which {reason}", offsets(source_end - seal));
        source_only.push(MirrorSourceOnly { offset: seal.0, problem });
    }
    let (difference_offset, difference) = tally.difference.map(|(offset, problem)| (offset.0, problem)).unzip();
    Ok(FindMirrorDifferencesResponse {
        next_offset: next.map(|next| next.0),
        end_offset: end.0,
        batches: tally.batches,
        records: tally.records,
        bytes: tally.bytes,
        compacted_records: tally.compacted_records,
        difference_offset,
        difference: difference.unwrap_or_default(),
        source_end_offset: Some(source_end.0),
        source_only,
        copy_only_offsets: u64::try_from(copy_only.end - copy_only.start).unwrap_or(0),
        is_copying: copy.is_copying() && mirrored.fault.is_none(),
        is_sealed: seal.is_some(),
        is_compacted,
        ..Default::default()
    })
}

fn offsets(count: i64) -> String {
    counted(count.unsigned_abs(), "offset")
}

fn of_keys(tally: KeyTally, is_writable: bool) -> FindMirrorDifferencesResponse {
    let KeyTally { equal, stale, missing, first_difference } = tally;
    let mut problems = Vec::new();
    if stale > 0 {
        problems.push(format!("the source has deleted {} that this cluster still has", counted(stale, "key")));
    }
    if missing > 0 {
        let excuse = if is_writable { ", unless clients have deleted them here since" } else { "" };
        problems.push(format!("this cluster lacks the source's values of {}{excuse}", counted(missing, "key")));
    }
    FindMirrorDifferencesResponse {
        live_keys: Some(equal),
        difference_offset: first_difference.map(|offset| offset.0),
        difference: problems.join("; "),
        ..Default::default()
    }
}
