//! Starts nodes from Kafka's files and variables, and from the files of `highwater config init`.

mod admin_client;

use crate::support::ports::Ports;
use crate::support::process::Process;
use crate::support::{Finished, HIGHWATER, LONG_SESSION_MS, have, shell, wait_for};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A working directory, and a loopback address that no other test uses. So the nodes may choose ports by themselves.
struct Machine {
    directory: TempDir,
    host: String,
    ports: Ports,
}

impl Machine {
    fn new() -> Machine {
        let ports = Ports::reserve();
        let host = format!("127.{}.{}.1", ports.first / 256, ports.first % 256);
        Machine { directory: tempfile::tempdir().expect("a directory"), host, ports }
    }

    fn address(&self, place: u16) -> String {
        format!("{}:{}", self.host, self.ports.first + place)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).expect("written");
    }

    fn run(&self, script: &str) -> Finished {
        let script = format!("set -e; cd \"$1\"; program=$2; highwater() {{ \"$program\" \"$@\"; }}\n{script}");
        shell(&script, &[&self.directory.path().to_string_lossy(), HIGHWATER])
    }

    fn serve(&self, name: &str, variables: &[(&str, &str)]) -> Process {
        let mut command = Command::new(HIGHWATER);
        command.arg("serve").current_dir(self.directory.path()).envs(variables.iter().copied());
        command.env("HIGHWATER_KAFKA_BROKER_SESSION_TIMEOUT_MS", LONG_SESSION_MS);
        Process::start(name, command, self.directory.path().join(format!("{name}.log")))
    }

    fn wait_for_port(&self, node: &mut Process, place: u16) {
        wait_for("the node serves clients", Duration::from_secs(60), || {
            node.assert_runs();
            TcpStream::connect(self.address(place)).ok()
        });
    }

    /// Writes a record to `orders` with these client settings.
    fn produce(&self, place: u16, settings: &str) -> Finished {
        self.write("client.toml", &format!("bootstrap = '{}'\n{settings}", self.address(place)));
        self.run("echo record | highwater --client-config client.toml produce orders")
    }
}

fn login(protocol: &str, mechanism: &str, user: &str, password: &str) -> String {
    let ca = if protocol.ends_with("SSL") { "ca = 'node.pem'" } else { "" };
    format!("protocol = '{protocol}'\nmechanism = '{mechanism}'\nuser = '{user}'\npassword = '{password}'\n{ca}")
}

#[track_caller]
fn assert_refused(finished: &Finished, reason: &str) {
    let said = finished.stdout() + &finished.stderr();
    assert!(!finished.ok() && said.contains(reason), "expected a refusal with '{reason}':\n{said}");
}

