//! Each flag of each command has an effect, or is refused. The steps here try the flags that no story of a feature needs.

use crate::support::{Cluster, HIGHWATER, have, shell};
use clap::CommandFactory;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Shell commands in their order, each with words of its output. A leading `!` marks a command that must fail. The output
/// has single blanks.
const STEPS: &[(&str, &str)] = &[
    ("highwater topic create a --partitions 1; highwater topic create b --partitions 1", "created topic b"),
    ("seq 50 | highwater produce b --acks 0", "no broker confirms them"),
    ("!highwater consume b -b -e --key-separator : -o json", "leave out --key-separator"),
    ("highwater bench produce -n 1 --case small -o json", r#""records": 150"#),
    ("highwater bench produce -n 1 --acks 0", "- - - - -"),
    ("highwater bench end-to-end -n 1 --acks 0", "- - - - -"),
    ("highwater bench end-to-end -n 1 --case small -o json", r#""records": 150"#),
    ("highwater bench consume -n 1 --case small -o json", r#""records": 150"#),
    ("!highwater bench consume b --acks 1", "writes nothing"),
    ("!highwater bench produce -n 1 --replication-factor 2", "INVALID_REPLICATION_FACTOR"),
    ("!highwater bench consume -n 1 --replication-factor 2", "INVALID_REPLICATION_FACTOR"),
    ("!highwater bench end-to-end -n 1 --replication-factor 2", "INVALID_REPLICATION_FACTOR"),
    ("highwater broker config list 1 --all", "log.retention.bytes default"),
    ("timeout 60 highwater cluster watch --from 0 --progress -o json | grep -m 1 topic_created", r#""a""#),
    ("highwater top --once --sort name --limit 1", "Topics by name, 1 of"),
    ("!highwater top --once --interval 2s", "cannot be used with"),
    ("!highwater top --interval 2s", "leave out --interval"),
    ("!highwater quorum remove 1 --directory 11111111-1111-1111-1111-111111111111", "not 11111111"),
    ("!highwater quorum replace 1 --timeout 601", "1..=600"),
    ("highwater quota set --client-id c producer_byte_rate=9999", "of client id c"),
    ("highwater quota set --default-client-id producer_byte_rate=9999", "of the default client id"),
    ("highwater quota set --default-ip connection_creation_rate=9999", "of the default address"),
    ("highwater quota remove --client-id c", "of client id c"),
    ("highwater quota remove --default-client-id", "of the default client id"),
    ("highwater quota remove --default-ip", "of the default address"),
    (
        "highwater profile add p --bootstrap $HIGHWATER_BOOTSTRAP; highwater profile use p; highwater profile use --none",
        "use no profile",
    ),
    (
        "highwater security init --node 1=a.example --days 3 --install-dir /etc/x; cat */node-1/highwater.toml",
        "/etc/x/node.pem",
    ),
    ("!openssl x509 -checkend 345600 -in highwater-security/node-1/node.pem", "will expire"),
    ("highwater security node 1 --days 1 --out n; highwater security client c --days 1 --out c", "client.pem"),
    ("!openssl x509 -checkend 172800 -in n/node.pem", "will expire"),
    ("!openssl x509 -checkend 172800 -in c/client.pem", "will expire"),
    (
        "!highwater serve --log-format json --parent 1 --set node_id=1 --set data_dir=d",
        r#"--parent has ended, so this node does not start""#,
    ),
];
/// The options that say which cluster a command acts on, and how it prints. `commands.rs` and `records/` try them.
const GLOBAL: [&str; 7] = ["admin", "bootstrap", "client-config", "profile", "output", "help", "version"];
/// Flags that only files in `deploy/` use. `chart/` and `containers/` run those files.
const DEPLOYED: [&str; 4] = [
    "kubernetes service-address --host",
    "kubernetes service-address --port-name",
    "kubernetes service-address --node",
    "serve --ready-line",
];

#[test]
fn each_flag_has_an_effect_or_is_refused() {
    let (cluster, home) = (Cluster::start("other-flags", 1, &[]), tempfile::tempdir().expect("a directory"));
    let prelude = r#"set -e; cd "$4"; export PATH="${1%/*}:$PATH" HOME=$4 XDG_CONFIG_HOME=$4 HIGHWATER_ADMIN=$2 HIGHWATER_BOOTSTRAP=$3"#;
    let arguments = [HIGHWATER, &cluster.admin(1), &cluster.bootstrap(), home.path().to_str().expect("UTF-8")];
    for (command, words) in STEPS {
        if command.contains("openssl") && !have("openssl", &["version"]) {
            continue;
        }
        let finished = shell(&format!("{prelude}; {}", command.trim_start_matches('!')), &arguments);
        let output = (finished.stdout() + &finished.stderr()).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(finished.ok() != command.starts_with('!') && output.contains(words), "{command}: {output}");
    }
}

fn scripts_below(directory: &Path, found: &mut Vec<String>) {
    for path in fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path()) {
        if path.is_dir() {
            scripts_below(&path, found);
        } else if path.extension().is_some_and(|extension| ["rs", "py", "sh"].iter().any(|one| extension == *one)) {
            found.push(fs::read_to_string(path).expect("text"));
        }
    }
}

/// A new flag needs a test. This finds a flag that no file of tests names together with its command.
#[test]
fn no_flag_is_left_untried() {
    let mut files = Vec::new();
    scripts_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests"), &mut files);
    let words =
        |text: &String| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').map(String::from).collect();
    let files: Vec<BTreeSet<String>> = files.iter().map(words).collect();
    let (mut commands, mut untried) = (vec![(Vec::new(), highwater::entry::command::Cli::command())], Vec::new());
    while let Some((path, command)) = commands.pop() {
        let below = |inner: &clap::Command| ([&path[..], &[inner.get_name().to_string()]].concat(), inner.clone());
        commands.extend(command.get_subcommands().map(below));
        for flag in command.get_arguments().filter_map(clap::Arg::get_long).filter(|flag| !GLOBAL.contains(flag)) {
            let named = [&path[..], &[format!("--{flag}")]].concat();
            let is_tried = files.iter().any(|file| named.iter().all(|word| file.contains(word)));
            if !is_tried && !DEPLOYED.contains(&named.join(" ").as_str()) {
                untried.push(named.join(" "));
            }
        }
    }
    assert_eq!(untried, [""; 0]);
}
