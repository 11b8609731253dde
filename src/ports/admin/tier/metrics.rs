//! The metrics of uploads to the bucket, and of reads from it. Only a broker with a bucket has them.

use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;
use highwater_tier::transfers::Transfers;

pub(crate) fn write(page: &Page, transfers: &Transfers) {
    let counts = &transfers.counts;
    page.set(&names::TIER_UPLOADED_BYTES, counts.uploaded_bytes.get());
    page.set(&names::TIER_UPLOADED_SEGMENTS, counts.uploaded_segments.get());
    page.set(&names::TIER_UPLOAD_ERRORS, counts.upload_errors.get());
    page.set(&names::TIER_READ_BYTES, counts.read_bytes.get());
    page.set(&names::TIER_READ_ERRORS, counts.read_errors.get());
    page.set(&names::TIER_CACHE_HITS, counts.cache_hits.get());
    page.set(&names::TIER_CACHE_MISSES, counts.cache_misses.get());
    page.set(&names::TIER_CACHE_BYTES, transfers.cache_bytes());
    page.set(&names::TIER_COMPACTIONS, counts.compactions.get());
    page.set(&names::TIER_RESTARTS, counts.restarts.get());
}
