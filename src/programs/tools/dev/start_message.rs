//! Tells a person or a program where the started cluster is.

use super::options::StartOptions;
use super::process;
use highwater_cli::cells;
use highwater_cli::dev_cluster::folder::{self, ClusterFile, Folder};
use highwater_cli::dev_cluster::secure;
use highwater_cli::output::{self, Table};
use highwater_text::words::counted;
use serde_json::json;
use std::time::Duration;

/// Prints one line, so that a program knows when it has read all of it.
pub(crate) fn print_json(folder: &Folder, file: &ClusterFile) -> anyhow::Result<()> {
    let mut nodes = Vec::new();
    for node in file.ids() {
        let (ports, pid) = (file.ports(node), process::find(folder, node)?.map(|found| found.pid()));
        nodes.push(json!({
            "node": node, "pid": pid, "kafka_port": ports.kafka, "admin_port": ports.admin, "log": folder.log(node),
            "schema_registry_port": ports.schemas,
        }));
    }
    output::json_line(&json!({
        "bootstrap": file.addresses(|ports| ports.kafka).join(","),
        "admin": file.addresses(|ports| ports.admin).join(","),
        "schema_registry": file.schema_registry_url(),
        "console": console_url(file),
        "dir": folder.root,
        "client_dir": file.secure.then(|| secure::client_folder(&folder.root)),
        "nodes": nodes,
    }))
}

fn console_url(file: &ClusterFile) -> String {
    format!("{}://127.0.0.1:{}", if file.secure { "https" } else { "http" }, file.ports(1).admin)
}

pub(crate) fn print_text(
    folder: &Folder,
    file: &ClusterFile,
    wanted: &StartOptions,
    took: Duration,
) -> anyhow::Result<()> {
    output::lines(format!(
        "\nHighwater {}: {} in {}, ready after {:.1} s\n",
        env!("CARGO_PKG_VERSION"),
        counted(file.nodes.into(), "node"),
        wanted.folder.dir.display(),
        took.as_secs_f64()
    ))?;
    let mut table = Table::new(&["node", "pid", "kafka", "admin", "log"]);
    for node in file.ids() {
        let ports = file.ports(node);
        table.row(cells![
            node,
            output::or_dash(process::find(folder, node)?.map(|found| found.pid())),
            format!("127.0.0.1:{}", ports.kafka),
            format!("127.0.0.1:{}", ports.admin),
            wanted.folder.dir.join(format!("node-{node}")).join("log").display()
        ]);
    }
    table.print()?;
    let dir = folder::dir_option(&wanted.folder.dir);
    let client = secure::client_folder(&wanted.folder.dir);
    if file.secure {
        output::lines(format!(
            "\nClients need SASL_SSL. The settings of the super user are in {}:\n  \
             librdkafka.properties (kcat -F), java.properties, python.py, highwater.toml",
            client.display()
        ))?;
    }
    let elsewhere = if dir.is_empty() {
        String::new()
    } else if file.secure {
        format!(" --client-config {}", client.join("highwater.toml").display())
    } else {
        format!(" --admin {}", file.addresses(|ports| ports.admin).join(","))
    };
    output::lines(format!("\nConsole: {}", console_url(file)))?;
    if file.secure {
        output::line(format!("  Sign in with the `token` in {}.", client.join("highwater.toml").display()))?;
    }
    let tiered = if file.tiered { " --config remote.storage.enable=true" } else { "" };
    if file.tiered && !file.set.contains_key(highwater_config::tier::URL.name()) {
        output::line(format!(
            "Bucket:  {}; see `highwater tier status`",
            wanted.folder.dir.join(folder::BUCKET).display()
        ))?;
    }
    let victim = file.nodes.min(2);
    output::lines(format!(
        "\nbootstrap.servers={}\nschema.registry.url={}\n\nTry in another shell:\n  \
         highwater cluster watch{elsewhere}\n  \
         highwater topic create orders --partitions 6{tiered}{elsewhere}\n  \
         highwater dev kill {victim}{dir}     and then: highwater dev start {victim}{dir}\n",
        file.addresses(|ports| ports.kafka).join(","),
        file.schema_registry_url()
    ))?;
    output::line(if wanted.detach {
        format!("The nodes run in the background. To stop them: highwater dev stop{dir}")
    } else if wanted.temporary {
        "Ctrl-C stops all nodes, and removes their data.".to_string()
    } else {
        "Ctrl-C stops all nodes; their data stays.".to_string()
    })
}
