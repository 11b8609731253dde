//! The configs of the balancer. The controller reads them, so a value for a single broker has no meaning.

use super::declare::*;
use super::definition::{Change::ForController, Kind};

configs! {
    BROKER_CONFIGS: Broker;
    /// Share of each disk that the balancer leaves free when it places replicas.
    DISK_FREE_PERCENT: u64 =
        define("highwater.balance.disk.free.percent", "10", int(0, 100)).changes(ForController);
    /// Whether the controller evens out the brokers by itself. With auto it does unless the cluster was created by a
    /// release without a balancer.
    ENABLE: String = define("highwater.balance.enable", "auto", Kind::OneOfAnyCase(&["auto", "true", "false"]))
        .changes(ForController);
    /// Time for which the balancer leaves a topic alone after a client has chosen its replicas or cancelled a move.
    HOLD_MS: i64 = define("highwater.balance.hold.ms", "3600000", at_least(0)).changes(ForController);
    /// Replicas that the balancer copies to one broker at a time.
    MOVES_MAX: usize = define("highwater.balance.moves.max", "8", int(1, 100)).changes(ForController);
    /// Difference in bytes between two brokers that the balancer accepts, however little they hold.
    TOLERANCE_BYTES: u64 =
        define("highwater.balance.tolerance.bytes", "67108864", at_least(0)).changes(ForController);
    /// Difference in replicas, bytes or leaders between two brokers that the balancer accepts, as a share of the larger
    /// load.
    TOLERANCE_PERCENT: u64 =
        define("highwater.balance.tolerance.percent", "10", int(0, 100)).changes(ForController);
}