#[test]
fn nodes_with_one_role_each_use_javas_stores_and_jaas_users() {
    if !have("keytool", &["-help"]) || !have("openssl", &["version"]) || !have("kcat", &["-V"]) {
        return;
    }
    let machine = Machine::new();
    let host = &machine.host;
    let stores = format!(
        "keytool -genkeypair -keystore node.jks -storetype JKS -storepass store-pw -keypass key-pw -alias node \
           -keyalg EC -dname CN=node -ext san=ip:{host}
         keytool -importkeystore -srckeystore node.jks -srcstorepass store-pw -srcalias node -srckeypass key-pw \
           -destkeystore node.p12 -deststoretype PKCS12 -deststorepass store-pw -destkeypass store-pw
         openssl pkcs12 -in node.p12 -passin pass:store-pw -nokeys -out node.pem
         openssl pkcs12 -in node.p12 -passin pass:store-pw -nocerts -nodes -out node.key
         openssl pkcs8 -topk8 -in node.key -passout pass:key-pw -out encrypted.key
         keytool -importcert -noprompt -file node.pem -keystore trust.jks -storetype JKS -storepass trust-pw
         keytool -importcert -noprompt -file node.pem -keystore trust.p12 -storetype PKCS12 -storepass trust-pw"
    );
    machine.run(&stores).assert_ok("making the stores");
    let common = format!(
        "\u{feff}controller.quorum.bootstrap.servers : {}\ncontroller.listener.names CONTROLLER
         listener.security.protocol.map=CONTROLLER:SSL,\\\n  INTERNAL:SSL,SASL_CLIENTS:SASL_SSL
         inter.broker.listener.name=INTERNAL\nhighwater.tls.node_names={host}\n",
        machine.address(0)
    );
    let broker = |id: u16| {
        format!(
            "process.roles=broker\nnode.id={id}\nlog.dirs=logs-{id}a,logs-{id}b\nbroker.rack=r{id}
             listeners=INTERNAL://{},SASL_CLIENTS://{}\nlistener.name.internal.ssl.client.auth=required
             listener.name.sasl_clients.sasl.enabled.mechanisms=PLAIN\nmin.insync.replicas=2\nnum.partitions=3\n",
            machine.address(id * 10),
            machine.address(id * 10 + 1)
        )
    };
    let inline = |name: &str| {
        let text = std::fs::read_to_string(machine.directory.path().join(name)).expect("a file");
        text[text.find("-----BEGIN").expect("PEM")..].trim().replace('\n', " \\\n  ")
    };
    let files = [
        format!(
            "process.roles=controller\nnode.id=1\nlog.dirs=logs-1\nlisteners=CONTROLLER://{}
             ssl.keystore.location=node.jks\nssl.keystore.password=store-pw\nssl.key.password=key-pw
             ssl.truststore.location=trust.jks",
            machine.address(0)
        ),
        format!(
            "{}ssl.keystore.location=node.p12\nssl.keystore.password=store-pw\nssl.truststore.location=trust.p12
             ssl.truststore.password=trust-pw\nlistener.name.sasl_clients.plain.sasl.jaas.config={PLAIN} user_ann=\"pw\";",
            broker(2)
        ),
        format!(
            "{}ssl.keystore.type=PEM\nssl.keystore.key={}\nssl.keystore.certificate.chain={}\nssl.key.password=key-pw
             ssl.truststore.location=trust.jks\nssl.truststore.password=trust-pw",
            broker(3),
            inline("encrypted.key"),
            inline("node.pem")
        ),
    ];
    machine.write("jaas.conf", &format!("KafkaServer {{\n  {PLAIN}\n  user_ann=\"pw\";\n}};"));
    let mut nodes = Vec::new();
    for (id, own) in (1..).zip(files) {
        let name = format!("{id}.properties");
        machine.write(&name, &format!("{common}{own}").replace('\n', "\r\n"));
        let jaas = if id == 3 { "-Djava.security.auth.login.config=jaas.conf" } else { "-Xmx1g" };
        nodes.push(machine.serve(&name, &[("HIGHWATER_CONFIG", &name), ("KAFKA_OPTS", jaas)]));
    }
    machine.wait_for_port(&mut nodes[1], 21);
    machine.wait_for_port(&mut nodes[2], 31);

    // The node chose this admin port.
    let topic = format!("highwater --admin {} topic", machine.address(20 + 1_111));
    machine.run(&format!("{topic} create orders --replication-factor 2")).assert_ok("creating a topic");
    for place in [21, 31] {
        machine
            .produce(place, &login("SASL_SSL", "PLAIN", "ann", "pw"))
            .assert_ok("a JAAS user writes to both replicas");
    }
    assert_refused(&machine.produce(21, &login("SASL_SSL", "PLAIN", "ann", "wrong")), "password");
    assert_refused(&machine.produce(21, &login("SASL_SSL", "SCRAM-SHA-512", "ann", "pw")), "PLAIN");
    let with_certificate = "protocol = 'SSL'\nca = 'node.pem'\ncertificate = 'node.pem'\nkey = 'node.key'";
    machine.produce(30, with_certificate).assert_ok("a client with a certificate writes");
    let kcat = format!(
        "echo record | kcat -P -t automatic -b {} -X security.protocol=ssl -X ssl.ca.location=node.pem \
           -X ssl.certificate.location=node.pem -X ssl.key.location=node.key -X message.timeout.ms=30000
         {topic} describe automatic -o json",
        machine.address(20)
    );
    let described = machine.run(&kcat).assert_ok("writing to a missing topic").stdout();
    let described: serde_json::Value = serde_json::from_str(&described).expect("JSON");
    assert_eq!(described["partitions"].as_array().map(Vec::len), Some(3), "the brokers' num.partitions counts");
    assert!(nodes.iter().all(|node| !node.log().contains("ports for other nodes are open")));
    assert_refused(&machine.run("highwater config check 1.properties --set ssl.key.password=x"), "ssl.key.password");
    assert_refused(
        &machine.run("highwater config check 2.properties --set ssl.keystore.password=x"),
        "password is missing or wrong",
    );
}

