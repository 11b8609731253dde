//! `highwater mirror verify`: compares a link's metadata, and then walks through every partition in short steps, so that
//! it outlives the death of a node.

mod totals;

use self::totals::{Totals, remark};
use super::args::{Target, Verify};
use super::calls::{self, client};
use crate::cluster_access::{AdminChannel, ClusterAccess, call_error};
use crate::output::{self, Format};
use crate::progress::CountProgress;
use futures::{StreamExt, stream};
use highwater_proto::admin::mirrors_client::MirrorsClient;
use highwater_proto::admin::{
    FindMirrorDifferencesRequest, FindMirrorDifferencesResponse, MirrorSourceEnd, VerifyMirrorMetadataRequest,
};
use highwater_text::amounts;
use highwater_text::amounts::thousands;
use std::cell::{Cell, RefCell};
use std::io::{self, IsTerminal};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Response, Status};

const PARTITIONS_AT_ONCE: usize = 4;
/// A failure is final once no partition has made progress for this long.
const STALL_TIME_MAX: Duration = Duration::from_secs(30);
const STEP_TIMEOUT: Duration = Duration::from_secs(90);
/// The time of the comparison of metadata, beyond its wait.
const METADATA_TIMEOUT: Duration = Duration::from_secs(600);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const LINE_INTERVAL: Duration = Duration::from_secs(5);

struct Verification<'a> {
    access: &'a ClusterAccess,
    link: &'a str,
    client: RefCell<MirrorsClient<AdminChannel>>,
    totals: RefCell<Totals>,
    /// A running link has until then to copy the records that the source had at the beginning.
    catch_up_end: Instant,
    progressed_at: Cell<Instant>,
    partition_count: u64,
    bar: CountProgress,
    /// The time of the next line of progress. `None` on a terminal, which has the bar.
    next_line: RefCell<Option<Instant>>,
}

pub(crate) async fn run(access: &ClusterAccess, verify: Verify, format: Format) -> anyhow::Result<()> {
    let Verify { target: Target { name, topics }, wait_ms } = verify;
    let (has_bar, wait) =
        (format == Format::Table && io::stdout().is_terminal(), Duration::from_millis(wait_ms.into()));
    let mut verification = Verification {
        access,
        link: &name,
        client: RefCell::new(client(access).await?),
        totals: RefCell::default(),
        catch_up_end: Instant::now() + wait,
        progressed_at: Cell::new(Instant::now()),
        partition_count: 0,
        bar: CountProgress::new(&name, "partitions compared", format),
        next_line: RefCell::new((!has_bar).then(|| Instant::now() + LINE_INTERVAL)),
    };
    let request = VerifyMirrorMetadataRequest { name: name.clone(), topics, wait_ms };
    let compare = |mut client: MirrorsClient<AdminChannel>| {
        let request = request.clone();
        async move { client.verify_metadata(request).await }
    };
    let metadata = verification.call(wait + METADATA_TIMEOUT, compare).await.map_err(call_error)?;
    verification.partition_count = metadata.source_ends.len() as u64;
    verification.totals.replace(Totals {
        compared: metadata.compared.unwrap_or_default(),
        other_differences: metadata.differences,
        unchecked: metadata.unchecked,
        notes: metadata.notes,
        ..Totals::default()
    });
    let walks = stream::iter(metadata.source_ends).map(|end| verification.compare(end));
    walks.buffer_unordered(PARTITIONS_AT_ONCE).collect::<()>().await;
    let totals = verification.totals.take();
    drop(verification);
    totals.report(&name, format)
}

