//! Gives a node the kinds of input that broke other brokers. docs/operate/security/README.md lists the vulnerability behind each test.

use crate::security::fixture::*;
use crate::support::run;
use bytes::Bytes;
use highwater::records::batch::{BatchHeader, HEADER_BYTES, compute_crc};
use highwater::records::compression::Compression;
use highwater::security::sasl::keys;
use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::*;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The inputs here announce a gigabyte or more.
const GROWTH_KIB_MAX: u64 = 200 << 10;
/// The largest length that the protocol allows, as an unsigned varint.
const HUGE: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 0x07];

#[test]
fn decompression_bombs_are_refused_in_bounded_memory() {
    let nodes = start("cve-bombs");
    let mut admin = nodes.login(1, "sasl", "admin");
    admin.create_topic("orders", 1);
    let peak_before_kib = peak_kib(&nodes);

    // The start of a record whose value has 1 GiB: length, attributes, two deltas, no key, and the value's length.
    let record_start = [0x94, 0x80, 0x80, 0x80, 0x08, 0, 0, 0, 1, 0x80, 0x80, 0x80, 0x80, 0x08];
    let zstd = |bytes: &[u8]| zstd::encode_all(bytes, 1).expect("compressed");
    let whole_record = [zstd(&record_start), zstd(&vec![0; 1 << 20]).repeat(1024), zstd(&[0])].concat();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&record_start).unwrap();
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    lz4.write_all(&record_start).unwrap();
    for (case, codec, body) in [
        ("a gigabyte of zeros", Compression::Zstd, whole_record),
        ("a huge window", Compression::Zstd, vec![0x28, 0xb5, 0x2f, 0xfd, 0, 21 << 3, 9, 0, 0, 0]),
        ("a huge record length", Compression::Gzip, gzip.finish().unwrap()),
        ("a huge record length", Compression::Lz4, lz4.finish().unwrap()),
        ("a huge block length", Compression::Snappy, [&HUGE[..], &[0, 0]].concat()),
        ("a huge chunk length", Compression::Snappy, b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01\x7f\xff\xff\xff\0".to_vec()),
    ] {
        let answer = admin.call(9, &produce_request("orders", compressed_batch(codec, &body)));
        let row = &answer.responses[0].partition_responses[0];
        let refusals = [MessageTooLarge, InvalidRecord, CorruptMessage].map(|error| error.code());
        eprintln!("{case} in {codec:?}: {} {:?}", row.error_code, row.error_message);
        assert!(refusals.contains(&row.error_code), "the batch was not refused");
        assert!(peak_kib(&nodes) < peak_before_kib + GROWTH_KIB_MAX, "the batch took too much memory");
    }
    let harmless = compressed_batch(Compression::Zstd, &zstd(&batch(b"x")[HEADER_BYTES..]));
    let answer = admin.call(9, &produce_request("orders", harmless));
    assert_eq!(answer.responses[0].partition_responses[0].base_offset, 0, "only the harmless batch is stored");
}

