//! Runs the steps of a story as shell commands, in a directory with some schemas.

use crate::support::{Cluster, HIGHWATER, shell, wait_for};
use std::time::Duration;
use tempfile::TempDir;

pub const ORDER: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"long"},{"name":"customer","type":{"type":"record","name":"Customer","fields":[{"name":"age","type":"int"}]}}]}"#;

/// `rest METHOD PATH [BODY]` calls node 1's registry, and `post SUBJECT FILE [FIELDS]` registers an Avro schema there.
/// `other COMMAND…` runs a command for the second cluster.
const PRELUDE: &str = r#"set -e; cd "$2"; export PATH="${1%/*}:$PATH" HOME=$2 XDG_CONFIG_HOME=$2 NO_PROXY='*'
use() { export HIGHWATER_BOOTSTRAP=127.0.0.1:$1 HIGHWATER_ADMIN=127.0.0.1:$(($1 + 2)) URL=http://127.0.0.1:$(($1 + 4)); }
rest() { curl -sS --fail-with-body $LOGIN -X "$1" -H 'Content-Type: application/json' ${3:+-d "$3"} "$URL$2"; }
post() { rest POST "/subjects/$1/versions" "{\"schema\": \"$(sed 's/"/\\"/g' "$2")\"${3:+, $3}}"; }
OTHER_PORT=$4 OTHER_KAFKA=127.0.0.1:$4 OTHER_URL=http://127.0.0.1:$(($4 + 4))
other() (use "$OTHER_PORT"; "$@")
use "$3"; [ ! -f env ] || . ./env"#;

pub struct Shell {
    pub dir: TempDir,
    ports: [String; 2],
}

impl Shell {
    pub fn new(cluster: &Cluster, other: Option<&Cluster>) -> Shell {
        let ports = [cluster, other.unwrap_or(cluster)].map(|cluster| cluster.port.to_string());
        let shell = Shell { dir: tempfile::tempdir().expect("a directory"), ports };
        shell.write("order.avsc", ORDER);
        shell.write(
            "noted.avsc",
            ORDER.replace(r#""long"},"#, r#""long"},{"name":"note","type":["null","string"],"default":null},"#),
        );
        shell.write("broken.avsc", ORDER.replace(r#""int""#, r#""string""#).replace("long", "boolean"));
        shell.write("string.avsc", r#""string""#);
        shell.write("long.avsc", r#""long""#);
        shell.write("money.proto", r#"syntax = "proto3"; package shop; message Money { int64 cents = 1; }"#);
        shell.write(
            "bill.proto",
            r#"syntax = "proto3"; package shop; import "money.proto"; message Head {} message Bill { Money sum = 1; }"#,
        );
        shell.write(
            "click.json",
            r#"{"type":"object","title":"Click","properties":{"x":{"type":"integer","minimum":0}}}"#,
        );
        shell
    }

    pub fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::write(self.dir.path().join(name), bytes).expect("a file");
    }

    /// Each command must print the words, with single blanks. A leading `!` marks a command that must fail, and a
    /// leading `~` one that is repeated until it gives this result.
    pub fn play(&self, steps: &[(&str, &str)]) {
        for (command, words) in steps {
            let attempt = || {
                let (script, dir) = (command.trim_start_matches('~'), self.dir.path().to_str().expect("UTF-8"));
                let arguments = [HIGHWATER, dir, &self.ports[0], &self.ports[1]];
                let finished = shell(&format!("{PRELUDE}; {}", script.trim_start_matches('!')), &arguments);
                let output = (finished.stdout() + &finished.stderr()).split_whitespace().collect::<Vec<_>>().join(" ");
                if finished.ok() != script.starts_with('!') && output.contains(words) { Ok(()) } else { Err(output) }
            };
            match command.starts_with('~') {
                true => wait_for(command, Duration::from_secs(90), || attempt().ok()),
                false => attempt().unwrap_or_else(|output| panic!("{command}\nexpected: {words}\ngot: {output}")),
            }
        }
    }
}
