//! The balancer's configs in force: the default of all brokers, else the controller's own file.

use super::notes;
use super::planner::layout::Tolerance;
use highwater_config::balance::{DISK_FREE_PERCENT, ENABLE, HOLD_MS, MOVES_MAX, TOLERANCE_BYTES, TOLERANCE_PERCENT};
use highwater_config::node::NodeConfig;
use highwater_config::topic::PINNED;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::topics::Topic;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub enabled: bool,
    pub tolerance: Tolerance,
    /// Copies to one broker at a time.
    pub moves_max: usize,
    pub disk_free_percent: u64,
    pub hold_ms: i64,
}

impl Settings {
    pub(crate) fn of(image: &Image, config: &NodeConfig) -> Settings {
        let layers = ConfigLayers::new(&image.configs, &config.kafka, config.node_id);
        Settings {
            enabled: layers.text(ENABLE).parse().unwrap_or(image.notes.balances_by_default),
            tolerance: Tolerance { percent: layers.get(TOLERANCE_PERCENT), bytes: layers.get(TOLERANCE_BYTES) },
            moves_max: layers.get(MOVES_MAX),
            disk_free_percent: layers.get(DISK_FREE_PERCENT),
            hold_ms: layers.get(HOLD_MS),
        }
    }
}

/// The origin of a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Initiative {
    #[default]
    Balancer,
    /// An operator has asked for it. Such a plan uses the present sizes, and also moves held topics.
    Operator,
}

pub(crate) fn is_pinned(image: &Image, topic: &Topic) -> bool {
    image.configs.is_on(&topic.name, PINNED)
}

/// Tells whether a plan must leave the topic as it is.
pub(crate) fn stays(image: &Image, topic: &Topic, initiative: Initiative, now_ms: i64) -> bool {
    is_pinned(image, topic) || (initiative == Initiative::Balancer && notes::is_held(image, topic.id, now_ms))
}
