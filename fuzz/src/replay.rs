//! Plays the kept corpus of all targets in one program, because each target's own program links the whole broker.

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

/// These limits are those that libFuzzer has in `.ci/fuzz`.
const INPUT_DEADLINE: Duration = Duration::from_secs(60);
const MEMORY_KIB_MAX: u64 = 2 << 20;
const STACK_BYTES: usize = 8 << 20;

macro_rules! targets {
    ($($name:ident)*) => { [$((stringify!($name), crate::$name::run as fn(&[u8]))),*] };
}

#[test]
fn no_kept_input_breaks_its_target() {
    let targets = targets! {
        batches bucket_objects client_metrics codecs frame log_recovery node_messages records requests schemas
        source_responses
    };
    let entries = |path: &str| fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect("a directory");
    assert_eq!(entries("fuzz_targets").count(), targets.len(), "add the new target to {}", file!());
    for (name, run) in targets {
        for path in entries(&format!("corpus/{name}")).map(|entry| entry.expect("an entry").path()) {
            let (input, (done, ended)) = (fs::read(&path).expect("an input"), mpsc::channel());
            // A panic or an overflow of the stack prints the thread's name.
            let player = thread::Builder::new().name(path.display().to_string()).stack_size(STACK_BYTES);
            let play = move || {
                run(&input);
                done.send(())
            };
            player.spawn(play).expect("a thread");
            assert_eq!(ended.recv_timeout(INPUT_DEADLINE), Ok(()), "{}", path.display());
            assert!(peak_memory_kib() < Some(MEMORY_KIB_MAX), "{} takes too much memory", path.display());
        }
    }
}

/// Only Linux tells this figure.
fn peak_memory_kib() -> Option<u64> {
    fs::read_to_string("/proc/self/status").ok()?.split_once("VmHWM:")?.1.split_whitespace().next()?.parse().ok()
}
