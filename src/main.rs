//! The `highwater` command; see `highwater --help`.

use std::process::ExitCode;

/// The allocator. The broker allocates from many threads at once, which the allocator of glibc serves worse. macOS
/// keeps its own, because jemalloc needs headers that only Apple's SDK has.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    abort_on_panic();
    highwater::platform::tls::crypto::install_provider();
    highwater::entry::command::main()
}

/// Aborts the process after a panic, in every build profile. A node in which one task is dead and the others go on is
/// worse than a dead node.
fn abort_on_panic() {
    let tell = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        tell(panic);
        std::process::abort();
    }));
}
