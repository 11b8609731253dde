//! The broker configs of the web console.

use super::declare::*;

configs! {
    BROKER_CONFIGS: Broker;
    /// Serves the web console on the admin port.
    ENABLE: bool = define("highwater.console.enable", "true", BOOLEAN);
    /// Host names under which browsers may open the console of a port without TLS. IP addresses, localhost and the
    /// node's advertised names are always allowed.
    HOSTS: String = define("highwater.console.hosts", "", LIST);
    /// Set by `highwater dev` to its directory. The console then allows changes on an open port, and can kill, pause
    /// and start the nodes.
    DEV_DIR: String = define("highwater.console.dev.dir", "", TEXT);
}
