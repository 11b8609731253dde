//! The only code with `unsafe`: the functions that replace those of the C library, and the switch between stacks.
//!
//! The linker prefers a program's own `clock_gettime` and `getrandom`. So every library reads the simulated clock, and
//! the order of hash maps and the choices of `select!` follow from the seed.

use chaos_checker::chance::mix;
use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use libc::{c_int, c_uint, c_void, clockid_t, size_t, ssize_t, timespec};
use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// As much as a real thread has. Only the pages in use take memory.
const STACK_BYTES: usize = 2 << 20;

/// Whether this process plays a run. Unlike [`ENTROPY`], it holds for the threads of libraries too.
static IS_SIMULATION: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// The monotonic and the wall clock of the running process. `None` outside a simulation.
    static CLOCKS: Cell<Option<(Duration, Duration)>> = const { Cell::new(None) };
    /// The state of the random bytes. `None` outside a simulation.
    static ENTROPY: Cell<Option<u64>> = const { Cell::new(None) };
    /// Leads out of the running fiber. Null outside of fibers.
    static YIELDER: Cell<*const Yielder<(), ()>> = const { Cell::new(std::ptr::null()) };
    static SPARE_STACKS: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn set_clocks(monotonic: Duration, wall: Duration) {
    CLOCKS.set(Some((monotonic, wall)));
}

pub(super) fn seed_entropy(seed: u64) {
    IS_SIMULATION.store(true, Relaxed);
    ENTROPY.set(Some(seed));
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, result: *mut timespec) -> c_int {
    let time = match (CLOCKS.get(), clock) {
        (Some((_, wall)), libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE) => wall,
        (Some((monotonic, _)), libc::CLOCK_MONOTONIC | libc::CLOCK_BOOTTIME) => monotonic,
        // SAFETY: the caller's arguments go to the system call that the C library would make.
        _ => return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, result) } as c_int,
    };
    // SAFETY: the caller passes a pointer to a `timespec`, as clock_gettime(2) demands.
    unsafe { result.write(timespec { tv_sec: time.as_secs() as _, tv_nsec: time.subsec_nanos().into() }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    let Some(mut state) = ENTROPY.get() else {
        // SAFETY: as in `clock_gettime`.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) } as ssize_t;
    };
    for at in 0..length {
        state = state.wrapping_add(1);
        // SAFETY: the caller passes `length` writable bytes, as getrandom(2) demands.
        unsafe { buffer.cast::<u8>().add(at).write(mix(state) as u8) };
    }
    ENTROPY.set(Some(state));
    length as ssize_t
}

/// parking_lot calls this before it sleeps on a lock. In one thread, that sleep would never end.
#[unsafe(no_mangle)]
extern "C" fn sched_yield() -> c_int {
    assert!(ENTROPY.get().is_none(), "a lock is held by this thread itself, or by a simulated thread that waits");
    // SAFETY: the system call has no arguments.
    unsafe { libc::syscall(libc::SYS_sched_yield) as c_int }
}

/// Keeps libraries that go round the seam, such as the HTTP client, from dialling a simulated address for real.
#[unsafe(no_mangle)]
extern "C" fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
    assert!(!IS_SIMULATION.load(Relaxed), "a simulated process opens a real socket; it must use platform::network");
    // SAFETY: the system call takes three numbers.
    unsafe { libc::syscall(libc::SYS_socket, domain, kind, protocol) as c_int }
}

/// The C library would ask a real name server, through sockets of its own. No simulated host has a name.
#[unsafe(no_mangle)]
extern "C" fn getaddrinfo(_: *const c_void, _: *const c_void, _: *const c_void, _: *mut c_void) -> c_int {
    libc::EAI_NONAME
}

/// A function with a stack of its own, which can stop in the middle and go on later.
pub(super) struct Fiber(Coroutine<(), (), (), DefaultStack>);

impl Fiber {
    pub(super) fn new(body: Box<dyn FnOnce()>) -> Fiber {
        let stack = SPARE_STACKS.with_borrow_mut(Vec::pop);
        let stack = stack.unwrap_or_else(|| DefaultStack::new(STACK_BYTES).expect("there is memory for a stack"));
        Fiber(Coroutine::with_stack(stack, move |yielder, ()| {
            YIELDER.set(yielder);
            body();
        }))
    }

    /// Runs until the fiber calls [`suspend`], and returns it then. Returns `None` if it has ended.
    pub(super) fn resume(mut self) -> Option<Fiber> {
        let outer = YIELDER.get();
        let result = self.0.resume(());
        YIELDER.set(outer);
        if let CoroutineResult::Yield(()) = result {
            return Some(self);
        }
        SPARE_STACKS.with_borrow_mut(|stacks| stacks.push(self.0.into_stack()));
        None
    }
}

/// Returns from [`Fiber::resume`] of the running fiber.
pub(super) fn suspend() {
    let yielder = YIELDER.get();
    // SAFETY: the pointer is null, or was set by the running fiber. Its yielder lives as long as the fiber's body.
    unsafe { yielder.as_ref() }.expect("only a fiber is suspended").suspend(());
    YIELDER.set(yielder);
}

/// Returns the real processor time that this process has used.
pub fn cpu_time() -> Duration {
    let mut time = timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer leads to a `timespec`.
    unsafe { clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Ends the process without the destructors of its thread-local values, which may be in use.
pub fn exit() -> ! {
    // SAFETY: the call has no conditions.
    unsafe { libc::_exit(0) }
}

/// Lets a closed pipe end this process without a word, as it ends other programs. Rust would make it a panic.
pub fn end_at_closed_pipe() {
    // SAFETY: the default action runs no code of this program.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
}
