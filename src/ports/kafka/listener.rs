//! Accepts connections of one listener.

use super::connection::{self, Accepted};
use super::context::{RequestContext, Services};
use super::handshake::Handshake;
use super::memory;
use super::outcome::CloseReason;
use super::refusals;
use highwater_budget::Piece;
use highwater_config::limits::{
    CONNECTIONS_MAX_IDLE, MAX_CONNECTIONS, REQUEST_RECEIVE_TIMEOUT, SOCKET_RECEIVE_BUFFER_BYTES,
    SOCKET_REQUEST_MAX_BYTES,
};
use highwater_config::node::{ListenerConfig, NodeConfig};
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::clock;
use highwater_platform::network::{self, TcpListener, TcpStream};
use highwater_platform::stop::stopped;
use highwater_quota::connections::{Admission, ConnectionRules, Refusal};
use highwater_quota::counts;
use highwater_quota::places::Place;
use highwater_security::identity::Identity;
use highwater_security::tls::node::NodeTls;
use highwater_telemetry::refusals::cause::{self, Cause};
use highwater_telemetry::refusals::report;
use highwater_telemetry::traffic::clients::ConnectionTraffic;
use highwater_telemetry::traffic::totals::ListenerConnections;
use highwater_wire::frame::FrameLimits;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Pause after a failed accept. Most likely no file descriptor is free, and other connections must close first.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A new connection does not count as idle for this long, because its handshake and its login wait behind many others.
const LOGIN_GRACE: Duration = Duration::from_secs(4);
/// The replica listener takes requests of this size on the smallest node.
const REPLICA_REQUEST_BYTES_MIN: usize = 16 << 20;
/// Followers could not fetch a larger record.
const TRANSFER_BYTES_MAX: usize = 250 << 20;
/// Space for the headers that a transfer adds to a record.
const TRANSFER_OVERHEAD_BYTES: usize = 1 << 20;
/// The memory of a connection with a small request, without and with TLS.
const PLAIN_CONNECTION_BYTES: usize = 12 << 10;
const TLS_CONNECTION_BYTES: usize = 24 << 10;
/// A node with less memory bounds the kernel's buffers of its clients' sockets, which may otherwise take 10 MiB each.
const LARGE_NODE_BYTES: usize = 4 << 30;

/// Binds the listener and serves it until `stop` is true. Connections then finish the requests that they have begun.
/// Returns the bound address.
pub async fn serve(
    services: Arc<Services>,
    tls: Arc<NodeTls>,
    listener: ListenerConfig,
    is_replica: bool,
    stop: watch::Receiver<bool>,
) -> io::Result<(SocketAddr, JoinHandle<()>)> {
    let socket = network::listen(&listener.bind).await?;
    let address = socket.local_addr()?;
    let kafka = &services.config.kafka;
    let idle = kafka.get(CONNECTIONS_MAX_IDLE);
    let affordable = || SOCKET_REQUEST_MAX_BYTES.default().min(Piece::Message.bytes_max());
    let size_max = kafka.explicit(SOCKET_REQUEST_MAX_BYTES).unwrap_or_else(affordable);
    // A dead letter or a due record arrives uncompressed, and its partition waits until it is taken.
    let transfer_max =
        size_max.max(Piece::OpenedRecord.bytes_max()).clamp(REPLICA_REQUEST_BYTES_MIN, TRANSFER_BYTES_MAX);
    let frames = FrameLimits {
        size_max: if is_replica { transfer_max + TRANSFER_OVERHEAD_BYTES } else { size_max },
        frame_deadline: kafka.get(REQUEST_RECEIVE_TIMEOUT),
        idle: (!is_replica).then_some(idle),
    };
    let handshake = Handshake::new(tls, &services, &listener, is_replica)?;
    let (counted, listener) = (ListenerConnections::register(&listener.name, is_replica), Arc::from(listener.name));
    let acceptor = Acceptor { handshake, frames, listener, is_replica, counted, services, stop };
    logging::debug!(listener = %acceptor.listener, %address, "bound");
    Ok((address, acceptor.spawn(socket)))
}

