//! A real Prometheus that scrapes a cluster, and evaluates the alert rules.

use super::metrics::get_at;
use super::process::Process;
use super::{Cluster, have};
use regex::Regex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

const RULES: &str = include_str!("../../deploy/prometheus/alerts.yml");

/// Returns the program that `.ci/tools` has unpacked, or else the installed one.
pub fn tool(name: &str) -> Option<String> {
    let unpacked = Path::new(env!("CARGO_TARGET_TMPDIR")).join("prometheus/usr/bin").join(name);
    let program = if unpacked.exists() { unpacked.display().to_string() } else { name.to_string() };
    have(&program, &["--version"]).then_some(program)
}

pub struct Prometheus {
    address: String,
    _process: Process,
}

impl Prometheus {
    /// Starts a Prometheus with the real rules, except that they fire without their delays. It follows the
    /// file `targets.json` in the cluster's directory.
    pub fn start(program: &str, cluster: &Cluster) -> Prometheus {
        let (dir, address) = (&cluster.dir, format!("127.0.0.1:{}", cluster.spare_port()));
        let rules = Regex::new(r"(?m)^ +for: .*\n").unwrap().replace_all(RULES, "").into_owned();
        std::fs::write(dir.join("alerts.yml"), rules).unwrap();
        let targets: Vec<String> = (1..=cluster.nodes).map(|node| cluster.admin(node)).collect();
        std::fs::write(dir.join("targets.json"), serde_json::json!([{"targets": targets}]).to_string()).unwrap();
        let config = serde_json::json!({
            "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
            "rule_files": ["alerts.yml"],
            "scrape_configs": [{"job_name": "kafka", "file_sd_configs": [{"files": ["targets.json"]}]}],
        });
        std::fs::write(dir.join("prometheus.yml"), config.to_string()).unwrap();
        let mut command = Command::new(program);
        command.current_dir(dir).args(["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]);
        command.arg(format!("--web.listen-address={address}"));
        Prometheus { address, _process: Process::start("prometheus", command, dir.join("prometheus.log")) }
    }

    /// Returns the series of an instant query, or `None` while Prometheus starts.
    pub fn query(&self, expression: &str) -> Option<Vec<Value>> {
        let encoded: String = expression.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let (_, body) = get_at(&self.address, &format!("/api/v1/query?query={encoded}"))?;
        // A long body comes in chunks, whose sizes stand on lines of their own.
        let is_size = |line: &&str| line.len() < 8 && line.bytes().all(|byte| byte.is_ascii_hexdigit());
        let response: Value =
            serde_json::from_str(&body.split("\r\n").filter(|line| !is_size(line)).collect::<String>()).ok()?;
        assert_ne!(response["errorType"], "bad_data", "{expression}: {response}");
        response["data"]["result"].as_array().cloned()
    }

    /// Returns the names of the firing alerts whose severity matches the pattern.
    pub fn firing(&self, severity: &str) -> Option<BTreeSet<String>> {
        let alerts = self.query(&format!(r#"ALERTS{{alertstate="firing",severity=~"{severity}"}}"#))?;
        alerts.iter().map(|alert| Some(alert["metric"]["alertname"].as_str()?.to_string())).collect()
    }
}
