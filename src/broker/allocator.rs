//! Controls the allocator that `main.rs` has chosen.

/// Returns the pages that jemalloc keeps for later allocations to the kernel.
#[cfg(target_os = "linux")]
pub(crate) fn return_free_pages() {
    use tikv_jemalloc_ctl::{Access, AsName, arenas};
    for arena in 0..arenas::narenas::read().unwrap_or(0) {
        // A decay time of zero purges the arena at once. The calls fail for an arena that no thread has used.
        let name = format!("arena.{arena}.dirty_decay_ms\0");
        let decay_ms: Result<isize, _> = name.name().read();
        let _ = decay_ms.and_then(|decay_ms| name.name().write(0isize).and_then(|()| name.name().write(decay_ms)));
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn return_free_pages() {}
