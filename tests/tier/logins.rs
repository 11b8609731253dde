//! Nodes log in at S3 with a temporary key and with a role, name a KMS key, and send checksums.

use super::proxy::Fault;
use super::s3::{KMS_KEY_ID, S3Server};
use super::support::*;
use crate::support::{Cluster, HIGHWATER, run};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

/// Asks the server for a temporary key. Returns its id, its secret and its token.
fn temporary_key(s3: &S3Server) -> [String; 3] {
    let response = s3.curl("sts", "", &["--data", "Action=AssumeRole&Version=2011-06-15"]);
    ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| {
        let (_, rest) = response.split_once(&format!("<{name}>")).unwrap_or_else(|| panic!("{response}"));
        rest.split('<').next().expect("a value").to_string()
    })
}

#[test]
fn a_temporary_key_writes_encrypted_objects_with_checksums() {
    let Some(s3) = S3Server::start() else { return };
    s3.proxy.set(Some(Fault::DemandsChecksums));
    let [id, secret, token] = temporary_key(&s3);
    let own = [
        ("access.key.id", &*id),
        ("secret.access.key", &secret),
        ("session.token", &token),
        ("kms.key.id", KMS_KEY_ID),
    ];
    let own = own.map(|(name, value)| format!("highwater.tier.{name}={value}"));
    let cluster = start("tier-token", 1, &[s3.settings(), own.to_vec()].concat(), &[]);
    cluster.create_topic("t", 1, 1, &TIERED);
    produce(&cluster, "t", 0..50);
    json(&cluster, "tier sync");
    json(&cluster, "tier verify --deep");

    let segment = s3.objects("topics").into_iter().find(|name| name.ends_with(".segment")).expect("a segment");
    let unsigned = ["--head", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"];
    let head = s3.curl("s3", &format!("records/cluster-a/{segment}"), &unsigned);
    assert!(head.contains(KMS_KEY_ID), "{head}");
    assert!(!cluster.log(1).contains(&token) && !cli(&cluster, "broker config list 1").stdout().contains(&token));
}

#[test]
fn the_role_of_a_pod_logs_in_at_an_endpoint_that_may_have_it() {
    let Some(s3) = S3Server::start() else { return };
    let (cluster, [id, secret, token]) = (Cluster::reserve("tier-role", 1), temporary_key(&s3));
    let body = serde_json::json!({
        "AccessKeyId": id, "SecretAccessKey": secret, "Token": token, "Expiration": "2999-01-01T00:00:00Z"
    });
    // The agent that gives pods their credentials. They never expire, so the node asks once.
    let agent = TcpListener::bind(("127.0.0.1", cluster.spare_port())).expect("a reserved port");
    let agent_url = format!("http://{}", agent.local_addr().expect("an address"));
    std::thread::spawn(move || {
        let (mut node, _) = agent.accept().expect("the node asks");
        BufReader::new(&node).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
        write!(node, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.to_string().len())
    });
    let pod_token = tempfile::NamedTempFile::new().expect("a file");

    let mut command = vec![
        "-i".to_string(),
        format!("AWS_CONTAINER_CREDENTIALS_FULL_URI={agent_url}"),
        format!("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={}", pod_token.path().display()),
        format!("AWS_METADATA_ENDPOINT={agent_url}"),
        HIGHWATER.to_string(),
    ];
    command.extend(["dev", "--nodes", "1", "--detach"].map(String::from));
    command.extend([format!("--port={}", cluster.port), format!("--dir={}", cluster.dir.display())]);
    command.extend(s3.settings().iter().filter(|set| !set.contains("access.key")).map(|set| format!("--set={set}")));
    let start =
        |more: &[&str]| run("env", &Vec::from_iter(command.iter().map(String::as_str).chain(more.iter().copied())));
    let refused = start(&[]);
    assert!(!refused.ok() && refused.stderr().contains("endpoint.role.enable"), "{}", refused.stderr());
    start(&["--set=highwater.tier.endpoint.role.enable=true"]).assert_ok("dev");
    wait_for_state(&cluster, "owner", "");
    json(&cluster, "tier sync");
    assert!(!s3.objects("checkpoints").is_empty());
}
