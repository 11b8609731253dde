//! Single HTTP requests to the admin port and the schema registry.

use crate::workload::wire::connect;
use anyhow::{Context, ensure};
use std::io::{Read, Write};
use std::time::Duration;

const RESPONSE_WAIT: Duration = Duration::from_secs(5);

/// Returns the status and the body of the response. HTTP/1.0 has no chunks.
pub fn call(address: &str, method: &str, path: &str, json: &str) -> anyhow::Result<(u16, String)> {
    let mut stream = connect(address, RESPONSE_WAIT).context("cannot connect")?;
    let headers = format!("Host: {address}\r\nContent-Type: application/json\r\nContent-Length: {}", json.len());
    stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{json}").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").context("an incomplete response")?;
    Ok((head.split(' ').nth(1).unwrap_or_default().parse()?, body.to_string()))
}

pub fn get(address: &str, path: &str) -> anyhow::Result<String> {
    let (status, body) = call(address, "GET", path, "")?;
    ensure!(status == 200, "{path} gave {status}: {body}");
    Ok(body)
}
