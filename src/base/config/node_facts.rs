//! A node's own configuration under Kafka's names. Tools read a broker's id, folder and addresses there.

use super::node::{ListenerConfig, NodeConfig};

impl NodeConfig {
    /// Returns Kafka's broker configs whose values come from the node's own keys, such as `listeners`.
    pub fn as_kafka_configs(&self) -> Vec<(&'static str, String)> {
        let listeners = |address: fn(&ListenerConfig) -> &str| {
            let urls = self.kafka_listeners.iter().map(|one| format!("{}://{}", one.name.to_uppercase(), address(one)));
            urls.collect::<Vec<_>>().join(",")
        };
        let protocols =
            self.kafka_listeners.iter().map(|one| format!("{}:{}", one.name.to_uppercase(), one.protocol.name()));
        let roles = [("broker", self.is_broker), ("controller", self.is_controller)];
        let voters = self.controllers.iter().map(|(id, address)| format!("{id}@{address}"));
        vec![
            ("advertised.listeners", listeners(|one| &one.advertised)),
            ("broker.id", self.node_id.to_string()),
            ("broker.rack", self.rack.clone().unwrap_or_default()),
            ("controller.quorum.voters", voters.collect::<Vec<_>>().join(",")),
            ("listener.security.protocol.map", protocols.collect::<Vec<_>>().join(",")),
            ("listeners", listeners(|one| &one.bind)),
            ("log.dirs", self.log_folders().iter().map(|path| path.to_string_lossy()).collect::<Vec<_>>().join(",")),
            ("node.id", self.node_id.to_string()),
            (
                "process.roles",
                roles.iter().filter(|(_, has)| *has).map(|(role, _)| *role).collect::<Vec<_>>().join(","),
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker;

    #[test]
    fn kafkas_names_tell_the_nodes_addresses_and_folder() {
        let given = [
            ("node_id", "2"),
            ("data_dir", "/data"),
            ("listeners.host.bind", "0.0.0.0:19092"),
            ("listeners.host.advertised", "localhost:19092"),
        ];
        let given = given.map(|(key, value)| (key.to_string(), value.to_string()));
        let facts = NodeConfig::load(None, [], &given).unwrap().as_kafka_configs();
        let told = |name: &str| facts.iter().find(|(known, _)| *known == name).unwrap().1.as_str();
        assert_eq!(told("listeners"), "HOST://0.0.0.0:19092");
        assert_eq!(told("advertised.listeners"), "HOST://localhost:19092");
        assert_eq!([told("node.id"), told("log.dirs"), told("process.roles")], ["2", "/data", "broker,controller"]);
        facts.iter().for_each(|(name, _)| assert!(broker::find(name).is_some(), "{name}"));
    }
}
