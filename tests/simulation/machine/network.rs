//! TCP between the hosts. A connection is two ordered, bounded queues of segments with random delays.
//!
//! | the receiver | its segments | a dial |
//! |---|---|---|
//! | is behind a cut link, or has no power | wait, and come some time after the healing | gets no answer |
//! | is paused | arrive, until its window is full | succeeds |
//! | was killed, or has booted since | are answered with a reset | is refused |

use super::host::Host;
use super::queue::{self, Event, ProcessId};
use super::trace;
use bytes::{Buf, BytesMut};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The bytes that a sender may have written and the receiver not read.
const WINDOW_BYTES: usize = 256 << 10;
/// The first and the longest pause before TCP sends a lost segment again.
const RETRANSMIT_MICROS: (u64, u64) = (200_000, 3_000_000);
/// The time for which a proxy keeps a connection open after it has delivered its last requests.
const LINGER: Duration = Duration::from_millis(500);

/// A fault of the way from one host to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    Cut,
    /// Cuts only the connections that the sender has dialled, as a firewall does.
    Block,
    Delay(Duration),
}

/// The sender, the receiver, the port to which their connection was dialled, and whether the sender has dialled it.
type Way = (Host, Host, u16, bool);

enum Segment {
    Data(Vec<u8>),
    Fin,
    Reset,
}

/// One end of a connection. The ends `2n` and `2n + 1` belong together.
struct End {
    process: ProcessId,
    host: Host,
    port: u16,
    is_closed: bool,
    /// The segments on their way to this end, with the times at which they were sent and are due.
    incoming: VecDeque<(Duration, Duration, Segment)>,
    /// Whether the first of these waits for a link to heal. Otherwise it has an event.
    is_stalled: bool,
    /// Whether a proxy keeps the segments for this end back.
    is_held: bool,
    received: BytesMut,
    /// The bytes of `incoming` and `received`.
    unread_bytes: usize,
    has_fin: bool,
    is_reset: bool,
    /// Whether segments for this end were dropped. It takes only a reset from then on.
    has_lost_bytes: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

struct Port {
    process: ProcessId,
    backlog: VecDeque<usize>,
    acceptor: Option<Waker>,
}

#[derive(Default)]
struct Network {
    latency: Duration,
    /// Each with the port whose connections it hits, or `None` for all.
    faults: Vec<(Host, Host, Option<u16>, LinkFault)>,
    ends: Vec<End>,
    ports: BTreeMap<SocketAddr, Port>,
}

thread_local! {
    static NETWORK: &'static RefCell<Network> = Box::leak(Box::default());
}

fn with<T>(work: impl FnOnce(&mut Network) -> T) -> T {
    NETWORK.with(|network| work(&mut network.borrow_mut()))
}

/// Sets the usual time that a segment takes.
pub fn set_latency(latency: Duration) {
    with(|network| network.latency = latency);
}

/// Adds a fault in one direction. Faults may overlap, and each needs its own [`heal`].
pub fn harm(from: Host, to: Host, fault: LinkFault) {
    harm_port(from, to, None, fault);
}

pub fn heal(from: Host, to: Host, fault: LinkFault) {
    heal_port(from, to, None, fault);
}

/// As [`harm`]. With a port, it hits only the connections that were dialled to that port, as a firewall may.
pub fn harm_port(from: Host, to: Host, port: Option<u16>, fault: LinkFault) {
    with(|network| network.faults.push((from, to, port, fault)));
}

pub fn heal_port(from: Host, to: Host, port: Option<u16>, fault: LinkFault) {
    with(|network| {
        let found = network.faults.iter().position(|known| *known == (from, to, port, fault));
        network.faults.remove(found.expect("only a harmed link is healed"));
        network.retransmit();
    });
}

/// Resets the open connections between two hosts, as a firewall does that has lost its state.
pub fn reset(one: Host, other: Host) {
    with(|network| {
        for end in 0..network.ends.len() {
            let hosts = [network.ends[end].host, network.ends[end ^ 1].host];
            if !network.ends[end].is_closed && (hosts == [one, other] || hosts == [other, one]) {
                network.ends[end].incoming.clear();
                network.send(end ^ 1, Segment::Reset);
                network.ends[end].has_lost_bytes = true;
            }
        }
    });
}

/// The accepted ends of connections whose requests a proxy keeps back. New connections get through.
pub struct HeldConnections(Vec<usize>);

impl HeldConnections {
    /// Holds the open connections between these pairs of hosts, or those that were dialled to `port`.
    pub fn between(links: &[(Host, Host)], port: Option<u16>) -> HeldConnections {
        with(|network| {
            let is_hit = |end: &usize| {
                let ((from, to, dialled, _), this) = (network.way_to(*end), &network.ends[*end]);
                links.contains(&(from, to)) && port.is_none_or(|port| port == dialled) && !this.is_closed
            };
            let ends = Vec::from_iter((1..network.ends.len()).step_by(2).filter(is_hit));
            ends.iter().for_each(|end| network.ends[*end].is_held = true);
            HeldConnections(ends)
        })
    }

