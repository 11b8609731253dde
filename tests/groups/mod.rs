//! Runs consumer groups of several client libraries while members, coordinators and brokers die.
//!
//! ```text
//! tests/clients/* (member programs) ─ lines ─→ member ─→ history ─→ checker (no I/O) ─→ findings
//!                                                ↑ scenario: starts, stops and kills members and brokers
//! ```

mod assignment_interval;
mod checker;
#[cfg(test)]
mod checker_tests;
mod connect;
mod dump;
mod faust;
mod group_records;
mod history;
mod lag;
pub mod limits;
mod member;
mod mirror;
mod registry;
mod scenario;
mod streams;
mod streams_protocol;
pub mod streams_requests;
mod streams_static;
mod tools;
mod topics;

use crate::support::programs;
use std::process::Command;

type Scenario = fn(&str, scenario::Start<'_>, &str);

/// Runs a scenario with the members of one program. Skips it if this machine cannot run the program.
fn play(story: Scenario, name: &str, program: impl Fn() -> Option<Command>, protocol: &str) {
    if program().is_none() {
        return;
    }
    let start = |bootstrap: &str, topic: &str, group: &str, protocol: &str| {
        let mut command = program().expect("the program was available a moment ago");
        command.args([bootstrap, topic, group, protocol]);
        command
    };
    story(name, &start, protocol);
}

fn kafka_python() -> Option<Command> {
    programs::python("member_kafka_python.py", "kafka")
}

fn librdkafka() -> Option<Command> {
    programs::python("member_librdkafka.py", "confluent_kafka")
}

fn franz_go() -> Option<Command> {
    programs::go("member")
}

fn java() -> Option<Command> {
    programs::java("GroupMember")
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn kafka_python_by_range() {
    play(scenario::play, "py-range", kafka_python, "range");
}

#[test]
fn librdkafka_cooperative() {
    play(scenario::play, "rd-cooperative", librdkafka, "cooperative");
}

#[test]
fn java_by_the_consumer_protocol() {
    play(scenario::play, "java-consumer", java, "consumer");
}

#[test]
fn franz_go_cooperative() {
    play(scenario::play, "go-cooperative", franz_go, "cooperative");
}

#[test]
fn a_librdkafka_member_that_hangs_does_no_harm_when_it_wakes() {
    play(scenario::play_hung, "rd-hung", librdkafka, "cooperative");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_java_group_changes_to_the_consumer_protocol_and_back() {
    play(scenario::play_migration, "java-migration", java, "cooperative");
}

/// The same stories with other protocols or clients.
mod variants {
    use super::*;

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn librdkafka_by_range() {
        play(scenario::play, "rd-range", librdkafka, "range");
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn librdkafka_by_the_consumer_protocol() {
        play(scenario::play, "rd-consumer", librdkafka, "consumer");
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn java_cooperative() {
        play(scenario::play, "java-cooperative", java, "cooperative");
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn franz_go_by_the_consumer_protocol() {
        play(scenario::play, "go-consumer", franz_go, "consumer");
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn a_java_member_that_hangs_does_no_harm_when_it_wakes_by_the_consumer_protocol() {
        play(scenario::play_hung, "java-hung", java, "consumer");
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn a_librdkafka_group_changes_to_the_consumer_protocol_and_back() {
        play(scenario::play_migration, "rd-migration", librdkafka, "cooperative");
    }
}