impl Verification<'_> {
    async fn compare(&self, MirrorSourceEnd { topic, partition, offset }: MirrorSourceEnd) {
        let subject = format!("{topic}-{partition}");
        let request = FindMirrorDifferencesRequest { name: self.link.into(), topic, partition, ..Default::default() };
        let walked = self.walk(request, offset).await;
        let mut totals = self.totals.borrow_mut();
        match walked {
            Ok(()) => totals.partitions += 1,
            Err(status) => totals.unchecked.push(remark(subject, call_error(status).to_string())),
        }
    }

    /// `wanted_end` is the source's end at the beginning of the command.
    async fn walk(&self, mut request: FindMirrorDifferencesRequest, mut wanted_end: Option<i64>) -> Result<(), Status> {
        let last = loop {
            let step = self.step(&request).await?;
            let source_end = step.source_end_offset.ok_or_else(|| Status::internal("the source's end is unknown"))?;
            let wanted_end = *wanted_end.get_or_insert(source_end);
            let missing = if step.is_copying { wanted_end.min(source_end) } else { source_end } - step.end_offset;
            match step.next_offset {
                Some(next) => (request.offset, request.end_offset) = (next, Some(step.end_offset)),
                None if step.difference_offset.is_some() => return Ok(()),
                None if missing <= 0 || step.is_sealed => break step,
                None if step.is_copying && Instant::now() < self.catch_up_end => {
                    (request.offset, request.end_offset) = (step.end_offset, None);
                    sleep(RETRY_PAUSE).await;
                }
                None => {
                    let reason = if step.is_copying { "is behind" } else { "does not copy the partition now" };
                    let missing = thousands(missing.unsigned_abs());
                    let problem = format!("the source has {missing} more offsets; the link {reason}");
                    let difference = (request.topic.clone(), request.partition, step.end_offset, problem);
                    self.totals.borrow_mut().differences.push(difference);
                    break step;
                }
            }
        };
        if last.is_copying {
            let compared_end = last.end_offset.max(wanted_end.unwrap_or(0));
            let newer = last.source_end_offset.unwrap_or(0) - compared_end;
            self.totals.borrow_mut().newer_offsets += u64::try_from(newer).unwrap_or(0);
        }
        request.key_ticket = last.is_compacted.then_some(0);
        while request.key_ticket.is_some() {
            request.key_ticket = self.step(&request).await?.key_ticket;
        }
        Ok(())
    }

    /// Makes one step that gets further, and counts its findings.
    async fn step(&self, request: &FindMirrorDifferencesRequest) -> Result<FindMirrorDifferencesResponse, Status> {
        let find = |mut client: MirrorsClient<AdminChannel>| async move {
            let response = client.find_differences(request.clone()).await?;
            let step = response.get_ref();
            if step.next_offset.is_some_and(|next| next <= request.offset) {
                return Err(Status::unavailable("the source sends nothing"));
            }
            Ok(response)
        };
        let step = self.call(STEP_TIMEOUT, find).await?;
        self.count(request, &step);
        Ok(step)
    }

    /// Repeats a call after failures that may pass.
    async fn call<T, F>(&self, time: Duration, call: impl Fn(MirrorsClient<AdminChannel>) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        loop {
            let client = self.client.borrow().clone();
            let failure = match timeout(time, call(client)).await {
                Ok(Ok(response)) => {
                    self.progressed_at.set(Instant::now());
                    return Ok(response.into_inner());
                }
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded("the node does not respond"),
            };
            let may_pass = [Code::Unavailable, Code::Unknown, Code::DeadlineExceeded, Code::Cancelled];
            if !may_pass.contains(&failure.code()) || Instant::now() >= self.progressed_at.get() + STALL_TIME_MAX {
                return Err(failure);
            }
            sleep(RETRY_PAUSE).await;
            if let Ok(again) = calls::client(self.access).await {
                self.client.replace(again);
            }
        }
    }

    fn count(&self, request: &FindMirrorDifferencesRequest, step: &FindMirrorDifferencesResponse) {
        let mut totals = self.totals.borrow_mut();
        totals.batches += step.batches;
        totals.records += step.records;
        totals.bytes += step.bytes;
        totals.compacted_records += step.compacted_records;
        totals.copy_only_offsets += step.copy_only_offsets;
        totals.live_keys += step.live_keys.unwrap_or(0);
        let first = step.difference_offset.map(|offset| (offset, &step.difference));
        for (offset, problem) in step.source_only.iter().map(|it| (it.offset, &it.problem)).chain(first) {
            totals.differences.push((request.topic.clone(), request.partition, offset, problem.clone()));
        }
        self.bar.show(totals.partitions, self.partition_count);
        if let Some(due) = self.next_line.borrow_mut().as_mut().filter(|due| **due <= Instant::now()) {
            *due = Instant::now() + LINE_INTERVAL;
            let (done, all, bytes) = (totals.partitions, self.partition_count, amounts::bytes(totals.bytes));
            output::note(&format!("{}  compared {done} of {all} partitions, {bytes}", output::time_of_day()));
        }
    }
}
