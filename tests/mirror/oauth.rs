//! Links that get their OAuth tokens from a token endpoint, here a mock on loopback.

use super::support::*;
use crate::security::fixture::{Issuer, Nodes, claims};
use crate::support::{Cluster, HIGHWATER, shell, wait_for};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const SECRET: &str = "a-secret-of-the-link";
const LIFETIME_SECONDS: u64 = 6;

/// Serves one request. A token counts in `issued`.
fn serve(stream: TcpStream, issuer: &Issuer, issued: &AtomicUsize) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let head = Vec::from_iter(reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
    let header = |name: &str| {
        head.iter()
            .find_map(|line| line.split_once(": ").filter(|(key, _)| key.eq_ignore_ascii_case(name)))
            .map(|it| it.1)
    };
    let mut form = vec![0; header("content-length")?.parse().ok()?];
    reader.read_exact(&mut form).ok()?;
    let is_known = header("authorization")? == format!("Basic {}", STANDARD.encode(format!("link:{SECRET}")));
    let (status, body) = if is_known && form == b"grant_type=client_credentials&scope=kafka%20read" {
        let mut claims = claims("link");
        claims["exp"] = json!(claims["iat"].as_u64()? + LIFETIME_SECONDS);
        issued.fetch_add(1, Ordering::SeqCst);
        (200, json!({ "access_token": issuer.sign(&claims), "expires_in": LIFETIME_SECONDS }).to_string())
    } else {
        (401, json!({ "error": "invalid_client", "error_description": "wrong-secret is wrong" }).to_string())
    };
    write!(reader.get_mut(), "HTTP/1.1 {status} X\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len())
        .ok()
}

#[test]
fn a_link_gets_new_tokens_from_a_token_endpoint() {
    let mut source = Nodes::new("link-oauth", 1);
    source.listener("sasl", "SASL_PLAINTEXT").oauth().set("connections.max.reauth.ms", "3600000").start();
    let here = Cluster::start("link-oauth-here", 1, &SMALL);
    let (issuer, issued) =
        (std::mem::replace(&mut source.issuer, Issuer::new("unused")), Arc::new(AtomicUsize::new(0)));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (url, counter) = (format!("http://{}/token", listener.local_addr().expect("bound")), issued.clone());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            serve(stream, &issuer, &counter);
        }
    });

    let both = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={url}\n"
    );
    let java = format!(
        "{both}sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
         clientId='link' clientSecret='{SECRET}' scope='kafka read' extension_logicalCluster='one';"
    );
    let librdkafka = format!(
        "{both}sasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=link\nsasl.oauthbearer.client.secret={SECRET}\n\
         sasl.oauthbearer.scope=kafka read\nsasl.oauthbearer.extensions=logicalCluster=one"
    );
    let directory = here.node_dir(1).join("data/mirror-credentials");
    std::fs::create_dir_all(&directory).expect("a directory");
    for (name, text) in [("java", java.clone()), ("wrong", java.replace(SECRET, "wrong-secret"))] {
        std::fs::write(directory.join(format!("{name}.properties")), text).expect("written");
    }
    source.cli(1, &["topic", "create", "orders", "--partitions", "1"]).assert_ok("topic create");
    let from = source.address(1, "sasl");
    let create =
        |name: &str| mirror(&here, &["create", "old", "--source", &from, "--topics", ".*", "--credentials", name]);
    let refused = create("wrong");
    assert_refused(&refused, "status 401 (invalid_client)");
    assert!(!refused.stdout().contains("wrong-secret"));
    create("java").assert_ok("create");

    // The first token of the link has expired when two more have come.
    let before = issued.load(Ordering::SeqCst);
    wait_for("the link renews its token", DEADLINE, || (issued.load(Ordering::SeqCst) >= before + 2).then_some(()));
    let script = r#"seq 10 | "$1" produce orders --bootstrap "$2" --client-config "$3""#;
    shell(script, &[HIGHWATER, &from, &source.write("client.properties", &librdkafka)]).assert_ok("produce");
    wait_status(&here, "old", "the records are copied", |status| copied(status, "orders") == 10);
    assert!(!here.log(1).contains(SECRET));
}
