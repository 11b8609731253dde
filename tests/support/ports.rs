//! Reserves blocks of ports for test clusters.
//!
//! All ports are below 32768. The kernel gives higher ones to outgoing connections, which could take the port of a node
//! that is down. A test that owns a block listens on its last port. So tests that run at the same time never share
//! ports, even from several clones of the repository.
#![allow(dead_code, clippy::disallowed_methods, reason = "shared by tests, which stand outside the platform seam")]

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::net::TcpSocket;

const FIRST: u16 = 20_000;
/// A block has room for ten nodes, whose first ports are ten apart.
const SIZE: u16 = 100;
const COUNT: u16 = 127;
/// The block with the ports that deploy/docker-compose.yml gives to its second node.
const COMPOSE_BLOCK: u16 = 29_000;

/// A block of a hundred ports. No other test uses them until this is dropped.
#[derive(Debug)]
pub struct Ports {
    pub first: u16,
    _held: TcpListener,
}

impl Ports {
    pub fn reserve() -> Ports {
        // Do not always begin with the first block, because nodes of an earlier test may still be ending there.
        static RESERVED: AtomicU32 = AtomicU32::new(0);
        let turn = std::process::id() + RESERVED.fetch_add(1, Ordering::Relaxed);
        let start = u16::try_from(turn % u32::from(COUNT)).unwrap_or(0);
        let blocks = (start..COUNT).chain(0..start).map(|number| FIRST + number * SIZE);
        let mut blocks = blocks.filter(|first| *first != COMPOSE_BLOCK);
        blocks.find_map(Ports::take).expect("one of the blocks of ports from 20000 on is free")
    }

    fn take(first: u16) -> Option<Ports> {
        let held = TcpListener::bind((Ipv4Addr::LOCALHOST, first + SIZE - 1)).ok()?;
        // Nodes that an earlier test left behind may still use ports of the block.
        let is_free = (first..first + SIZE - 1).all(can_bind);
        is_free.then_some(Ports { first, _held: held })
    }

    /// Returns a port for a program that is not a node.
    pub fn spare(&self) -> u16 {
        self.first + SIZE - 2
    }
}

/// Listens on a port that the kernel chooses, for a server inside the test's process.
///
/// A fixed port may still be taken after its listener was dropped, because a process that another test is just
/// starting holds a copy of the socket.
pub fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let port = listener.local_addr().expect("an address").port();
    (listener, port)
}

/// Binds a port without listening. A process that another test is just starting holds a copy of the socket for a
/// moment, and a listening copy would keep a node from its port.
fn can_bind(port: u16) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).and_then(|()| socket.bind((Ipv4Addr::LOCALHOST, port).into())).is_ok()
}
