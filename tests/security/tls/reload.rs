//! Certificates, keys and CAs change while a node runs.

use super::helpers::*;
use crate::security::fixture::*;
use crate::support::wait_for;
use std::fs;

#[test]
fn good_files_replace_the_old_ones_and_bad_files_do_not() {
    let mut nodes = Nodes::new("tls-reload", 1);
    nodes.tls().listener("ssl", "SSL").set("ssl.client.auth", "required").set("tls.between_nodes", "require").start();
    let (old, new) = (&nodes.ca, Authority::new(&nodes.dir, "new"));
    let ports = [nodes.address(1, "ssl"), nodes.replica_address(1)];
    let open = |port: &str, trusted: &Authority, signer: &Authority| {
        Connection::open_tls(port, trusted.client_config(Some(&signer.node("peer"))))
    };
    let served = |trusted, signer| ports.each_ref().map(|port| is_served(&mut open(port, trusted, signer)));
    let mut early = open(&ports[0], old, old);
    assert!(is_served(&mut early));

    let end = rcgen::date_time_ymd(2200, 1, 1);
    let renewed = new.issue("renewed", |params| {
        let names = ["127.0.0.1".to_string(), "renewed.highwater.internal".to_string()];
        params.subject_alt_names = rcgen::CertificateParams::new(names).unwrap().subject_alt_names;
        params.not_after = end;
    });
    let (files, certificate) = (nodes.node_certificate(1), fs::read(&renewed.certificate).unwrap());
    let misnamed = old.issue("misnamed", |params| {
        params.subject_alt_names = rcgen::CertificateParams::new(["other.example".into()]).unwrap().subject_alt_names;
    });
    fs::copy(&misnamed.certificate, &files.certificate).unwrap();
    fs::copy(&misnamed.key, &files.key).unwrap();
    wait_logged(&nodes, 1, "other nodes would refuse it");
    assert_eq!(served(old, old), [true; 2], "a certificate without the advertised host");
    for (bytes, reason) in [(&certificate[..200], "cut off or damaged"), (&certificate[..], "is not the key of")] {
        fs::write(&files.certificate, bytes).unwrap();
        wait_logged(&nodes, 1, reason);
        assert_eq!(served(old, old), [true; 2], "{reason}");
    }
    assert!(metric(&nodes, 1, "reload_failures_total") > 0);
    assert_eq!(metric(&nodes, 1, "reloads_total"), 0);

    fs::copy(&new.path, &old.path).unwrap();
    fs::rename(&renewed.key, &files.key).unwrap();
    // The Kafka listener, the admin port, and the ports for other nodes each count once.
    wait_for("all ports have reloaded", DEADLINE, || (metric(&nodes, 1, "reloads_total") == 3).then_some(()));
    assert_eq!(served(&new, &new), [true; 2]);
    assert_eq!(served(&new, old), [false; 2], "the old CA is no longer trusted");
    assert_eq!(metric(&nodes, 1, "certificate_expiry_timestamp_seconds"), end.unix_timestamp());
    assert!(is_served(&mut early), "open connections go on");
}
