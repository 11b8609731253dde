//! The guard's ConfigMap. Pods and hooks read its keys as environment variables.

use super::api;
use super::plan::Release;
use serde_json::json;

/// The nodes get `existing_cluster` from this key.
const EXISTING_CLUSTER: &str = "existing-cluster";
/// The checksums of the pod templates with which all pods have been ready, oldest first.
const PROVEN_TEMPLATES: &str = "proven-templates";
/// Helm keeps ten revisions by default, and each has up to two templates.
const PROVEN_TEMPLATES_MAX: usize = 20;

pub(crate) struct Notes {
    path: String,
    has_formed: bool,
    pub proven_templates: Vec<String>,
}

impl Notes {
    /// Returns `None` under the chart of release 0.5, which has no such ConfigMap.
    pub(crate) fn read(namespace: &str) -> anyhow::Result<Option<Notes>> {
        let Ok(name) = std::env::var("GUARD_CONFIG_MAP") else { return Ok(None) };
        let path = format!("api/v1/namespaces/{namespace}/configmaps/{name}");
        let data = &api::get(&path)?["data"];
        let proven = data[PROVEN_TEMPLATES].as_str().unwrap_or_default().split_whitespace();
        let (has_formed, proven_templates) = (!data[EXISTING_CLUSTER].is_null(), proven.map(String::from).collect());
        Ok(Some(Notes { path, has_formed, proven_templates }))
    }

    /// Notes that the cluster exists once a pod is ready, and that the templates work once the update `is_done`.
    pub(crate) fn update(mut self, release: &Release, is_done: bool) -> anyhow::Result<()> {
        let mut changes = serde_json::Map::new();
        if !self.has_formed && release.pods.iter().any(|pod| pod.is_ready) {
            changes.insert(EXISTING_CLUSTER.to_string(), json!("any"));
        }
        let proven = &mut self.proven_templates;
        if is_done && !proven.ends_with(&release.templates) {
            proven.retain(|template| !release.templates.contains(template));
            proven.extend(release.templates.iter().cloned());
            let kept = &proven[proven.len().saturating_sub(PROVEN_TEMPLATES_MAX)..];
            changes.insert(PROVEN_TEMPLATES.to_string(), json!(kept.join(" ")));
        }
        if !changes.is_empty() {
            api::call("PATCH", &self.path, Some(&json!({"data": changes})))?;
        }
        Ok(())
    }
}
