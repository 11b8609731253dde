//! The metrics of the schema registry.

use highwater_registry::{Registry, counts};
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;
use std::sync::atomic::Ordering;

pub(super) fn write(page: &Page, registry: &Registry, has_quorum: bool) {
    let schemas = registry.view().image.schemas.clone();
    if has_quorum {
        page.set(&names::SCHEMA_SUBJECTS, schemas.subjects.len() as u64);
        page.set(&names::SCHEMA_VERSIONS, schemas.version_count() as u64);
        page.set(&names::SCHEMA_BYTES, schemas.bytes);
    }
    for (class, count) in counts::STATUS_CLASSES.into_iter().zip(&counts::REQUESTS) {
        page.set_labeled(&names::SCHEMA_REQUESTS, class, count.load(Ordering::Relaxed));
    }
    page.set(&names::SCHEMA_REFUSED_RECORDS, counts::REFUSED_RECORDS.load(Ordering::Relaxed));
    page.set(&names::SCHEMA_LIMITED_RECORDS, counts::LIMITED_RECORDS.load(Ordering::Relaxed));
    page.set(&names::SCHEMA_PARTLY_CHECKED_RECORDS, counts::PARTLY_CHECKED_RECORDS.load(Ordering::Relaxed));
    page.set(&names::SCHEMA_LONG_TURNS, counts::LONG_TURNS.load(Ordering::Relaxed));
    page.set(&names::SCHEMA_CACHE_MISSES, counts::CACHE_MISSES.load(Ordering::Relaxed));
    page.set(&names::SCHEMA_CACHE_EVICTIONS, counts::CACHE_EVICTIONS.load(Ordering::Relaxed));
    registry.note_usage();
}
