//! The first step of a connection: TLS, and the principal of the client's certificate.

use super::audit::logins;
use super::context::{RequestContext, Services};
use highwater_config::node::ListenerConfig;
use highwater_config::tls::SecurityProtocol;
use highwater_platform::network::TcpStream;
use highwater_platform::stop::stopped;
use highwater_platform::tls::acceptor::Acceptor;
use highwater_platform::tls::error::HandshakeError;
use highwater_platform::tls::pending::HANDSHAKES_MAX;
use highwater_platform::tls::stream::Stream;
use highwater_platform::tls::thread::HandshakeThread;
use highwater_security::tls::listener_configs::ListenerConfigs;
use highwater_security::tls::node::NodeTls;
use highwater_telemetry::refusals::cause::{Cause, Refusal};
use highwater_telemetry::refusals::report;
use std::io;
use std::sync::Arc;
use tokio::sync::watch;

/// The handshake of one listener. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Handshake {
    tls: Arc<NodeTls>,
    acceptor: Acceptor,
    thread: Option<Arc<HandshakeThread>>,
    protocol: SecurityProtocol,
}

impl Handshake {
    pub(crate) fn new(
        tls: Arc<NodeTls>,
        services: &Services,
        listener: &ListenerConfig,
        is_replica: bool,
    ) -> io::Result<Handshake> {
        let configs = ListenerConfigs::new(services.config.clone(), services.quorum.clone(), listener);
        let acceptor = match is_replica {
            true => tls.node_acceptor(&listener.name),
            false => tls.client_acceptor(&listener.name, configs).with_report(report::of_handshakes(&listener.name)),
        };
        let thread = acceptor.is_tls().then(HandshakeThread::start).transpose()?.map(Arc::new);
        Ok(Handshake { tls, acceptor, thread, protocol: listener.protocol })
    }

    /// Returns how many connections can be in their handshake at once.
    pub(crate) fn pending_max(&self) -> usize {
        if self.acceptor.is_tls() { HANDSHAKES_MAX } else { 0 }
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.acceptor.is_tls()
    }

    /// Tells whether the listener has TLS or SASL.
    pub(crate) fn is_secured(&self) -> bool {
        self.protocol != SecurityProtocol::Plaintext
    }

    /// Sets the identity in `context`. Returns `None` if the client is refused or the node stops.
    pub(crate) async fn run(
        &self,
        socket: TcpStream,
        context: &mut RequestContext,
        mut stop: watch::Receiver<bool>,
    ) -> Option<Stream> {
        let Some(thread) = &self.thread else { return self.acceptor.accept(socket, context.peer).await };
        let stream = tokio::select! {
            stream = thread.accept(self.acceptor.clone(), socket, context.peer) => stream?,
            () = stopped(&mut stop) => return None,
        };
        if let Err(reason @ (HandshakeError::Failed(_) | HandshakeError::Refused(_))) = &stream {
            logins::failed_handshake(context, reason);
        }
        let stream = stream.ok()?;
        // With SASL_SSL the login gives the principal, even if the client has shown a certificate.
        if self.protocol == SecurityProtocol::Ssl {
            let identity = self.tls.identity(&stream.peer()).inspect_err(|reason| {
                logins::failed_handshake(context, reason);
                let reason = format_args!("its certificate gives no principal: {reason}");
                report::note(Refusal::at(context.peer, &context.listener, Cause::Tls, reason));
            });
            context.identity = Arc::new(identity.ok()?);
        }
        Some(stream)
    }
}