#[test]
fn huge_counts_and_lengths_take_no_memory_before_or_after_a_login() {
    let nodes = start("cve-counts");
    let peak_before_kib = peak_kib(&nodes);
    let frame =
        |key: u8, version: u8, rest: &[&[u8]]| [&[0, key, 0, version, 0, 0, 0, 1, 0, 0][..], &rest.concat()].concat();
    for (case, frame) in [
        ("topics of Metadata", frame(3, 1, &[&i32::MAX.to_be_bytes()])),
        ("topics of flexible Metadata", frame(3, 12, &[&[0], &HUGE])),
        ("tagged fields of a header", frame(18, 3, &[&HUGE])),
        ("bytes of a tagged field", frame(18, 3, &[&[1, 0], &HUGE])),
        ("tagged fields of ApiVersions", frame(18, 3, &[b"\0\x02a\x021", &HUGE])),
        ("bytes of a client's name", frame(18, 3, &[&[0], &HUGE])),
        ("bytes of SaslAuthenticate", frame(36, 1, &[&i32::MAX.to_be_bytes()])),
    ] {
        let mut after_handshake = nodes.connect(1, "sasl");
        after_handshake.call(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")));
        for mut connection in [nodes.connect(1, "sasl"), after_handshake, nodes.login(1, "sasl", "alice")] {
            connection.send_frame(&frame);
            assert!(connection.is_closed(), "the node accepted two billion {case}");
        }
    }
    let tags = (0..100_000).map(|tag| (tag, Bytes::new())).collect();
    let request = ApiVersionsRequest::default().with_unknown_tagged_fields(tags);
    assert!(nodes.connect(1, "sasl").try_call(3, &request).is_none(), "a stranger's tagged fields were decoded");
    nodes.login(1, "sasl", "alice");
    assert!(peak_kib(&nodes) < peak_before_kib + GROWTH_KIB_MAX);
}

#[test]
fn not_even_a_super_user_can_fetch_as_a_follower() {
    let mut nodes = Nodes::new("cve-follower", 1);
    nodes.listener("sasl", "SASL_SSL").tls().set("tls.between_nodes", "require").users(&["admin"]).acls().start();
    let mut admin = nodes.login(1, "sasl", "admin");
    admin.create_topic("orders", 1);
    let forged = fetch_request("orders").with_replica_id(2.into());
    assert_eq!(admin.call(4, &forged).responses[0].partitions[0].error_code, ClusterAuthorizationFailed.code());
    assert_eq!(admin.call(12, &forged).error_code, ClusterAuthorizationFailed.code());
    let state = fetch_request::ReplicaState::default().with_replica_id(2.into());
    assert_eq!(
        admin.call(15, &FetchRequest::default().with_replica_state(state)).error_code,
        ClusterAuthorizationFailed.code()
    );

    let replica_listener = nodes.replica_address(1);
    let showing = |pem: Option<&Pem>| Connection::open_tls(&replica_listener, nodes.ca.client_config(pem));
    assert!(Connection::open(&replica_listener).try_call(12, &forged).is_none());
    assert!(showing(None).try_call(12, &forged).is_none());
    assert!(showing(Some(&nodes.ca.client("admin"))).try_call(12, &forged).is_none());
    assert!(showing(Some(&nodes.ca.node("node-2"))).try_call(12, &forged).is_some());
}

#[test]
fn a_login_cannot_ask_for_another_users_identity() {
    let nodes = start("cve-identity");
    let (password, token) = (password("alice"), nodes.issuer.token("alice"));
    for wanted in ["alice", "admin"] {
        for (mechanism, message) in [
            ("PLAIN", format!("{wanted}\0alice\0{password}")),
            ("SCRAM-SHA-256", format!("n,a={wanted},n=alice,r=nonce")),
            ("OAUTHBEARER", format!("n,a={wanted},\x01auth=Bearer {token}\x01\x01")),
        ] {
            let answer = nodes.connect(1, "sasl").authenticate(mechanism, message.as_bytes());
            // OAUTHBEARER refuses with a challenge in JSON.
            let is_accepted = answer.is_ok_and(|answer| !answer.auth_bytes.starts_with(b"{"));
            assert_eq!(is_accepted, wanted == "alice", "{mechanism} as {wanted}");
        }
    }
}

#[test]
fn oauthbearer_does_not_start_without_keys_issuer_and_audience() {
    for key in
        ["jwks.endpoint.url", "expected.issuer", "expected.audience"].map(|end| format!("sasl.oauthbearer.{end}"))
    {
        let output = Nodes::new("cve-oauth", 1).listener("sasl", "SASL_PLAINTEXT").oauth().unset(&key).refusal(1);
        assert!(output.contains(&key), "{output}");
    }
}

#[test]
fn a_config_request_cannot_make_a_node_read_a_file() {
    let nodes = start("cve-configs");
    let path = nodes.write("private.properties", "key=hidden-text");
    for (name, value) in [
        ("config.providers", "file".to_string()),
        ("compression.type", format!("${{file:{path}:key}}")),
        ("sasl.oauthbearer.jwks.endpoint.url", format!("file://{path}")),
        ("highwater.initial.users.file", path.clone()),
        ("highwater.admin.tokens.file", path.clone()),
    ] {
        let config = AlterableConfig::default().with_name(text(name)).with_value(Some(value.into()));
        let broker = AlterConfigsResource::default().with_resource_type(4).with_resource_name(text("1"));
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![broker.with_configs(vec![config])]);
        let [denied, refused] =
            ["alice", "admin"].map(|user| nodes.login(1, "sasl", user).call(1, &request).responses.remove(0));
        assert_eq!(denied.error_code, ClusterAuthorizationFailed.code(), "{name}");
        assert!(refused.error_code != 0 && !format!("{refused:?}").contains("hidden-text"), "{name}: {refused:?}");
    }
}

/// A shared machine hides differences of nanoseconds. So the test watches which memory a comparison reads.
#[test]
fn the_comparison_of_secrets_reads_on_after_the_first_difference() {
    // The allocator takes blocks of this size from the kernel, which maps each page only at its first use.
    let [mut guess, secret] = [(); 2].map(|()| vec![0_u8; 256 << 20]);
    guess[0] = 1;
    // A huge page of a neighbouring block may cover the very end.
    let late_byte = &secret[250 << 20];
    assert!(std::hint::black_box(&guess) != std::hint::black_box(&secret));
    assert!(!is_mapped(late_byte), "an ordinary comparison stops at the first difference");
    assert!(!keys::are_equal(&guess, &secret));
    assert!(is_mapped(late_byte), "the comparison of secrets stopped early");
}

