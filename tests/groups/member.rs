//! One member of a group: runs a client program, and collects the lines that it prints.

use super::history::{Line, MemberHistory};
use crate::support::{send_signal, wait_for};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The most lines of a member's standard error that are kept. The newest ones are.
const COMPLAINTS_MAX: usize = 200;
const DEADLINE: Duration = Duration::from_secs(120);

pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is past 1970");
    i64::try_from(since.as_millis()).expect("milliseconds fit")
}

/// The member's present state, as it reports it itself.
#[derive(Clone, Debug, Default)]
pub struct MemberState {
    pub owned: BTreeSet<i32>,
    pub generation: Option<i32>,
    pub records: usize,
    pub left: bool,
}

#[derive(Default)]
struct MemberOutput {
    history: MemberHistory,
    state: MemberState,
    complaints: Vec<String>,
}

impl MemberOutput {
    fn take(&mut self, line: Line) {
        let state = &mut self.state;
        match &line {
            Line::Assigned { generation, partitions, .. } => {
                state.owned.extend(partitions);
                state.generation = *generation;
            }
            Line::Revoked { partitions, .. } | Line::Lost { partitions, .. } => {
                state.owned.retain(|partition| !partitions.contains(partition));
            }
            Line::Record { .. } => state.records += 1,
            Line::Left { .. } => {
                state.owned.clear();
                state.left = true;
            }
            Line::Committing { .. } | Line::Committed { .. } | Line::Note { .. } => {}
        }
        self.history.lines.push(line);
    }
}

pub struct Member {
    pub name: String,
    child: Child,
    /// Closing it tells the member to leave.
    stdin: Option<ChildStdin>,
    output: Arc<Mutex<MemberOutput>>,
    threads: Vec<std::thread::JoinHandle<()>>,
}

impl Member {
    pub fn start(name: &str, mut command: Command) -> Member {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{name} does not start: {error}"));
        let output = Arc::new(Mutex::new(MemberOutput::default()));
        output.lock().unwrap().history.name = name.to_string();
        let (stdout, stderr) = (child.stdout.take().expect("piped"), child.stderr.take().expect("piped"));
        let threads = vec![
            std::thread::spawn({
                let output = output.clone();
                move || listen(stdout, &output)
            }),
            std::thread::spawn({
                let output = output.clone();
                move || complain(stderr, &output)
            }),
        ];
        Member { name: name.to_string(), stdin: child.stdin.take(), child, output, threads }
    }

    fn output(&self) -> MutexGuard<'_, MemberOutput> {
        self.output.lock().unwrap()
    }

    pub fn state(&self) -> MemberState {
        self.output().state.clone()
    }

    /// Returns everything that the member has reported so far.
    pub fn history(&self) -> MemberHistory {
        self.output().history.clone()
    }

    /// Adds the values of processed records to `into`, from line number `from` on. Returns the present number of lines.
    pub fn processed_since(&self, from: usize, into: &mut BTreeSet<u64>) -> usize {
        let output = self.output();
        for line in &output.history.lines[from..] {
            if let Line::Record { value, .. } = line {
                into.insert(*value);
            }
        }
        output.history.lines.len()
    }

    /// Returns the member's notes and its standard error, the last 40 lines of both together.
    pub fn complaints(&self) -> String {
        let output = self.output();
        let notes = output.history.lines.iter().filter_map(|line| match line {
            Line::Note { text } => Some(text.clone()),
            _ => None,
        });
        let mut all: Vec<String> = notes.collect();
        all.extend(output.complaints.iter().cloned());
        all[all.len().saturating_sub(40)..].join("\n")
    }

    /// How many times the member gave up its session because it could not dial a broker. franz-go does so when it asks
    /// one broker for the coordinator twice in a row, which it picks at random, and that broker is dead.
    pub fn sessions_ended_by_dialling(&self) -> usize {
        let gave_up = |line: &&Line| matches!(line, Line::Note { text } if text.contains("unable to dial"));
        self.output().history.lines.iter().filter(gave_up).count()
    }

    pub fn assert_runs(&mut self) {
        if let Some(status) = self.child.try_wait().expect("a child") {
            panic!("{} ended by itself ({status}):\n{}", self.name, self.complaints());
        }
    }

    /// Kills the member with SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().expect("killed");
        self.child.wait().expect("reaped");
        let at = now_ms();
        self.join();
        self.output().history.killed = Some(at);
        self.output().state.owned.clear();
    }

    /// Sends a signal. With `-STOP` the member hangs, and with `-CONT` it goes on as if nothing had happened.
    pub fn signal(&self, signal: &str) {
        send_signal(signal, self.child.id()).assert_ok(signal);
    }

    /// Lets the member commit, leave the group and end.
    pub fn leave(&mut self) {
        drop(self.stdin.take());
        let status = wait_for(&format!("{} leaves", self.name), DEADLINE, || self.child.try_wait().expect("a child"));
        self.join();
        assert!(status.success(), "{} ended with {status}:\n{}", self.name, self.complaints());
        assert!(self.state().left, "{} did not report that it left:\n{}", self.name, self.complaints());
    }

    fn join(&mut self) {
        for thread in self.threads.drain(..) {
            thread.join().expect("a listener's thread");
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.name, self.complaints());
        }
    }
}

fn listen(stdout: ChildStdout, output: &Mutex<MemberOutput>) {
    let mut reader = BufReader::new(stdout);
    let mut line = Vec::new();
    while reader.read_until(b'\n', &mut line).is_ok_and(|count| count > 0) {
        // A line without its end is incomplete, because the member was killed while it printed. Ignore it.
        if line.last() == Some(&b'\n') {
            let text = String::from_utf8_lossy(&line);
            let mut output = output.lock().unwrap();
            match Line::parse(text.trim_end()) {
                Some(line) => output.take(line),
                None => output.complaints.push(format!("not understood: {text}")),
            }
        }
        line.clear();
    }
}

fn complain(stderr: ChildStderr, output: &Mutex<MemberOutput>) {
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        let complaints = &mut output.lock().unwrap().complaints;
        if complaints.len() >= COMPLAINTS_MAX {
            complaints.remove(0);
        }
        complaints.push(line);
    }
}
