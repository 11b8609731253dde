//! `highwater config check` and `highwater config convert`.

use anyhow::Context;
use clap::Args;
use highwater_admin::gate::protection::Protection;
use highwater_cli::options::name_and_value;
use highwater_cli::output::{self, Format, Table};
use highwater_config::findings::{Findings, Severity};
use highwater_config::load::load;
use highwater_config::node::{ListenerConfig, NodeConfig, host_and_port};
use highwater_config::sources::Loaded;
use highwater_config::tls::BetweenNodes;
use highwater_config::toml_file;
use highwater_platform::disk::private;
use highwater_security::sasl::logins;
use highwater_security::tls::node::NodeTls;
use highwater_text::words::counted;
use serde_json::{Value, json};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

const EXIT_CONFIGURATION: u8 = 2;
const SEVERITIES: [(Severity, &str); 3] =
    [(Severity::Error, "error"), (Severity::Warning, "warning"), (Severity::Note, "note")];

#[derive(Debug, Args)]
pub(crate) struct Sources {
    /// A TOML file or Kafka's server.properties. Without it, environment variables must give the settings
    #[arg(env = "HIGHWATER_CONFIG")]
    file: Option<PathBuf>,
    /// Set a key of the file or a Kafka broker config, as for `highwater serve`; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = name_and_value)]
    set: Vec<(String, String)>,
}

#[allow(clippy::disallowed_methods, reason = "the command line stands outside a node")]
pub(crate) fn check(sources: &Sources, calls_peers: bool, format: Format) -> anyhow::Result<ExitCode> {
    let Loaded { config, mut findings, .. } = load(sources.file.as_deref(), &sources.set);
    if let Some(config) = &config {
        // A file of admin tokens is opened together with the task that reloads it.
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            check_start(config, &mut findings);
            if calls_peers && let Ok(tls) = NodeTls::load(config) {
                super::peers::check(config, &tls, &mut findings).await;
            }
        });
    }
    let config = config.filter(|_| !findings.has_errors());
    let code = if config.is_some() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_CONFIGURATION) };
    if format == Format::Json {
        let [errors, warnings, notes] = SEVERITIES.map(|(severity, _)| findings.of(severity).collect::<Vec<_>>());
        let node = config.as_ref().map(node_json);
        return output::json(&json!({ "errors": errors, "warnings": warnings, "notes": notes, "node": node }))
            .map(|()| code);
    }
    lines(&findings).try_for_each(output::line)?;
    let Some(config) = config else {
        let count = findings.of(Severity::Error).count();
        output::line(format!("the node would not start: {}", counted(count as u64, "error")))?;
        return Ok(code);
    };
    let mut table = Table::new(&["port", "protocol", "bind", "advertised"]);
    for (one, protocol) in ports(&config) {
        table.row(vec![one.name.clone(), protocol.into(), one.bind.clone(), one.advertised.clone()]);
    }
    table.print()?;
    output::line(format!(
        "the configuration of node {} is valid; its data is in {}",
        config.node_id,
        config.data_dir.display()
    ))?;
    Ok(code)
}

pub(crate) fn convert(sources: &Sources, to: Option<&Path>) -> anyhow::Result<ExitCode> {
    let Loaded { keys, findings, .. } = load(sources.file.as_deref(), &sources.set);
    lines(&findings).for_each(|line| output::note(&line));
    if findings.has_errors() {
        return Ok(ExitCode::from(EXIT_CONFIGURATION));
    }
    let text = toml_file::write(&keys);
    match to {
        Some(path) => drop(
            private::create_file(path, text.as_bytes()).with_context(|| format!("cannot create {}", path.display()))?,
        ),
        None => {
            let mut out = output::many_lines();
            out.write_all(text.as_bytes()).and_then(|()| out.flush())?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn lines(findings: &Findings) -> impl Iterator<Item = String> {
    SEVERITIES.into_iter().flat_map(|(severity, word)| findings.of(severity).map(move |text| format!("{word}: {text}")))
}

/// Adds the problems that a node finds only when it starts.
fn check_start(config: &NodeConfig, findings: &mut Findings) {
    match NodeTls::load(config).map(|tls| Protection::check(config, Arc::new(tls))) {
        Ok(Ok(())) => {}
        Ok(Err(error)) => findings.error(error),
        Err(error) => findings.error(error),
    }
    findings.keep(logins::check(config));
    let bound: Vec<_> =
        ports(config).filter_map(|(one, _)| Some((&one.name, host_and_port(&one.bind).ok()?))).collect();
    for (place, (name, (host, port))) in bound.iter().enumerate() {
        let overlaps = |other: &String| {
            other == host || [other, host].iter().any(|host| ["0.0.0.0", "::"].contains(&host.as_str()))
        };
        if let Some((other, _)) = bound[..place].iter().find(|(_, other)| other.1 == *port && overlaps(&other.0)) {
            findings.error(format!("the listeners {other} and {name} both bind port {port}"));
        }
    }
}

/// Returns the ports that the node opens, each with its protocol.
fn ports(config: &NodeConfig) -> impl Iterator<Item = (&ListenerConfig, &'static str)> {
    let between_nodes = match config.tls.between_nodes {
        BetweenNodes::Off => "PLAINTEXT",
        BetweenNodes::Accept | BetweenNodes::Use => "PLAINTEXT or SSL",
        BetweenNodes::Require => "SSL",
    };
    let of_broker = config.client_listeners().map(|one| (one, one.protocol.name()));
    let of_broker = of_broker.chain([(&config.replica_listener, between_nodes)]).filter(|_| config.is_broker);
    of_broker.chain([
        (&config.cluster_listener, between_nodes),
        (&config.admin_listener, config.admin_listener.protocol.name()),
    ])
}

fn node_json(config: &NodeConfig) -> Value {
    let port = |(one, protocol): (&ListenerConfig, &str)| json!({ "name": one.name, "protocol": protocol, "bind": one.bind, "advertised": one.advertised });
    json!({
        "node_id": config.node_id.0, "data_dir": config.data_dir.to_string_lossy(), "is_broker": config.is_broker,
        "is_controller": config.is_controller, "ports": ports(config).map(port).collect::<Vec<_>>(),
    })
}