/// Whether the page of this byte has been used.
fn is_mapped(byte: &u8) -> bool {
    let page_bytes: usize = run("getconf", &["PAGESIZE"]).stdout().trim().parse().expect("a number");
    let (page, mut entry) = (std::ptr::from_ref(byte).addr() / page_bytes, [0; 8]);
    let pages = std::fs::File::open("/proc/self/pagemap").expect("the kernel shows the pages");
    pages.read_exact_at(&mut entry, page as u64 * 8).expect("an entry");
    u64::from_ne_bytes(entry) >> 63 == 1
}

#[test]
fn a_nearly_right_secret_gets_the_same_response_as_any_wrong_one() {
    let mut nodes = Nodes::new("cve-guesses", 1);
    nodes.set("delegation.token.secret.key", "a key only for tests");
    nodes.set("connection.failed.authentication.delay.ms", "0");
    nodes.listener("sasl", "SASL_PLAINTEXT").users(&["alice"]).start();
    let mut alice = nodes.login(1, "sasl", "alice");
    let log_in = |guess: &[u8]| nodes.connect(1, "sasl").login_plain("alice", &String::from_utf8_lossy(guess));
    let refusal = log_in(b"wrong").expect_err("a wrong password");
    for guess in near_misses(password("alice").as_bytes()) {
        assert_eq!(log_in(&guess).as_ref().err(), Some(&refusal), "{guess:?}");
    }

    let token = alice.call(2, &CreateDelegationTokenRequest::default());
    let mut renew = |hmac: Vec<u8>| alice.call(2, &RenewDelegationTokenRequest::default().with_hmac(hmac.into()));
    let refusal = renew(b"wrong".to_vec());
    assert_eq!((refusal.error_code, renew(token.hmac.to_vec()).error_code), (DelegationTokenNotFound.code(), 0));
    near_misses(&token.hmac).for_each(|guess| assert_eq!(renew(guess), refusal));
}

/// Returns the secret with each single byte changed, without its last byte, and with one more.
fn near_misses(secret: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let changed = (0..secret.len()).map(|at| [&secret[..at], &[secret[at] ^ 1], &secret[at + 1..]].concat());
    changed.chain([secret[..secret.len() - 1].to_vec(), [secret, b"x"].concat()])
}

/// The tests above cannot see which comparison a node uses for a secret of a few bytes.
#[test]
fn each_check_of_a_secret_calls_that_comparison() {
    for (file, function, comparison) in [
        ("src/access/security/sasl/keys.rs", "matches_password", "are_equal("),
        ("src/access/security/sasl/scram.rs", "verify", "keys::are_equal("),
        ("src/access/security/sasl/tokens.rs", "find", "keys::are_equal("),
        ("src/access/admin_api/tokens.rs", "find", "keys::are_equal("),
    ] {
        let source = source(file);
        let body = source.split("fn ").find(|item| item.split(['(', '<']).next() == Some(function));
        assert!(body.is_some_and(|body| body.contains(comparison)), "{function} in {file} must call {comparison})");
    }
}

#[test]
fn each_vulnerability_in_the_manual_names_a_test_that_exists() {
    let page = source("docs/operate/security/README.md");
    let rows: Vec<&str> = page.lines().filter(|line| line.starts_with("| CVE-")).collect();
    assert!(!rows.is_empty(), "the table of vulnerabilities is missing");
    for row in rows {
        assert!(row.contains("[`"), "no test is named in: {row}");
        for link in row.split("[`").skip(1) {
            let (test, file) = link.split(')').next().and_then(|link| link.split_once("`](../../../")).expect("a link");
            assert!(source(file).contains(&format!("#[test]\nfn {test}()")), "{file} has no test {test}");
        }
    }
}

fn start(name: &str) -> Nodes {
    let mut nodes = Nodes::new(name, 1);
    // The login's deadline must not be the reason for a closed connection.
    nodes.set("highwater.login.timeout.ms", "600000");
    nodes.listener("sasl", "SASL_PLAINTEXT").users(&["admin", "alice"]).oauth().acls().start();
    nodes
}

/// Returns a batch of one record with any body, and with a correct length and checksum.
fn compressed_batch(codec: Compression, body: &[u8]) -> Bytes {
    let mut header = BatchHeader::parse(&batch(b"x")).expect("a header");
    header.attributes = codec.bits().into();
    header.batch_length = i32::try_from(HEADER_BYTES - 12 + body.len()).expect("a small batch");
    header.crc = compute_crc(&[&header.encode()[..], body].concat());
    [&header.encode()[..], body].concat().into()
}

/// Returns the most memory that node 1 has held so far.
fn peak_kib(nodes: &Nodes) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", nodes.pid(1))).expect("the node runs");
    let value = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
    value.expect("the node runs").parse().expect("a number")
}

fn source(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("cannot read {file}: {error}"))
}
