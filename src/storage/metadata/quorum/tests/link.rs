//! A link between hosts, made of a TCP proxy, with a delay and a limited bandwidth.

use highwater_platform::{clock, network};
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

/// The present quality of a link; a test may change it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quality {
    pub one_way: Duration,
    pub bytes_per_second: u64,
}

impl Quality {
    pub(crate) fn round_trip(ms: u64) -> Quality {
        Quality { one_way: Duration::from_millis(ms) / 2, bytes_per_second: 1 << 40 }
    }
}

/// Chunks that may be under way in one direction of a connection, like a router's buffer.
const CHUNKS_MAX: usize = 16;
const CHUNK_BYTES: usize = 8 << 10;

/// A link to one node, which gets everything that is sent to `address`. The link ends when it is dropped.
pub(crate) struct Link {
    pub address: SocketAddr,
    pub quality: Arc<Mutex<Quality>>,
    _stop: oneshot::Sender<()>,
}

impl Link {
    pub(crate) fn to(node: SocketAddr, quality: Quality) -> Link {
        let quality = Arc::new(Mutex::new(quality));
        let (stop, stopped) = oneshot::channel::<()>();
        let (bound, wait) = std::sync::mpsc::channel();
        let shared = quality.clone();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async move {
                let listener = network::listen(&format!("{}:0", node.ip())).await.unwrap();
                bound.send(listener.local_addr().unwrap()).unwrap();
                let directions = [(); 2].map(|()| Arc::new(Mutex::new(clock::now())));
                let serving = async {
                    while let Ok((near, _)) = listener.accept().await {
                        tokio::spawn(carry(near, node, directions.clone(), shared.clone()));
                    }
                };
                tokio::select! { () = serving => {}, _ = stopped => {} }
            });
            runtime.shutdown_background();
        });
        Link { address: wait.recv().expect("the link is up"), quality, _stop: stop }
    }
}

async fn carry(
    near: network::TcpStream,
    node: SocketAddr,
    directions: [Arc<Mutex<Instant>>; 2],
    quality: Arc<Mutex<Quality>>,
) {
    let Ok(far) = network::dial_address(node, Duration::from_secs(1)).await else { return };
    near.set_nodelay(true).unwrap();
    let ((near_in, near_out), (far_in, far_out)) = (tokio::io::split(near), tokio::io::split(far));
    let [there, back] = directions;
    // Both ends of a connection end together, as a killed process's do.
    tokio::select! {
        () = one_way(near_in, far_out, there, quality.clone()) => {}
        () = one_way(far_in, near_out, back, quality) => {}
    }
}

/// Carries one direction of a connection. `free` is when the link has sent all it took so far, over all connections.
async fn one_way(
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
    free: Arc<Mutex<Instant>>,
    quality: Arc<Mutex<Quality>>,
) {
    let (taken, mut arriving) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let take = async {
        loop {
            let mut chunk = vec![0; CHUNK_BYTES];
            let read = from.read(&mut chunk).await.unwrap_or(0);
            chunk.truncate(read);
            let at = {
                let (mut free, quality) = (free.lock(), *quality.lock());
                let takes = Duration::from_secs_f64(read as f64 / quality.bytes_per_second as f64);
                *free = clock::now().max(*free) + takes;
                *free + quality.one_way
            };
            if taken.send((at, chunk)).await.is_err() || read == 0 {
                return;
            }
        }
    };
    let deliver = async {
        while let Some((at, chunk)) = arriving.recv().await {
            tokio::time::sleep_until(at.into()).await;
            if chunk.is_empty() || to.write_all(&chunk).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(take, deliver);
}
