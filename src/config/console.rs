//! The broker configs of the web console.

use super::definition::{Definition, Effect, Kind};

pub const ENABLE: &str = "highwater.console.enable";
pub const HOSTS: &str = "highwater.console.hosts";
pub const DEV_DIR: &str = "highwater.console.dev.dir";

const fn define(name: &'static str, default: &'static str, kind: Kind, doc: &'static str) -> Definition {
    Definition { name, default, kind, doc, broker_synonym: None, effect: Effect::Works }
}

pub(super) const DEFINITIONS: &[Definition] = &[
    define(ENABLE, "true", Kind::Boolean, "Serves the web console on the admin port."),
    define(
        HOSTS,
        "",
        Kind::List,
        "Host names under which browsers may open the console of a port without TLS. IP addresses, localhost and the \
         node's advertised names are always allowed.",
    ),
    define(
        DEV_DIR,
        "",
        Kind::Text,
        "Set by `highwater dev` to its directory. The console then allows changes on an open port, and can kill, pause \
         and start the nodes.",
    ),
];
