//! Types the commands of the manual as a reader does, and compares its table of Kafka APIs with the build.
//!
//! A block of commands below `<!-- runs: NAME -->` runs as it stands. A block of a task page that no test can
//! run has the mark `<!-- cannot run: REASON -->`.

mod from_kafka;
mod reader;
mod reference;
mod tutorial;

use crate::support::{LONG_SESSION_MS, have};
use highwater::wire::apis;
use reader::Reader;
use std::fmt::Write;
use std::time::Instant;

/// A block of commands in a page.
struct Block<'a> {
    /// The text of the comment above the block, or nothing.
    mark: &'a str,
    commands: String,
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let (mut found, mut above, mut lines) = (Vec::new(), "", page.lines());
    while let Some(line) = lines.next() {
        if line.starts_with("```") {
            let commands = lines.by_ref().take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect();
            let mark = above.strip_prefix("<!-- ").and_then(|mark| mark.strip_suffix(" -->")).unwrap_or_default();
            found.push(Block { mark, commands });
        }
        above = line;
    }
    found
}

/// Returns the words of each line that begins with the number of this node.
fn rows(table: &str, node: u16) -> Vec<Vec<&str>> {
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.filter(|row| row.first() == Some(&node.to_string().as_str())).collect()
}

/// Checks what the page promises about a block. The second argument is the output of its commands.
type Check = fn(&Reader, &str);

/// The pages of `docs/operate/` whose commands share one cluster. The other pages have tests of their own.
const TASK_PAGES: &str = "README backup brokers checklist configs damaged-partitions declare disks full-disk hold \
    no-quorum probes replace-disk restart restore secure topics transactions voters";

/// The blocks of these pages, in an order that works on the cluster that `docs/operate/README.md` starts.
const OPERATIONS: [(&str, Check); 20] = [
    ("rolling restart", |_, output| {
        assert_eq!(output.matches(" is ready at ").count(), 4, "four nodes start again");
    }),
    ("lost data directory", |reader, _| {
        reader.wait_for("only the new folder of node 2 votes", || {
            let members = reader.ask(&["quorum", "describe"]);
            let folders = rows(&members, 2);
            (folders.len() == 1 && folders[0][1] != "learner").then_some(())
        });
    }),
    ("list the disks", |_, output| assert_eq!(output.matches(" online ").count(), 4, "{output}")),
    ("replace a voter", |_, output| {
        assert_eq!(output.matches("warning: 4 voters").count(), 1, "the first command warns");
        assert_eq!(output.matches("warning").count(), 1, "the second command corrects the number");
        assert!(rows(output, 3)[0][1] == "learner" && rows(output, 4)[0][1] != "learner", "node 4 votes instead of 3");
    }),
    ("drain", |reader, _| {
        reader.wait_for("broker 2 leads again", || {
            let status = reader.ask(&["cluster", "status"]);
            rows(&status, 2).first().is_some_and(|row| row[3] != "0").then_some(())
        });
    }),
    ("remove a broker", |reader, output| {
        assert!(output.contains("broker 3 is removed from the cluster"));
        assert!(rows(&reader.ask(&["quorum", "describe"]), 3).is_empty(), "node 3 is no member any more");
    }),
    ("change configs", |_, output| {
        let has_row = |row: [&str; 4]| output.lines().any(|line| line.split_whitespace().eq(row));
        assert!(has_row(["retention.ms", "topic", "no", "86400000"]), "{output}");
        assert!(has_row(["max.connections", "cluster", "no", "20000"]), "{output}");
    }),
    ("transactions", |_, output| assert!(output.contains("transactional id  state"), "{output}")),
    ("check the files", |_, output| {
        let good = output.lines().filter(|line| line.starts_with("good  ")).count();
        // The shell repeats the command behind a plus.
        let all = output.lines().filter(|line| !line.starts_with("+ ")).count();
        assert!(good > 1 && good == all, "all files of a running node are good:\n{output}");
    }),
    ("print a log", |_, output| assert!(output.contains("baseOffset: 0 "), "{output}")),
    ("add replicas", |reader, _| {
        let topic = reader.ask(&["topic", "describe", "events", "-o", "json"]);
        let topic: serde_json::Value = serde_json::from_str(&topic).expect("JSON");
        assert_eq!(topic["partitions"][0]["replicas"].as_array().map(Vec::len), Some(3), "{topic}");
        reader.run("seq 10 | highwater produce events");
    }),
    ("purge", |reader, _| {
        let records = reader.run("highwater consume events --from-beginning --until-end | wc -l");
        assert_eq!(records.lines().last(), Some("0"), "{records}");
    }),
    ("declare", |reader, _| assert!(reader.ask(&["topic", "list"]).contains("refunds"))),
    ("prune", |reader, _| assert!(!reader.ask(&["topic", "list"]).contains("refunds"))),
    ("every key", |reader, _| assert!(reader.ask(&["schema", "show", "invoices-value"]).contains("Money total"))),
    ("sign-on", |_, output| assert!(output.contains("6 cluster configs, 3 ACLs"), "{output}")),
    ("export", |reader, _| assert!(reader.run("cat cluster.yaml").contains("  - name: orders\n    partitions: 6"))),
    ("strimzi", |reader, _| assert!(reader.ask(&["topic", "list"]).contains("returns"))),
    ("backup", |reader, _| {
        reader.run("highwater topic create later");
    }),
    ("restore", |reader, _| {
        let topics = reader.ask(&["topic", "list"]);
        assert!(!topics.contains("later"), "the cluster returns to the backup:\n{topics}");
    }),
];