    /// Resets the side that has dialled, so that it sends its requests again.
    pub fn reset_senders(&self) {
        with(|network| self.0.iter().for_each(|end| network.send(*end, Segment::Reset)));
    }

    /// Lets the requests arrive. The end of their connection follows later, so that they are served.
    pub fn release(self) {
        with(|network| {
            for end in self.0 {
                let closing = queue::now() + Duration::from_micros(RETRANSMIT_MICROS.1) + LINGER;
                let this = &mut network.ends[end];
                let endings = this.incoming.iter_mut().filter(|(.., segment)| !matches!(segment, Segment::Data(_)));
                endings.for_each(|(_, due, _)| *due = closing);
                this.is_held = false;
            }
            network.retransmit();
        });
    }
}

pub(super) fn power_on(host: Host) {
    host.set_powered(true);
    with(Network::retransmit);
}

pub(super) fn power_off(host: Host) {
    host.set_powered(false);
    // The segments that the host had not got across are lost with its memory.
    with(|network| {
        for end in 0..network.ends.len() {
            if network.ends[end ^ 1].host == host {
                network.ends[end].incoming.clear();
            }
        }
    });
}

/// Returns the time for a segment between two hosts, or `None` while it cannot get through.
pub fn travel_time(way: Way) -> Option<Duration> {
    with(|network| network.is_open(way).then(|| network.delay(way)))
}

pub(super) fn listen(address: SocketAddr, process: ProcessId) -> io::Result<()> {
    with(|network| match network.ports.contains_key(&address) {
        true => Err(ErrorKind::AddrInUse.into()),
        false => {
            network.ports.insert(address, Port { process, backlog: VecDeque::new(), acceptor: None });
            Ok(())
        }
    })
}

pub(super) fn stop_listening(address: SocketAddr, process: ProcessId) {
    with(|network| {
        if network.ports.get(&address).is_some_and(|port| port.process == process) {
            let waiting = network.ports.remove(&address).into_iter().flat_map(|port| port.backlog);
            waiting.for_each(|end| network.close(end, Some(Segment::Reset)));
        }
    });
}

/// Lets a dial arrive. Returns the end of the process that dialled, or `None` if no process listens.
pub(super) fn connect(address: SocketAddr, (process, from): (ProcessId, Host), to: Host) -> Option<usize> {
    with(|network| {
        let (port, first) = (network.ports.get_mut(&address)?, network.ends.len());
        port.backlog.push_back(first + 1);
        port.acceptor.take().into_iter().for_each(Waker::wake);
        let ends =
            [End::new(process, from, 32_768 + (first / 2 % 28_000) as u16), End::new(port.process, to, address.port())];
        network.ends.extend(ends);
        Some(first)
    })
}

pub(super) fn poll_accept(address: SocketAddr, context: &mut Context<'_>) -> Poll<usize> {
    with(|network| {
        let Some(port) = network.ports.get_mut(&address) else { return Poll::Pending };
        port.acceptor = Some(context.waker().clone());
        port.backlog.pop_front().map_or(Poll::Pending, Poll::Ready)
    })
}

pub(super) fn peer_address(end: usize) -> SocketAddr {
    with(|network| SocketAddr::new(network.ends[end ^ 1].host.address(), network.ends[end ^ 1].port))
}

/// Shows the received bytes to `take`, which returns how many of them are read.
pub(super) fn poll_read(
    end: usize,
    context: &mut Context<'_>,
    take: impl FnOnce(&[u8]) -> usize,
) -> Poll<io::Result<()>> {
    with(|network| {
        let this = &mut network.ends[end];
        if this.received.is_empty() && this.is_reset {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        if this.received.is_empty() && !this.has_fin {
            this.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = take(&this.received);
        this.received.advance(count);
        this.unread_bytes -= count;
        network.ends[end ^ 1].writer.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(()))
    })
}

pub(super) fn poll_write(end: usize, context: &mut Context<'_>, slices: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
    with(|network| {
        let room = WINDOW_BYTES - network.ends[end ^ 1].unread_bytes;
        let this = &mut network.ends[end];
        if this.is_reset || this.is_closed {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if room == 0 {
            this.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let length = slices.iter().map(|slice| slice.len()).sum::<usize>().min(room);
        // A short write now and then makes a frame arrive in pieces.
        let length = if length > 1 && queue::one_in(50) { queue::between(1..length as u64) as usize } else { length };
        let mut bytes = Vec::with_capacity(length);
        slices.iter().for_each(|slice| bytes.extend_from_slice(&slice[..slice.len().min(length - bytes.len())]));
        network.ends[end ^ 1].unread_bytes += length;
        network.send(end, Segment::Data(bytes));
        Poll::Ready(Ok(length))
    })
}

/// Tells the peer that no more bytes come.
pub(super) fn shut_down(end: usize) {
    with(|network| {
        if !network.ends[end].is_closed {
            network.send(end, Segment::Fin);
        }
    });
}

pub(super) fn close(end: usize) {
    with(|network| network.close(end, Some(network.ends[end].farewell())));
}

/// Closes the ports and connections of a process that has ended. Its peers learn nothing if it `is_silent`.
pub(super) fn close_all(process: ProcessId, is_silent: bool) {
    with(|network| {
        network.ports.retain(|_, port| port.process != process);
        for end in 0..network.ends.len() {
            if network.ends[end].process == process {
                network.close(end, (!is_silent).then(|| network.ends[end].farewell()));
            }
        }
    });
}

/// Hands an end its due segments. Returns its process, if that may have a task to run now.
pub(super) fn deliver(end: usize) -> Option<ProcessId> {
    with(|network| {
        if network.ends[end].is_held || !network.is_open(network.way_to(end)) {
            network.ends[end].is_stalled = true;
            return None;
        }
        while let Some((_, _, segment)) = network.ends[end].incoming.pop_front_if(|(_, due, _)| *due <= queue::now()) {
            network.receive(end, segment);
        }
        let this = &mut network.ends[end];
        this.incoming.front().inspect(|(_, due, _)| queue::schedule(*due - queue::now(), Event::Deliver(end)));
        this.reader.take().into_iter().chain(this.writer.take()).for_each(Waker::wake);
        Some(this.process)
    })
}

impl Network {
    fn way_to(&self, end: usize) -> Way {
        (self.ends[end ^ 1].host, self.ends[end].host, self.ends[end | 1].port, end % 2 == 1)
    }

    fn faults_on(&self, (from, to, port, has_dialled): Way) -> impl Iterator<Item = LinkFault> {
        let hits =
            move |it: &&(Host, Host, Option<u16>, _)| (it.0, it.1) == (from, to) && it.2.is_none_or(|it| it == port);
        self.faults
            .iter()
            .filter(hits)
            .map(|(.., fault)| *fault)
            .filter(move |it| has_dialled || *it != LinkFault::Block)
    }

    fn is_open(&self, way: Way) -> bool {
        way.1.is_powered() && self.faults_on(way).all(|fault| matches!(fault, LinkFault::Delay(_)))
    }

    fn delay(&self, way: Way) -> Duration {
        let extra = self.faults_on(way).filter_map(|fault| match fault {
            LinkFault::Delay(delay) => Some(delay),
            LinkFault::Cut | LinkFault::Block => None,
        });
        extra.sum::<Duration>().mul_f64(queue::between(80..120) as f64 / 100.0) + queue::around(self.latency)
    }

    fn send(&mut self, from: usize, segment: Segment) {
        let delay = self.delay(self.way_to(from ^ 1));
        let receiver = &mut self.ends[from ^ 1];
        if receiver.incoming.is_empty() && !receiver.is_stalled {
            queue::schedule(delay, Event::Deliver(from ^ 1));
        }
        receiver.incoming.push_back((queue::now(), queue::now() + delay, segment));
    }

    fn receive(&mut self, end: usize, segment: Segment) {
        let this = &mut self.ends[end];
        match segment {
            Segment::Data(_) if this.is_closed => self.send(end, Segment::Reset),
            Segment::Data(_) | Segment::Fin if this.has_lost_bytes => {}
            Segment::Data(bytes) => {
                trace::record(this.host, "receives", end as u64, &bytes);
                this.received.extend_from_slice(&bytes);
            }
            Segment::Fin => this.has_fin = true,
            Segment::Reset => this.is_reset = true,
        }
    }

    fn close(&mut self, end: usize, farewell: Option<Segment>) {
        let this = &mut self.ends[end];
        if !std::mem::replace(&mut this.is_closed, true) {
            (this.received, this.reader, this.writer) = (BytesMut::new(), None, None);
            farewell.into_iter().for_each(|segment| self.send(end, segment));
        }
    }

    /// Lets the stalled segments go on whose links are open again. TCP pauses longer the longer it has tried.
    fn retransmit(&mut self) {
        for end in 0..self.ends.len() {
            if self.ends[end].is_stalled && !self.ends[end].is_held && self.is_open(self.way_to(end)) {
                let waited = self.ends[end].incoming.front().map_or(Duration::ZERO, |(sent, ..)| queue::now() - *sent);
                let pause_max = (waited.as_micros() as u64).clamp(RETRANSMIT_MICROS.0, RETRANSMIT_MICROS.1);
                self.ends[end].is_stalled = false;
                queue::schedule(queue::micros(0..pause_max), Event::Deliver(end));
            }
        }
    }
}

impl End {
    fn new(process: ProcessId, host: Host, port: u16) -> End {
        End {
            process,
            host,
            port,
            is_closed: false,
            incoming: VecDeque::new(),
            is_stalled: false,
            is_held: false,
            received: BytesMut::new(),
            unread_bytes: 0,
            has_fin: false,
            is_reset: false,
            has_lost_bytes: false,
            reader: None,
            writer: None,
        }
    }

    /// A socket that is closed with unread bytes resets its connection.
    fn farewell(&self) -> Segment {
        if self.received.is_empty() { Segment::Fin } else { Segment::Reset }
    }
}