#[test]
fn a_node_starts_from_bitnamis_variables_with_its_users_and_topics() {
    let machine = Machine::new();
    let listeners = format!("CLIENT://{},CONTROLLER://{}", machine.address(0), machine.address(1));
    let (voters, admin, replica) = (format!("0@{}", machine.address(1)), machine.address(2), machine.address(3));
    let variables = |passwords| {
        [
            ("KAFKA_CFG_NODE_ID", "0"),
            ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
            ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", voters.as_str()),
            ("KAFKA_CFG_LISTENERS", listeners.as_str()),
            ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
            ("KAFKA_CFG_AUTHORIZER_CLASS_NAME", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("KAFKA_CFG_SUPER_USERS", "User:ann"),
            ("KAFKA_CLIENT_USERS", "ann,bob"),
            ("KAFKA_CLIENT_PASSWORDS", passwords),
            ("KAFKA_KRAFT_CLUSTER_ID", "not base64"),
            ("KAFKA_CREATE_TOPICS", "orders:2:1,prices:1:1:compact"),
            ("HIGHWATER_DATA_DIR", "data"),
            ("HIGHWATER_ADMIN_LISTENER_BIND", admin.as_str()),
            ("HIGHWATER_REPLICA_LISTENER_BIND", replica.as_str()),
        ]
    };
    let produce = |mechanism, user, password| machine.produce(0, &login("SASL_PLAINTEXT", mechanism, user, password));
    let mut node = machine.serve("node", &variables("one,two"));
    machine.wait_for_port(&mut node, 0);
    let described = machine.run(&format!("highwater --admin {admin} topic describe prices"));
    assert!(described.assert_ok("describing").stdout().contains("compact"), "{}", described.stdout());
    produce("PLAIN", "ann", "one").assert_ok("a login with PLAIN");
    produce("SCRAM-SHA-256", "ann", "one").assert_ok("a login with SCRAM");
    assert_refused(&produce("PLAIN", "bob", "two"), "orders");
    node.terminate();

    let mut node = machine.serve("node", &variables("new,two"));
    machine.wait_for_port(&mut node, 0);
    produce("PLAIN", "ann", "new").assert_ok("a login with the changed password");
    assert_refused(&produce("PLAIN", "ann", "one"), "password");
    assert_eq!(node.log().matches("created the declared topic").count(), 2, "{}", node.log());
}

#[test]
fn a_directory_of_kafka_is_refused_with_all_other_problems_and_left_untouched() {
    let machine = Machine::new();
    machine.run("mkdir kafka; echo version=1 > kafka/meta.properties").assert_ok("preparing");
    machine.write("server.properties", "node.id=1\nlog.dirs=new,kafka\nnum.partitions=0\nlog.retention.hour=1\n");
    for command in ["config check", "config convert --to new.toml", "serve --config"] {
        let finished = machine.run(&format!("highwater {command} server.properties"));
        assert_eq!(finished.output.status.code(), Some(2), "{command}");
        for reason in ["kafka holds data of Apache Kafka", "server.properties:3", "'log.retention.hours'"] {
            assert_refused(&finished, reason);
        }
    }
    assert_eq!(
        machine.run("find . -mindepth 1 | sort").stdout(),
        "./kafka\n./kafka/meta.properties\n./server.properties\n"
    );
}

#[test]
fn the_files_of_config_init_form_a_cluster() {
    let machine = Machine::new();
    let (host, port) = (&machine.host, machine.ports.first);
    let init = format!("highwater config init --nodes {host},{host} --racks a,b --port {port} --data-dir \"$PWD\"");
    machine.run(&init).assert_ok("writing the files");
    assert_refused(&machine.run(&init), "never overwrites");
    assert_refused(&machine.run("highwater config init --nodes a:9092 --dir other"), "--port");
    let serve =
        |id: u16| machine.serve(&id.to_string(), &[("HIGHWATER_CONFIG", &format!("highwater-config/node-{id}.toml"))]);
    let mut nodes = [serve(1), serve(2)];
    machine.wait_for_port(&mut nodes[0], 0);
    machine.wait_for_port(&mut nodes[1], 10);
    machine
        .run(&format!("highwater --admin {} topic create orders --replication-factor 2", machine.address(12)))
        .assert_ok("creating");
    machine.produce(10, "").assert_ok("writing to both nodes");
}

#[test]
fn values_that_only_kafka_or_only_highwater_takes_are_named_and_start() {
    let machine = Machine::new();
    for (setting, expected) in [
        ("log.retention.hours=0", "log.retention.hours=0 deletes records"),
        ("log.retention.minutes=0", "log.retention.minutes=0 deletes records"),
        ("log.retention.ms=0", "log.retention.ms=0 deletes records"),
        ("max.connections.per.ip=0", "shuts out all clients"),
        ("log.cleaner.threads=0", "Kafka demands a number above 0"),
        ("log.retention.hours=-2", "counts as -1"),
        ("group.min.session.timeout.ms=0", "counts as 1"),
    ] {
        machine.write("server.properties", &format!("node.id=1\nlog.dirs=logs\n{setting}\n"));
        let checked = machine.run("highwater config check server.properties 2>&1").assert_ok(setting).stdout();
        assert!(checked.contains(expected), "{setting}: {checked}");
    }
}
