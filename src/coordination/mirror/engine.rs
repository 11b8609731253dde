//! The handle of a node's links.

use super::progress::PartitionProgress;
use super::records::context::CopyContext;
use super::records::supervisor::{self, LedCopies};
use super::source::client::Source;
use highwater_config::node::NodeConfig;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_metadata::image::mirrors::{Link, LinkSettings};
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::quorum::Quorum;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_security::sasl::rules::configs_in_force;
use std::sync::Arc;
use tokio::sync::watch;

/// Copies the records of the mirror partitions that this broker leads. A cut-over can be run from any node. Cheap to
/// clone.
#[derive(Clone)]
pub struct Engine {
    pub(super) context: Arc<CopyContext>,
    pub(super) copies: LedCopies,
}

impl Engine {
    pub fn new(
        config: Arc<NodeConfig>,
        quorum: Quorum,
        local_partitions: LocalPartitions,
        controller: Arc<dyn ControllerChannel>,
    ) -> Engine {
        let context = Arc::new(CopyContext::new(config, quorum, local_partitions, controller));
        Engine { context, copies: LedCopies::default() }
    }

    /// Begins to copy, on the current Tokio runtime. Only brokers call this.
    pub fn start(&self, stop: watch::Receiver<bool>) {
        tokio::spawn(supervisor::run(self.context.clone(), self.copies.clone(), stop));
    }

    /// Returns the client of a link's source. Its connections fail if another cluster responds.
    pub fn source(&self, link: &Link) -> Source {
        self.context.source(link).with_claim_here(self.groups_claim())
    }

    /// Returns a client for a source that has no link yet.
    pub fn probe(&self, settings: &LinkSettings) -> Source {
        Source::new(settings.clone(), None, self.context.credentials.clone()).with_claim_here(self.groups_claim())
    }

    fn groups_claim(&self) -> Arc<str> {
        configs_in_force(&self.context.config.kafka, &self.context.quorum.image()).text(GROUPS_CLAIM).into()
    }

    /// Returns the progress of the mirror partitions that this broker leads, promoted ones included.
    pub fn progress(&self) -> Vec<PartitionProgress> {
        let image = self.context.quorum.image();
        self.copies.load().iter().filter_map(|copy| copy.progress(&self.context, &image)).collect()
    }
}
