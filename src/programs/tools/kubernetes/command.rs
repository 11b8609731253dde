//! The arguments of `highwater kubernetes`, and the look-ups of a label and of an outside address.

use super::{api, guard, sidecar};
use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use highwater_cli::output;
use highwater_platform::address::host_and_port;
use serde_json::Value;
use std::net::{IpAddr, SocketAddr};

/// Print a pod's zone or outside address, or guard a release. The Helm chart runs these commands.
#[derive(Debug, Args)]
pub struct Kubernetes {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print a label of a Kubernetes node
    NodeLabel { node: String, label: String },
    /// Print the HOST:PORT at which clients outside Kubernetes reach a Service of the pod's namespace
    ServiceAddress {
        service: String,
        /// The Kubernetes node whose address a NodePort gets: its ExternalIP, or else its InternalIP
        #[arg(long)]
        node: String,
        /// Print this host with the Service's port, instead of looking one up
        #[arg(long)]
        host: Option<String>,
        /// The name of the Service's port [default: its first port]
        #[arg(long)]
        port_name: Option<String>,
    },
    /// Forbid the eviction of this pod while its node is needed, also without a guard
    Sidecar {
        pod: String,
        /// The disruption budget that allows one eviction
        budget: String,
        /// The URL of the admin port of the pod's node
        admin_url: String,
    },
    /// Replace outdated pods and permit evictions, both only for nodes that can stop
    Guard {
        /// The address of the guard's pod
        ip: IpAddr,
        /// The port that the guard opens once all pods are up to date and ready
        port: u16,
        /// The guard acts only while the StatefulSets have this annotation checksum/release
        checksum: String,
        /// The StatefulSets of the release
        #[arg(required = true)]
        stateful_sets: Vec<String>,
    },
}

pub fn run(kubernetes: Kubernetes) -> anyhow::Result<()> {
    let get_node = |name: &str| api::get(&format!("api/v1/nodes/{name}"));
    output::line(match kubernetes.command {
        Command::Guard { ip, port, checksum, stateful_sets } => {
            return guard::run(SocketAddr::new(ip, port), &checksum, &stateful_sets);
        }
        Command::Sidecar { pod, budget, admin_url } => return sidecar::run(&pod, &budget, &admin_url),
        Command::NodeLabel { node, label } => {
            let object = get_node(&node)?;
            let value = object["metadata"]["labels"][&label].as_str().filter(|value| !value.is_empty());
            let advice = format!("set it with `kubectl label node {node} {label}=VALUE`");
            value.with_context(|| format!("the Kubernetes node {node} has no label {label}; {advice}"))?.to_string()
        }
        Command::ServiceAddress { service, node, host, port_name } => {
            let namespace = api::namespace()?;
            let object = api::get(&format!("api/v1/namespaces/{namespace}/services/{service}"))?;
            outside_address(&object, port_name.as_deref(), host, || get_node(&node))
                .with_context(|| format!("the Service {service} has no outside address"))?
        }
    })
}

fn outside_address(
    service: &Value,
    port_name: Option<&str>,
    host: Option<String>,
    get_node: impl FnOnce() -> anyhow::Result<Value>,
) -> anyhow::Result<String> {
    let mut all = service["spec"]["ports"].as_array().into_iter().flatten();
    let ports = all.find(|port| port_name.is_none_or(|name| port["name"] == name)).context("it lacks the port")?;
    let (port, is_node_port) = match service["spec"]["type"].as_str() {
        Some("NodePort") => (&ports["nodePort"], true),
        Some("LoadBalancer") => (&ports["port"], false),
        _ => bail!("its type must be NodePort or LoadBalancer"),
    };
    let port = port.as_u64().context("it has no port")?;
    let host = match host {
        Some(host) => host,
        None if is_node_port => node_address(&get_node()?).context("the node has no ExternalIP and no InternalIP")?,
        None => {
            let ingress = &service["status"]["loadBalancer"]["ingress"][0];
            let host = ingress["hostname"].as_str().or(ingress["ip"].as_str());
            host.context("its load balancer is pending; `kubectl describe service` shows why")?.to_string()
        }
    };
    Ok(host_and_port(&host, port))
}

fn node_address(node: &Value) -> Option<String> {
    let addresses = node["status"]["addresses"].as_array()?;
    let of_type = |kind: &str| addresses.iter().find(|address| address["type"] == kind);
    Some(of_type("ExternalIP").or_else(|| of_type("InternalIP"))?["address"].as_str()?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn address(kind: &str, ingress: Value, host: Option<&str>, node_addresses: Value) -> Result<String, String> {
        let service = json!({
            "spec": {"type": kind, "ports": [{"port": 9096, "nodePort": 31000}]},
            "status": {"loadBalancer": {"ingress": ingress}},
        });
        let node = json!({"status": {"addresses": node_addresses}});
        outside_address(&service, None, host.map(str::to_string), || Ok(node)).map_err(|error| error.to_string())
    }

    #[test]
    fn a_node_port_has_the_external_address_of_the_node_or_else_its_internal_one() {
        let inner = json!({"type": "InternalIP", "address": "fd00::1"});
        let outer = json!({"type": "ExternalIP", "address": "192.0.2.1"});
        assert_eq!(address("NodePort", Value::Null, None, json!([inner, outer])).unwrap(), "192.0.2.1:31000");
        assert_eq!(address("NodePort", Value::Null, None, json!([inner])).unwrap(), "[fd00::1]:31000");
        assert_eq!(address("NodePort", Value::Null, Some("a.example"), Value::Null).unwrap(), "a.example:31000");
        assert!(address("NodePort", Value::Null, None, json!([])).unwrap_err().contains("InternalIP"));
    }

    #[test]
    fn a_further_listener_has_the_port_of_its_name() {
        let ports = json!([{"name": "kafka", "nodePort": 31000}, {"name": "secure", "nodePort": 32000}]);
        let service = json!({"spec": {"type": "NodePort", "ports": ports}});
        let of = |name| outside_address(&service, Some(name), Some("a.example".to_string()), || Ok(Value::Null));
        assert_eq!(of("secure").unwrap(), "a.example:32000");
        assert!(of("other").is_err());
    }

    #[test]
    fn a_load_balancer_has_its_own_address_once_it_exists() {
        let of = |ingress| address("LoadBalancer", ingress, None, Value::Null);
        assert_eq!(of(json!([{"ip": "192.0.2.7"}])).unwrap(), "192.0.2.7:9096");
        assert_eq!(of(json!([{"hostname": "lb.example"}])).unwrap(), "lb.example:9096");
        assert!(of(Value::Null).unwrap_err().contains("pending"));
        assert!(address("ClusterIP", Value::Null, None, Value::Null).unwrap_err().contains("NodePort"));
    }
}
