//! Large plans, and runs that are killed or meet each other.

use super::site::Site;
use std::time::Instant;

fn large(topics: usize, acls: usize) -> String {
    let topics =
        (0..topics).map(|n| format!("- {{name: t-{n}, partitions: 1, configs: {{retention.ms: 86400000}}}}\n"));
    let acls = (0..acls).map(|n| format!("- user-{} may read topic t-{}\n", n % 4, n / 4));
    format!("topics:\n{}acls:\n{}", String::from_iter(topics), String::from_iter(acls))
}

#[test]
fn killed_and_simultaneous_runs_end_in_the_declared_state() {
    let site = Site::start(1, "");
    site.write("a.yaml", &large(150, 11_000));
    let mut killed = site.shell.start("killed", "highwater apply -f a.yaml --name s");
    site.shell.soon("highwater acl list user-0 | grep -c topic");
    killed.kill();

    // A run either completes, or says that a retry may help.
    let runs = "for name in '--name s' '--name s' '--name t' ''; do
        (highwater apply -f a.yaml $name >/dev/null && echo 0 || echo $?) &
    done; wait";
    let codes = site.shell.ok(runs);
    assert!(codes.lines().all(|code| code == "0" || code == "4") && codes.contains('0'), "{codes}");
    site.exits("highwater apply -f a.yaml --name s; highwater apply -f a.yaml --name t", 0, &["nothing to change"]);
    site.apply("{}", "--name t --prune", 0, &["nothing to change", "left to another set"]);
    site.apply("{}", "--name s --prune --yes", 0, &["11150 deleted"]);
    assert_eq!(site.export(), "{}\n");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn five_thousand_topics_and_twenty_thousand_acls_are_planned_and_applied() {
    let site = Site::start(1, "");
    site.write("a.yaml", &large(5_000, 20_000));
    // Other tests share the machine, so this prints the fastest of some runs, and asserts no time.
    let fastest = |code, phrase| {
        let times = (0..5).map(|_| {
            let began = Instant::now();
            site.exits("highwater apply -f a.yaml --name s --prune --diff", code, &[phrase]);
            began.elapsed()
        });
        times.min().unwrap()
    };
    let of_empty = fastest(3, "25000 to create");
    site.exits("highwater apply -f a.yaml --name s", 0, &["25000 created"]);
    let of_full = fastest(0, "nothing to change");
    println!("the plan takes {of_empty:.2?} on an empty cluster, and {of_full:.2?} on one that matches");
}
