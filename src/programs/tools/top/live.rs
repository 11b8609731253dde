//! Runs the live view: takes the terminal, reads keys and snapshots, and gives the terminal back.

use super::screen;
use super::source::{Snapshot, Source};
use super::state::{Query, State};
use anyhow::Context;
use crossterm::event::{self, Event};
use highwater_platform::clock;
use ratatui::DefaultTerminal;
use std::io;
use std::mem::ManuallyDrop;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

const EVENTS_WAITING_MAX: usize = 64;

pub(crate) async fn run(source: Source, first: Snapshot, query: Query, interval: Duration) -> anyhow::Result<()> {
    let mut signals = Vec::new();
    for kind in [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup(), SignalKind::quit()] {
        signals.push(signal(kind)?);
    }
    let signalled = futures::future::select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv())));
    let shown = match ratatui::try_init() {
        Ok(terminal) => {
            // Its drop prints an error, and so panics, if the terminal has gone.
            let mut terminal = ManuallyDrop::new(terminal);
            let shown = tokio::select! {
                shown = show(&mut terminal, source, first, query, interval) => shown,
                _ = signalled => Ok(()),
            };
            shown.and(terminal.show_cursor())
        }
        Err(error) => Err(error),
    };
    shown.and(ratatui::try_restore()).context("cannot use the terminal; --once prints a snapshot without it")
}

async fn show(
    terminal: &mut DefaultTerminal,
    source: Source,
    mut snapshot: Snapshot,
    query: Query,
    interval: Duration,
) -> io::Result<()> {
    let mut events = read_events()?;
    let (wanted, (results, mut snapshots)) = (watch::Sender::new(query.clone()), mpsc::channel(1));
    let mut polling = std::pin::pin!(poll(source, wanted.subscribe(), interval, results));
    let (mut state, mut problem) = (State { query, ..State::default() }, None::<String>);
    let mut read_at_ms = clock::wall_ms();
    while !state.has_quit {
        terminal.draw(|frame| screen::draw(frame, &snapshot, &mut state, problem.as_deref(), read_at_ms))?;
        tokio::select! {
            () = &mut polling => break,
            event = events.recv() => match event.transpose()? {
                Some(Event::Key(key)) if key.is_press() => state.press(key),
                Some(_) => {}
                None => break,
            },
            Some(result) = snapshots.recv(), if !state.is_paused => match result {
                Ok(newer) => (snapshot, problem, read_at_ms) = (newer, None, clock::wall_ms()),
                Err(error) => problem = Some(format!("{}; trying again", error.to_string().lines().next().unwrap_or(""))),
            },
        }
        if *wanted.borrow() != state.query {
            // Only a new snapshot can show the new choice.
            state.is_paused = false;
            wanted.send_replace(state.query.clone());
        }
    }
    Ok(())
}

/// Reads a snapshot after each interval, and at once when the query changes.
async fn poll(
    mut source: Source,
    mut wanted: watch::Receiver<Query>,
    interval: Duration,
    results: mpsc::Sender<anyhow::Result<Snapshot>>,
) {
    loop {
        // The wait ends either way.
        let _ = tokio::time::timeout(interval, wanted.changed()).await;
        let Ok(place) = results.reserve().await else { return };
        let query = wanted.borrow_and_update().clone();
        place.send(source.read(&query).await);
    }
}

/// Reads keys and changes of the terminal's size on a thread, which ends with the process.
#[allow(clippy::disallowed_methods, reason = "the command line stands outside a node")]
fn read_events() -> io::Result<mpsc::Receiver<io::Result<Event>>> {
    let (sender, events) = mpsc::channel(EVENTS_WAITING_MAX);
    std::thread::Builder::new()
        .name("keys".into())
        .spawn(move || while sender.blocking_send(event::read()).is_ok() {})?;
    Ok(events)
}