/// Returns how many connections a listener may have. The value can change while the node runs.
fn connections_max(image: &Image, node: &NodeConfig) -> usize {
    let configs = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
    configs.get(MAX_CONNECTIONS)
}

struct Acceptor {
    handshake: Handshake,
    frames: FrameLimits,
    listener: Arc<str>,
    is_replica: bool,
    counted: Arc<ListenerConnections>,
    services: Arc<Services>,
    stop: watch::Receiver<bool>,
}

impl Acceptor {
    /// Not async, so that the code of connections is compiled in this crate (decision 18).
    fn spawn(self, socket: network::TcpListener) -> JoinHandle<()> {
        tokio::spawn(self.accept(socket))
    }

    async fn accept(self, socket: TcpListener) {
        let mut connections = JoinSet::new();
        let mut stop = self.stop.clone();
        loop {
            tokio::select! {
                accepted = socket.accept() => match accepted {
                    Ok((stream, peer)) => match self.check_limits(peer, connections.len()) {
                        Ok(admission) => {
                            let listener_pause = admission.as_ref().map(|(admission, _)| admission.listener_pause);
                            self.admit(&mut connections, stream, peer, admission);
                            pause(listener_pause).await;
                        }
                        Err(reason) => self.report_refusal(peer, &reason),
                    },
                    Err(error) => {
                        if let Some(left_out) = self.services.state.log_limit.admit() {
                            logging::warn!(listener = %self.listener, %error, left_out,
                                "cannot accept a connection; is the limit of open files reached?");
                        }
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = connections.join_next(), if !connections.is_empty() => {}
                () = stopped(&mut stop) => break,
            }
        }
        drop(socket);
        while connections.join_next().await.is_some() {}
    }

    /// Applies the limits to a listener that has `open` connections. Other brokers have none by address or by rate.
    fn check_limits(&self, peer: SocketAddr, open: usize) -> Result<Option<(Admission, Place)>, Refusal> {
        let (node, image) = (&self.services.config, self.services.quorum.image());
        let max = connections_max(&image, node);
        // The replica listener has no limit by address, so strangers' handshakes must not take the followers' places.
        let pending_max = if self.is_replica { self.handshake.pending_max() } else { 0 };
        let (state, now) = (&self.services.state, clock::now());
        // Kafka refuses at a limit that an operator has set. The default limit is ours, and a leak must not reach it.
        let makes_room =
            || !self.is_replica && max == MAX_CONNECTIONS.default() && state.places.make_room(peer.ip(), now);
        if open >= max.saturating_add(pending_max) && !makes_room() {
            return Err(Refusal::ListenerFull(max));
        }
        if self.is_replica {
            return Ok(None);
        }
        let configs = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
        let rules =
            ConnectionRules::of(peer.ip(), self.handshake.is_secured(), &configs, &image.access, &state.host_overrides);
        let admission = state.connections.admit(rules, now)?;
        Ok(Some((admission, state.places.admit(peer.ip(), self.connection_bytes(), now)?)))
    }

    fn connection_bytes(&self) -> usize {
        if self.handshake.is_tls() { TLS_CONNECTION_BYTES } else { PLAIN_CONNECTION_BYTES }
    }

    fn set_options(&self, stream: &TcpStream) -> io::Result<()> {
        if !self.is_replica && highwater_budget::node::limit().bytes < LARGE_NODE_BYTES {
            let (image, node) = (self.services.quorum.image(), &self.services.config);
            let receive_bytes =
                ConfigLayers::new(&image.configs, &node.kafka, node.node_id).get(SOCKET_RECEIVE_BUFFER_BYTES);
            // Some sandboxed kernels lack these options, and the client is served all the same.
            let _ = network::limit_buffers(stream, memory::unsent_bytes_max(), receive_bytes);
        }
        stream.set_nodelay(true)
    }

    fn report_refusal(&self, peer: SocketAddr, reason: &Refusal) {
        counts::add_refused_connection();
        let reason = format_args!("refused a connection, because {reason}");
        report::note(cause::Refusal::at(peer, &self.listener, Cause::Connections, reason));
    }

    fn admit(
        &self,
        connections: &mut JoinSet<()>,
        stream: TcpStream,
        peer: SocketAddr,
        admission: Option<(Admission, Place)>,
    ) {
        if let Err(error) = self.set_options(&stream) {
            logging::debug!(%peer, %error, "a client closed its connection before it was served");
            return;
        }
        let context = RequestContext {
            services: self.services.clone(),
            listener: self.listener.clone(),
            is_replica_listener: self.is_replica,
            peer,
            identity: Arc::new(Identity::anonymous()),
            connection: self.services.transactions.number_connection(),
            client_id: String::new(),
            api_key: 0,
            version: 0,
            is_producers: Arc::default(),
            throttle: Arc::default(),
            traffic: ConnectionTraffic::new(peer.ip(), !self.is_replica),
        };
        let activity = admission.as_ref().map(|(_, place)| place.activity.clone()).unwrap_or_default();
        if self.handshake.is_secured() {
            activity.set_idle_since(Some(clock::now() + LOGIN_GRACE));
        }
        let accepted = Accepted { limits: self.frames, own_bytes: self.connection_bytes(), activity: activity.clone() };
        context.traffic.set_memory(accepted.own_bytes);
        let (handshake, open, stop) = (self.handshake.clone(), self.counted.accept(), self.stop.clone());
        connections.spawn(async move {
            let _open = open;
            // The task owns the admission, so the connection counts for its address until it ends.
            pause(admission.as_ref().map(|(admission, _)| admission.delay)).await;
            let (services, number) = (context.services.clone(), context.connection);
            let (listener, traffic) = (context.listener.clone(), context.traffic.clone());
            let ended = tokio::select! {
                biased;
                ended = converse(handshake, stream, context, accepted, stop) => ended,
                () = activity.revoked() => {
                    counts::add_refused_connection();
                    Err(CloseReason::Displaced)
                }
            };
            services.shares.connection_closed(number);
            if let Err(closed) = ended {
                refusals::note_close(peer, &listener, &traffic, &closed);
            }
        });
    }
}

/// Runs the handshake, and then serves the connection to its end.
async fn converse(
    handshake: Handshake,
    socket: TcpStream,
    mut context: RequestContext,
    accepted: Accepted,
    stop: watch::Receiver<bool>,
) -> Result<(), CloseReason> {
    let Some(mut stream) = handshake.run(socket, &mut context, stop.clone()).await else { return Ok(()) };
    if !context.is_replica_listener {
        stream.limit_buffers(memory::unsent_bytes_max());
    }
    let (mut reader, mut writer) = tokio::io::split(stream);
    let ended = connection::run(&mut reader, &mut writer, context, accepted, stop).await;
    if matches!(ended, Err(CloseReason::NotReading(_) | CloseReason::SlowInShortage(_))) {
        reader.unsplit(writer).reset();
    }
    ended
}

/// Sleeps unless the time is zero, because even such a sleep waits for the timer's next tick.
async fn pause(time: Option<Duration>) {
    if let Some(time) = time.filter(|time| !time.is_zero()) {
        tokio::time::sleep(time).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::command::ConfigResource;
    use imbl::OrdMap;

    #[test]
    fn connections_max_follows_the_clusters_value() {
        let given = [("node_id", "1"), ("data_dir", "d"), ("max.connections", "7")];
        let given = given.map(|(key, value)| (key.to_string(), value.to_string()));
        let (node, mut image) = (NodeConfig::load(None, [], &given).unwrap(), Image::default());
        assert_eq!(connections_max(&image, &node), 7);
        let set = OrdMap::unit("max.connections".to_string(), "5".to_string());
        image.configs.overrides.insert(ConfigResource::BrokerDefault, set);
        assert_eq!(connections_max(&image, &node), 5);
    }
}