#[test]
fn the_commands_of_the_operations_page_work_as_they_stand() {
    let path = |name| format!("{}/docs/operate/{name}.md", env!("CARGO_MANIFEST_DIR"));
    let pages: String = TASK_PAGES.split(' ').map(|name| std::fs::read_to_string(path(name)).expect(name)).collect();
    let blocks = blocks(&pages);
    let (run, others): (Vec<_>, Vec<_>) = blocks.iter().partition(|block| block.mark.starts_with("runs: "));
    for block in others {
        let has_reason = block.mark.starts_with("cannot run: ");
        assert!(has_reason, "write <!-- runs: NAME --> or <!-- cannot run: REASON --> above this:\n{}", block.commands);
    }
    let mut names: Vec<_> = run.iter().map(|block| block.mark.trim_start_matches("runs: ")).collect();
    let mut checked: Vec<_> = ["start"].into_iter().chain(OPERATIONS.map(|(name, _)| name)).collect();
    names.sort_unstable();
    checked.sort_unstable();
    assert_eq!(names, checked, "(page, test): each block that runs has a check in {}", file!());

    let reader = Reader::new(4, serde_json::json!({ "broker.session.timeout.ms": LONG_SESSION_MS }));
    reader.run(&run[0].commands);
    for (name, check) in OPERATIONS {
        let block = run.iter().find(|block| block.mark.strip_prefix("runs: ") == Some(name)).expect("a block");
        let began = Instant::now();
        let output = reader.run(&block.commands);
        // Shown if the test fails.
        println!("=== {name}, {:.1?}\n{output}", began.elapsed());
        for said in block.commands.lines().filter_map(|line| Some(line.split_once(" # ")?.1)) {
            assert!(output.contains(said), "the commands of '{name}' do not say '{said}'");
        }
        reader.wait_for("the cluster is whole", || {
            let status = reader.ask(&["cluster", "status"]);
            status.contains("without leader 0, under-replicated 0").then_some(())
        });
        let records = reader.ask(&["consume", "orders", "--from-beginning", "--until-end"]);
        let mut records: Vec<u32> = records.lines().map(|record| record.parse().expect("a number")).collect();
        records.sort_unstable();
        assert!(records.iter().copied().eq(1..=100), "the topic has other records than before: {records:?}");
        check(&reader, &output);
    }
}

#[test]
fn the_commands_of_the_balance_page_work_as_they_stand() {
    let reader = Reader::new(3, serde_json::json!({ "broker.session.timeout.ms": LONG_SESSION_MS }));
    reader.run("highwater dev --detach; highwater topic create orders --partitions 8");
    for block in blocks(include_str!("../../docs/operate/balance.md")) {
        let output = reader.run(&block.commands);
        for said in block.commands.lines().filter_map(|line| Some(line.split_once(" # ")?.1)) {
            assert!(output.contains(said), "'{}' does not say '{said}':\n{output}", block.mark);
        }
    }
    let brokers = reader.ask(&["broker", "list"]);
    assert_eq!(rows(&brokers, 4)[0][5], "6", "broker 4 has a quarter of 24 replicas:\n{brokers}");
}

