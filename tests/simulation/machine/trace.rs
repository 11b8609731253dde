//! The record of a run: a hash of every delivery, disk operation and log line, and the story that a failure tells.

use super::host::Host;
use super::queue;
use chaos_checker::chance::mix;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt::Display;
use twox_hash::XxHash32;

/// The log lines that are kept for the story.
const LINES_MAX: usize = 2_000;

/// How much a run prints while it goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verbosity {
    Quiet,
    /// Each line of the story.
    Story,
    /// Also each event that is hashed.
    Events,
}

thread_local! {
    static HASH: Cell<u64> = const { Cell::new(0) };
    static VERBOSITY: Cell<Verbosity> = const { Cell::new(Verbosity::Quiet) };
    static LINES: RefCell<VecDeque<String>> = const { RefCell::new(VecDeque::new()) };
}

pub fn set_verbosity(verbosity: Verbosity) {
    VERBOSITY.set(verbosity);
}

pub fn hash() -> u64 {
    HASH.get()
}

/// Adds an event to the hash, with its time and host.
pub(super) fn record(host: Host, verb: &str, number: u64, bytes: &[u8]) {
    let content = XxHash32::oneshot(XxHash32::oneshot(0, verb.as_bytes()), bytes);
    let parts = [queue::now().as_nanos() as u64, host.0 as u64, number, content.into()];
    HASH.set(parts.into_iter().fold(HASH.get(), |hash, part| mix(hash ^ part)));
    if VERBOSITY.get() == Verbosity::Events {
        // Paths and the names of objects are text, and tell more than their hashes.
        let name = std::str::from_utf8(bytes)
            .ok()
            .filter(|text| text.contains('/') && !text.contains(|c: char| !c.is_ascii_graphic()));
        let object = name.map_or_else(|| format!("#{number}: {} bytes, {content:08x}", bytes.len()), String::from);
        println!("{}", line(host, format_args!("{verb} {object}")));
    }
}

/// Adds a line of the running process to the story and to the hash.
pub fn tell(text: impl Display) {
    let process = queue::running();
    // A process that was killed at a disk operation runs on for a moment, unseen.
    if process.is_alive() {
        let line = line(process.host(), text);
        record(process.host(), "tells", 0, line.as_bytes());
        if VERBOSITY.get() >= Verbosity::Story {
            println!("{line}");
        }
        LINES.with_borrow_mut(|lines| {
            lines.truncate(LINES_MAX);
            lines.push_front(line);
        });
    }
}

/// Prints a line of the running process that is no part of the run, such as one of the debug log.
pub fn show(text: impl Display) {
    if queue::running().is_alive() {
        println!("{}", line(queue::running().host(), text));
    }
}

/// Returns the last lines of the story, oldest first.
pub fn story(count: usize) -> Vec<String> {
    LINES.with_borrow(|lines| lines.iter().take(count).rev().cloned().collect())
}

fn line(host: Host, text: impl Display) -> String {
    format!("{:10.6} {host:<9} {text}", queue::now().as_secs_f64())
}
