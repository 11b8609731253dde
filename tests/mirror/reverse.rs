//! `highwater mirror reverse` deletes only the records that it has named.

use super::batches::{commit, purge};
use super::support::*;
use crate::support::{Cluster, Finished, HIGHWATER, shell, wait_for};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::json;

#[test]
fn reverse_cuts_only_selected_topics_moves_groups_back_and_may_be_repeated() {
    let (east, west) = (Cluster::start("reverse-east", 1, &SMALL), Cluster::start("reverse-west", 1, &SMALL));
    let topics = ["orders", "payments", "history"];
    for topic in topics {
        east.create_topic(topic, 1, 1, &[]);
        write(&east, topic, 1..=50);
    }
    create_link(&west, &east.bootstrap(), "east", ".*");
    wait_status(&west, "east", "all is copied", |status| topics.iter().all(|topic| copied(status, topic) == 50));
    mirror(&west, &["failover", "east", "--yes"]).assert_ok("failover");
    write(&east, "orders", 51..=60);
    write(&east, "payments", 51..=90);
    commit(&east, "local", "orders", 58);
    commit(&east, "local", "payments", 80);
    write(&west, "orders", 101..=120);
    purge(&west, "history", 20);

    let from = west.bootstrap();
    let reverse = |words: &str| -> Finished {
        mirror(&east, &[&["reverse", "west", "--source", &from][..], &Vec::from_iter(words.split(' '))].concat())
    };
    assert_refused(&reverse("--topics orders"), "never got the last 10 offsets");
    let cut = "--topics orders --exclude-topics payments --groups shared --cut-tail";
    let both = std::thread::scope(|scope| [(); 2].map(|()| scope.spawn(|| reverse(cut))).map(|it| it.join().unwrap()));
    assert_eq!(read(&east, "payments").len(), 90);
    let said = both.map(|done| done.assert_ok("reverse").stdout()).concat();
    assert!(said.contains("50 to 59 of partition 0") && said.contains("moved back to 50"), "{said}");
    let offsets = ["orders", "payments"].map(|topic| committed(&east.bootstrap(), "local", topic).map(|it| it.0));
    assert_eq!(offsets, [Some(50), Some(80)]);
    wait_status(&east, "west", "the new records are copied back", |status| copied(status, "orders") == 70);
    assert_eq!(read(&east, "orders"), read(&west, "orders"));

    // The records that were copied back are no tail, and the link keeps the settings that are not given again.
    assert!(!reverse("orders").assert_ok("a repeated reverse").stdout().contains("never got"));
    assert_eq!(mirror_json(&east, &["status"])["links"][0]["groups_patterns"], json!(["shared"]));
    assert_refused(&reverse("payments --exclude-topics pay.* --cut-tail"), "leaves it out");
    assert_refused(&reverse("--topics none --cut-tail"), "no topic of both clusters is selected");
    assert_refused(&reverse("history --cut-tail"), "no longer has the first 20 offsets");
    assert_eq!((read(&east, "payments").len(), read(&east, "history").len()), (90, 50));

    // A producer nearly always gets more records in before the topic is read-only. They were not named, so they stay.
    let script = r#"while echo late; do sleep 0.002; done | "$1" produce payments --bootstrap "$2""#;
    let (raced, written) = std::thread::scope(|scope| {
        scope.spawn(|| shell(script, &[HIGHWATER, &east.bootstrap()]));
        let has_begun =
            || east.cli(1, &["consume", "payments", "--from-beginning", "--until-end"]).stdout().contains("late");
        wait_for("the producer writes", DEADLINE, || has_begun().then_some(()));
        (reverse("payments --cut-tail"), read(&east, "payments").len())
    });
    if !raced.ok() {
        assert_refused(&raced, "producers were still writing, so nothing was cut");
        let tail = format!("never got the last {} offsets", written - 50);
        assert_refused(&reverse("payments"), &tail);
        assert!(reverse("payments --cut-tail").assert_ok("reverse").stdout().contains(&tail));
    }
    assert_eq!(read(&east, "payments").len(), 50);

    // Users' topics may begin with two underscores.
    east.create_topic("__heartbeat", 1, 1, &[]);
    wait_status(&west, "east", "the topic is copied", |status| !named(&status["topics"], "__heartbeat").is_null());
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", east.bootstrap()).set("transaction.timeout.ms", "600000");
    let producer: BaseProducer = config.set("transactional.id", "pulse").create().expect("a producer");
    producer.init_transactions(DEADLINE).and_then(|()| producer.begin_transaction()).expect("begun");
    producer.send(BaseRecord::<str, str>::to("__heartbeat").payload("open")).expect("queued");
    producer.flush(DEADLINE).expect("sent");
    wait_status(&west, "east", "the open transaction is copied", |status| copied(status, "__heartbeat") == 1);
    mirror(&west, &["failover", "east", "--yes"]).assert_ok("failover");
    mirror(&west, &["delete", "east"]).assert_ok("delete");
    for topic in ["__late", "unselected"] {
        east.create_topic(topic, 1, 1, &[]);
    }
    let said = reverse("--topics __.*").assert_ok("reverse").stdout();
    assert!(said.contains("topic __late") && said.contains("It stays writable here"), "{said}");
    assert!(!said.contains("unselected") && !said.contains("__consumer_offsets"), "{said}");
    assert!(said.contains("transaction of 'pulse' is still open"), "{said}");
}