#[test]
fn the_commands_of_the_pages_on_queues_and_delays_work_as_they_stand() {
    let reader = Reader::new(1, serde_json::json!({ "offsets.topic.num.partitions": "1" }));
    reader.run("highwater dev --detach");
    let pages = [include_str!("../../docs/develop/queues.md"), include_str!("../../docs/develop/delays.md")];
    for block in pages.into_iter().flat_map(blocks).filter(|block| block.mark.starts_with("runs: ")) {
        let output = reader.run(&block.commands);
        for said in block.commands.lines().filter_map(|line| Some(line.split_once(" # ")?.1)) {
            assert!(output.contains(said), "'{}' does not say '{said}':\n{output}", block.mark);
        }
    }
}

#[test]
fn the_commands_of_the_schemas_page_print_what_it_shows() {
    let reader = Reader::new(1, serde_json::json!({}));
    reader.run("highwater dev --detach");
    let blocks = blocks(include_str!("../../docs/develop/schemas.md"));
    for pair in blocks.windows(2).filter(|pair| pair[0].mark.starts_with("runs: ")) {
        let output = reader.run(&pair[0].commands);
        assert!(output.contains(&pair[1].commands), "'{}' prints:\n{output}", pair[0].mark);
    }
}

/// Counts the seconds in which the demo consumed records.
fn busy_seconds(demo: &str) -> usize {
    demo.lines().filter(|line| line.contains("/s  out ") && !line.contains("/s  out     0/s")).count()
}

#[test]
fn the_quick_start_of_the_readme_works_as_it_stands() {
    let blocks = blocks(include_str!("../../README.md"));
    let find = |mark: &str| {
        let block = blocks.iter().find(|block| block.mark == mark);
        block.unwrap_or_else(|| panic!("README.md has no commands below <!-- {mark} -->")).commands.as_str()
    };
    let reader = Reader::new(3, serde_json::json!({}));
    // Cargo has built the program already.
    let demo = reader.start(&find("runs: quick start").replace("cargo run --", "highwater"));
    demo.wait_for("the demo consumes records", |output| busy_seconds(output) > 0);

    let second = reader.start(&["PATH=/nowhere\n", find("runs: find the program"), find("runs: kill a node")].concat());
    second.wait_for("the elections are shown with their reason", |output| {
        output.lines().any(|line| line.contains("elected: 2 → ") && line.contains("leader fenced"))
    });
    drop(second);
    demo.wait_for("the demo goes on after the loss of node 2", |output| {
        output.split_once("broker 2 fenced").is_some_and(|(_, after)| busy_seconds(after) > 1)
    });

    if have("python3", &["-c", "import kafka"]) {
        let program = find("runs: a client").replace("127.0.0.1:9092", &reader.bootstrap());
        let client = reader.start(&format!("python3 -u - <<'END'\n{program}END\n"));
        client.wait_for("the client reads its record", |output| output.contains("b'alice' b'a book'"));
    }
    assert!(!demo.output().contains("MISSING"), "the demo misses no record:\n{}", demo.output());
    demo.press_ctrl_c();
    reader.wait_for("Ctrl-C stops all nodes", || {
        (reader.ask(&["dev", "status"]).matches("stopped").count() == 3).then_some(())
    });
}

/// `GOLDEN=write cargo test --test integration table_of_versions` writes the table anew.
#[test]
fn the_table_of_versions_is_current() {
    const BEGIN: &str = "<!-- versions -->\n";
    const END: &str = "<!-- /versions -->\n";
    let page = include_str!("../../docs/reference/compatibility.md");
    let (before, rest) = page.split_once(BEGIN).expect("the page has the mark <!-- versions -->");
    let (table, after) = rest.split_once(END).expect("the table ends with <!-- /versions -->");
    let mut current = "| key | API | versions |\n|---|---|---|\n".to_string();
    for api in apis::served(false) {
        writeln!(current, "| {} | {} | {}–{} |", api.key, api.name, api.min, api.max).expect("a string grows");
    }
    if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/compatibility.md");
        std::fs::write(path, format!("{before}{BEGIN}{current}{END}{after}")).expect("the page is written");
        return;
    }
    let only_in = |one: &str, other: &str| {
        one.lines().filter(|line| !other.lines().any(|it| it == *line)).collect::<Vec<_>>().join("\n")
    };
    assert!(
        table == current,
        "docs/reference/compatibility.md differs from the versions that brokers serve.\nOnly in the page:\n{}\n\
         Missing there:\n{}\nGOLDEN=write cargo test --test integration table_of_versions writes the table anew.",
        only_in(table, &current),
        only_in(&current, table)
    );
}
