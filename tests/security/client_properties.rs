//! `--client-config` with the properties files of Java and librdkafka.

use crate::security::admin_commands::Shell;
use crate::support::*;

#[test]
fn commands_log_in_with_the_files_that_were_written_for_other_clients() {
    let cluster = Cluster::reserve("properties", 1);
    let session = format!("broker.session.timeout.ms={LONG_SESSION_MS}");
    let port = cluster.port.to_string();
    cluster.dev(&["--secure", "--nodes", "1", "--port", &port, "--detach", "--set", &session]).assert_ok("dev");
    let shell = Shell::new(&cluster.dir);
    shell.with_settings("security/clients/admin/highwater.toml").ok("highwater topic create t
        echo a book | highwater produce t
        highwater security client shop --dir security --out shop
        highwater acl add shop may consume topic t in group g");
    let read = |file: &str| format!("highwater consume t -b -e --client-config {file}");
    for folder in ["security/clients/admin", "shop"] {
        for file in ["java.properties", "librdkafka.properties"] {
            assert_eq!(shell.soon(&read(&format!("{folder}/{file}"))), "a book\n", "{folder}/{file}");
        }
    }
    shell.fails(&format!("{} -g other", read("shop/java.properties")), "GROUP_AUTHORIZATION_FAILED");
    let admin =
        format!("highwater.admin={}\nhighwater.admin.token=$(cat security/clients/admin/token)", cluster.admin(1));
    shell.ok(&format!(
        "{{ cat shop/java.properties; echo \"{admin}\"; }} >both.conf; highwater topic describe t --client-config both.conf"
    ));

    if !have("openssl", &["version"]) || !have("keytool", &["-help"]) {
        return;
    }
    shell.ok("cd shop; openssl pkcs12 -export -in client.pem -inkey client.key -out k.p12 -passout pass:hunter2
        keytool -importcert -noprompt -file ca.pem -keystore t.jks -storetype JKS -storepass hunter2
        { head -2 java.properties; printf '%s\\r\\n' ssl.truststore.location=t.jks ssl.truststore.password=hunter2 \\
            ssl.keystore.location=k.p12 ssl.keystore.password=hunter2; } >stores.properties
        sed s/hunter2/hunter3/ stores.properties >wrong.properties");
    assert_eq!(shell.ok(&format!("{} -g g", read("shop/stores.properties"))), "a book\n");
    let refusal = shell.run(&read("shop/wrong.properties")).stderr();
    assert!(refusal.contains("t.jks") && refusal.contains("password") && !refusal.contains("hunter"), "{refusal}");
}
