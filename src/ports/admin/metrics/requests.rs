//! The metrics of the node's traffic, its requests and its syncs.

use super::top::REST;
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;
use highwater_telemetry::timings;
use highwater_telemetry::traffic::requests::{self, Api, Stage};
use highwater_telemetry::traffic::totals;
use highwater_wire::{apis, error_code};

pub(crate) fn write(page: &Page) {
    write_totals(page);
    Api::all().for_each(|api| write_api(page, api));
    write_stages(page);
    page.set_histogram(&names::DISK_SYNC, ["journal"], &timings::JOURNAL_SYNC.read());
    page.set_histogram(&names::DISK_SYNC, ["metadata"], &timings::METADATA_SYNC.read());
    page.set_histogram(&names::DISK_SYNC, ["segment"], &timings::SEGMENT_SYNC.read());
    page.set_histogram(&names::RAFT_COMMIT_TIME, [], &timings::RAFT_COMMIT.read());
}

fn write_totals(page: &Page) {
    let totals = totals::read();
    page.set(&names::BYTES_IN, totals.clients.bytes_in);
    page.set(&names::RECORDS_IN, totals.clients.records_in);
    page.set(&names::BYTES_OUT, totals.clients.bytes_out);
    page.set(&names::RECORDS_OUT, totals.clients.records_out);
    page.set(&names::REPLICATION_BYTES_IN, totals.replication_bytes_in);
    page.set(&names::REPLICATION_BYTES_OUT, totals.replication_bytes_out);
    page.set(&names::FAILED_REQUESTS, totals.errors);
    for listener in totals::listeners() {
        page.set_with_labels(&names::CONNECTIONS, [&listener.name], listener.open());
        page.set_with_labels(&names::CONNECTIONS_ACCEPTED, [&listener.name], listener.accepted());
    }
}

fn api_name(api: Api) -> String {
    apis::metric_name(api.key, api.is_from_broker)
}

fn write_api(page: &Page, api: Api) {
    let (name, latency) = (api_name(api), requests::latency(api));
    if latency.count() > 0 || Api::STAGED.contains(&api) {
        page.set_with_labels(&names::REQUESTS, [&name], latency.count());
        page.set_histogram(&names::REQUEST_DURATION, [&name], &latency);
    }
    for (code, count) in requests::errors(api) {
        let code = error_code::name(code).unwrap_or_else(|| code.to_string());
        page.set_with_labels(&names::REQUEST_ERRORS, [&name, &code], count);
    }
}

fn write_stages(page: &Page) {
    use Stage::*;
    for api in Api::STAGED.map(Some).into_iter().chain([None]) {
        let name = api.map_or_else(|| REST.to_string(), api_name);
        let stages: &[Stage] =
            if api == Some(Api::PRODUCE) { &[Queue, Append, Sync, Replicas, Send] } else { &[Handle, Wait, Send] };
        for stage in stages {
            page.set_histogram(&names::REQUEST_STAGES, [&name, stage.name()], &requests::stage_times(api, *stage));
        }
    }
    for stage in Stage::ALL.into_iter().filter(|stage| *stage != Wait) {
        page.set_labeled(&names::SLOW_REQUESTS, stage.name(), requests::slow(stage));
    }
}
