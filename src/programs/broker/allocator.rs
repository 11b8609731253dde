//! Controls the allocator that `main.rs` has chosen.

/// Returns the pages that jemalloc keeps for later allocations to the kernel.
#[cfg(target_os = "linux")]
pub(crate) fn return_free_pages() {
    use tikv_jemalloc_ctl::{Access, Name, arenas};
    for arena in 0..arenas::narenas::read().unwrap_or(0) {
        // A decay time of zero purges the arena at once. The calls fail for an arena that no thread has used.
        let name = format!("arena.{arena}.dirty_decay_ms\0");
        // SAFETY: jemalloc's manual gives this control the type `ssize_t`.
        let Ok(decay) = (unsafe { Name::<isize>::new(name.as_bytes()) }) else { continue };
        let _ = decay.read().and_then(|decay_ms| decay.write(0).and_then(|()| decay.write(decay_ms)));
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn return_free_pages() {}
