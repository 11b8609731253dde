//! A login without a role finds no hidden name in any response or page, whichever node it asks.

use super::browser::Page;
use super::same_decision::registration;
use super::stage::{AdminClient, LISTENER, Stage, basic, bearer};
use crate::security::fixture::*;
use crate::support::wait_for;
use highwater::proto::admin::*;
use highwater::proto::rpc::{self, Rpc};
use highwater::schema::framing::with_id;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest};
use prost::Message;
use std::collections::BTreeSet;
use tonic::Code;

/// Every hidden name has one of these. The second is a topic that has a visible twin, `open_twin`.
const MARKS: [&str; 2] = ["secret", "open.twin"];
const PARTITIONS: i32 = 3;
const PAGES: &str = "account acls audit brokers clients cluster configs group groups instance instances mirrors missing \
    quotas record records schemas sign-in subject topic topics transactions users";

/// The topic, the group and the subject that requests name.
type Names = [&'static str; 3];

const VISIBLE: [Names; 4] = [
    ["open-orders", "open-readers", "open-orders-value"],
    ["open-delayed", "open-workers", "open.Common"],
    ["open_twin", "open-members", "open.Alias"],
    ["open-target", "open-new", "open.New"],
];
/// Each name that exists, beside one that does not.
const HIDDEN: [(Names, Names); 2] = [
    (["secret-pay", "secret-workers", "secret-pay-value"], ["secret-nil", "secret-nothing", "secret-nil-value"]),
    (["secret-delayed", "secret-readers-1", "secret.Alias"], ["secret-absent", "secret-none-1", "secret.Never"]),
];

/// The outcomes of calls, each with the path of its method.
struct Calls<'a>(&'a AdminClient, Vec<(&'static str, String)>);

#[test]
fn no_response_and_no_page_has_a_hidden_name() {
    let mut stage = Stage::new("sign-on-hidden", 3);
    stage
        .nodes
        .set("group.consumer.session.timeout.ms", "600000")
        .set("group.consumer.max.session.timeout.ms", "600000");
    stage.nodes.set("group.share.session.timeout.ms", "600000").set("group.share.max.session.timeout.ms", "600000");
    stage.nodes.set("highwater.group.lag.interval.ms", "500").start();
    let secret_id = populate(&stage);
    let token = bearer(&stage.provider.token("ann", &["team"]));
    let mut browser = stage.signed_on("ann", &["team"]);

    let templates =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/ports/console/templates/pages")).unwrap();
    let pages =
        BTreeSet::from_iter(templates.map(|file| file.unwrap().file_name().to_str().unwrap().replace(".html", "")));
    assert_eq!(
        pages,
        PAGES.split(' ').map(String::from).collect(),
        "add a new page here, with the fields of its query"
    );

    for node in stage.nodes.ids() {
        let ann = stage.grpc(node, Some(&token));
        lists_have_all_visible_entries(&ann);
        records_are_not_decoded_with_hidden_schemas(&ann, secret_id);
        let mut known = BTreeSet::new();
        for names in VISIBLE {
            for (path, outcome) in calls(&ann, names, secret_id, false) {
                assert_unmarked(&format!("{path} about {names:?} on node {node}"), &outcome);
                known.insert(path);
            }
        }
        for (existing, missing) in HIDDEN {
            let [refusals, others] = [existing, missing].map(|names| calls(&ann, names, secret_id, true));
            for ((path, refusal), (_, other)) in refusals.into_iter().zip(others) {
                let [refusal, other] =
                    [(refusal, existing), (other, missing)].map(|(text, names)| without(text, names));
                assert_unmarked(path, &refusal);
                assert_eq!(refusal, other, "{path} tells whether {existing:?} exist");
                known.insert(path);
            }
        }
        all_other_methods_need_a_role(&ann, &known);

        // Each node renders the pages about other objects, and all nodes hold a part of each object.
        let [topic, group, subject] = VISIBLE[usize::from(node) - 1];
        for page in pages.iter().filter(|page| !["missing", "sign-in"].contains(&page.as_str())) {
            let query = format!("topic={topic}&group={group}&subject={subject}&internal=on&deleted=on&instance=1");
            let path = format!("{page}?{query}{}", if page == "record" { "&partition=0&offset=0" } else { "" });
            // Without a role, the page of the cluster leads to another one.
            let (url, Page { text: html, .. }) = browser.open(&stage.console(node, &path));
            assert!(html.contains("ann"), "{path}: {html}");
            assert_unmarked(&path, &html);
            let mut awaited =
                BTreeSet::from_iter(html.split("id=\"part-").skip(1).flat_map(|rest| rest.split('"').next()));
            assert!(!awaited.is_empty(), "{path} has no parts");
            awaited.retain(|part| url.contains(&path) || *part == "status");
            let mut lines = browser.lines(&stage.console(node, &format!("live/{path}&live=on")));
            while !awaited.is_empty() {
                let line = lines.next().expect("the stream has an event for each part");
                assert_unmarked(&format!("live/{path}"), &line);
                awaited.retain(|part| !line.contains(&format!("\"part\":\"{part}\"")));
            }
        }
        for action in ["preview-delete", "preview-purge", "preview-reset", "send-record"] {
            let form = [("topic", topic), ("group", group), ("to", "earliest"), ("delay", "1h")];
            assert_unmarked(action, &browser.post(&stage.console(node, &format!("actions/{action}")), &form).text);
        }
    }
}

fn assert_unmarked(source: &str, text: &str) {
    if let Some(place) = MARKS.iter().find_map(|mark| text.find(mark)) {
        let around = &text[text.floor_char_boundary(place.saturating_sub(200))..text.floor_char_boundary(place + 200)];
        panic!("{source} reveals a hidden name: {around}");
    }
}

/// Takes the names that the caller has sent out of a response.
fn without(text: String, [topic, group, subject]: Names) -> String {
    text.replace(subject, "SUBJECT").replace(group, "GROUP").replace(topic, "TOPIC")
}

/// Creates visible objects that are tied to hidden ones in all known ways. Returns the id of a hidden schema.
fn populate(stage: &Stage) -> i32 {
    let admin = stage.grpc(1, Some(&basic("admin", &password("admin"))));
    let pairs = |pairs: &[(&str, &str)]| pairs.iter().map(|(name, it)| (name.to_string(), it.to_string())).collect();
    let target = "highwater.schedule.target";
    for (name, configs) in [
        ("open-orders", &[][..]),
        ("open-target", &[]),
        ("open.twin", &[]),
        ("secret-pay", &[]),
        ("dlq.secret", &[("errors.deadletterqueue.group.enable", "true")]),
        ("open-delayed", &[(target, "secret-pay")]),
        ("secret-delayed", &[(target, "open-target")]),
    ] {
        let (partitions, replication_factor) = (Some(PARTITIONS), Some(3));
        let request = CreateTopicRequest {
            name: name.into(),
            partitions,
            replication_factor,
            configs: pairs(configs),
            validate_only: false,
        };
        wait_for("the topic is created", DEADLINE, || admin.call(rpc::topics::CREATE, request.clone()).ok());
    }

    let register = |request| admin.call(rpc::schemas::REGISTER, request).unwrap().schema.unwrap().id;
    let record = |name: &str, field: &str, kind: &str| {
        format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"{field}","type":"{kind}"}}]}}"#)
    };
    register(registration("open-orders-value", &record("Order", "item", "int")));
    register(registration("open.Common", &record("Common", "item", "int")));
    register(registration("secret-delayed-value", &record("Delayed", "item", "int")));
    let secret_id = register(registration("secret-pay-value", &record("Pay", "secret_field", "int")));
    let mut importer = registration("secret.Importer", &record("Importer", "common", "Common"));
    let reference = SchemaReference { name: "Common".into(), subject: "open.Common".into(), version: 1 };
    importer.schema.as_mut().unwrap().references.push(reference);
    register(importer);
    for scope in ["open.Alias", "secret.Alias"] {
        let config = r#"{"alias": "secret-pay-value"}"#.into();
        admin
            .call(
                rpc::schemas::ALTER_SETTINGS,
                AlterSchemaSettingsRequest { scope: scope.into(), config, ..Default::default() },
            )
            .unwrap();
    }
    for (topic, records) in [("open-orders", 1), ("secret-pay", 2), ("secret-delayed", 1), ("open-delayed", 1)] {
        for partition in (0..PARTITIONS).cycle().take(records * PARTITIONS as usize) {
            let (value, delay_ms) = (Some(with_id(secret_id, &[2])), topic.ends_with("delayed").then_some(3_600_000));
            let request = SendRecordRequest {
                topic: topic.into(),
                partition: Some(partition),
                value,
                delay_ms,
                ..Default::default()
            };
            wait_for("the record is sent", DEADLINE, || admin.call(rpc::records::SEND, request.clone()).ok());
        }
    }

    let both = ["open-orders", "secret-pay"];
    let reset = |group: &str| {
        let topics = both.map(|topic| TopicSelection { topic: topic.into(), partitions: Vec::new() }).into();
        let to = Some(reset_offsets_request::To::Earliest(true));
        let request = ResetOffsetsRequest { name: group.into(), topics, to, execute: true, ..Default::default() };
        wait_for("the offsets are set", DEADLINE, || admin.call(rpc::groups::RESET_OFFSETS, request.clone()).ok());
    };
    // These come first in each coordinator's list, because their names do.
    (1..=9).for_each(|number| reset(&format!("a-secret-{number}")));
    ["open-readers", "secret-readers-1"].into_iter().for_each(reset);
    let mut brokers = Vec::from_iter(stage.nodes.ids().map(|node| stage.nodes.login(node, LISTENER, "admin")));
    let mut at_coordinator = |call: &dyn Fn(&mut Connection) -> i16| {
        wait_for("the coordinator accepts the member", DEADLINE, || {
            brokers.iter_mut().any(|it| call(it) == 0).then_some(())
        });
    };
    let subscribed = || Some(both.map(text).into());
    let member = ConsumerGroupHeartbeatRequest::default().with_group_id(text("open-members")).with_member_id(text("m"));
    let member = member.with_rebalance_timeout_ms(600_000).with_topic_partitions(Some(Vec::new()));
    let member = member.with_subscribed_topic_names(subscribed());
    at_coordinator(&|broker| broker.call(1, &member).error_code);
    for group in ["open-workers", "secret-workers"] {
        let worker = ShareGroupHeartbeatRequest::default().with_group_id(text(group)).with_member_id(text("m"));
        let join = worker.clone().with_subscribed_topic_names(subscribed());
        at_coordinator(&|broker| broker.call(1, &join).error_code);
        at_coordinator(&|broker| broker.call(1, &worker.clone().with_member_epoch(-1)).error_code);
        reset(group);
        at_coordinator(&|broker| broker.call(1, &join).error_code);
        let set = pairs(&[("errors.deadletterqueue.topic.name", "dlq.secret")]);
        admin
            .call(rpc::configs::ALTER, AlterConfigsRequest { group: Some(group.into()), set, ..Default::default() })
            .unwrap();
    }
    stage.allow(
        "Group:team may do anything with topics starting with open\nGroup:team may do anything with groups starting with open\n\
         Group:team may do anything with subjects starting with open\nGroup:team may not do anything with topic open.twin",
    );

    // The search would prove nothing if the cluster did not tell these names to others.
    for names in &VISIBLE[..3] {
        let outcomes = Calls(&admin, Vec::new()).reading(*names, secret_id);
        let telling = outcomes.iter().filter(|(_, outcome)| outcome.contains(MARKS[0])).count();
        assert!(telling >= 8, "only {telling} responses about {names:?} have hidden names");
    }
    secret_id
}

/// Lists are filtered before they are paged and counted (provectus/kafka-ui#3872).
fn lists_have_all_visible_entries(ann: &AdminClient) {
    let request = ListTopicTrafficRequest { skip: 1, limit: 1, include_internal: true, ..Default::default() };
    let listed = ann.call(rpc::traffic::LIST_TOPICS, request).unwrap();
    assert_eq!((listed.total, &*listed.topics[0].topic.as_ref().unwrap().name), (3, "open-orders"));
    let counts = ann.call(rpc::cluster::DESCRIBE, DescribeClusterRequest { image_hash: true }).unwrap();
    let replicas: i32 = counts.nodes.iter().map(|node| node.replicas).sum();
    assert_eq!((counts.partitions.unwrap().total, replicas, counts.image_hash), (3 * PARTITIONS, 9 * PARTITIONS, None));
    let listed = ann.call(rpc::schemas::LIST, ListSubjectsRequest { skip: 1, limit: 1, ..Default::default() }).unwrap();
    assert_eq!((listed.total, &*listed.subjects[0].subject), (2, "open.Common"));

    let of_visible_topic = |lag: Option<GroupLag>| lag.is_some_and(|lag| lag.partitions == PARTITIONS).then_some(());
    wait_for("the group is listed with its lag in the visible topic", DEADLINE, || {
        let page = |skip| ann.call(rpc::traffic::LIST_LAGS, ListLagsRequest { skip, limit: 1, ..Default::default() });
        let pages = [0, 1, 2].map(|skip| page(skip).unwrap());
        assert!(pages.iter().all(|page| (page.total, page.groups.len()) == (3, 1)), "{pages:?}");
        let mut groups = pages.iter().flat_map(|page| &page.groups[0].group);
        of_visible_topic(groups.find(|group| group.name == "open-readers")?.lag)
    });
    let groups = ann.call(rpc::groups::LIST, Default::default()).unwrap().groups;
    assert_eq!(Vec::from_iter(groups.iter().map(|it| &it.name)), ["open-members", "open-readers", "open-workers"]);
    let described =
        ann.call(rpc::groups::DESCRIBE, DescribeGroupRequest { name: "open-readers".into(), local_only: false });
    assert_eq!([groups[1].lag, described.unwrap().lag].map(of_visible_topic), [Some(()); 2]);
    let to = Some(reset_offsets_request::To::Latest(true));
    let reset = ResetOffsetsRequest { name: "open-readers".into(), all_topics: true, to, ..Default::default() };
    assert_eq!(ann.call(rpc::groups::RESET_OFFSETS, reset).unwrap().offsets.len(), PARTITIONS as usize);
    let change = Some(find_losses_request::Change::DeleteTopic(DeleteTopicRequest { name: "open-target".into() }));
    let losses = ann.call(rpc::losses::FIND, FindLossesRequest { change }).unwrap().losses;
    assert!(losses.iter().any(|loss| loss.kind() == LossKind::Dependent), "the caller is still warned: {losses:?}");
}

/// A search or a filter must not tell the fields of the schema either.
fn records_are_not_decoded_with_hidden_schemas(ann: &AdminClient, secret_id: i32) {
    let list = |search: &str, filter: &str| {
        let (search, filter) = (search.into(), filter.into());
        let request =
            ListRecordsRequest { topic: "open-orders".into(), decode: true, search, filter, ..Default::default() };
        let whole =
            || ann.call(rpc::records::LIST, request.clone()).ok().filter(|listed| listed.scanned >= PARTITIONS as u64);
        wait_for("all leaders respond", DEADLINE, whole).records
    };
    let forged = Vec::from_iter(list("", "").into_iter().filter(|it| it.value == Some(with_id(secret_id, &[2]))));
    assert!(forged.len() == PARTITIONS as usize && forged.iter().all(|it| it.decoded_value.is_none()), "{forged:?}");
    assert_eq!((list("secret_field", ""), list("", "secret_field = 1")), (Vec::new(), Vec::new()));
}

/// A new method fails here if it needs no role, until [`calls`] has it.
fn all_other_methods_need_a_role(ann: &AdminClient, known: &BTreeSet<&str>) {
    let files = prost_types::FileDescriptorSet::decode(highwater::proto::DESCRIPTORS).unwrap().file;
    let services = files.iter().filter(|file| file.package() == "highwater.admin.v1").flat_map(|file| &file.service);
    for (service, method) in services.flat_map(|service| service.method.iter().map(move |method| (service, method))) {
        let path = format!("/highwater.admin.v1.{}/{}", service.name(), method.name());
        if known.contains(path.as_str()) {
            continue;
        }
        let outcome = ann.runtime.block_on(async {
            let mut client = tonic::client::Grpc::new(ann.channel.clone());
            client.ready().await.unwrap();
            let codec = tonic_prost::ProstCodec::<(), ()>::default();
            client.server_streaming(ann.request(()), path.parse().unwrap(), codec).await.map(drop)
        });
        let lacks_role =
            |it: &tonic::Status| it.code() == Code::PermissionDenied && it.message().contains("needs the role");
        assert!(outcome.as_ref().is_err_and(lacks_role), "{path} needs no role, so add it to this test: {outcome:?}");
    }
}

/// Calls every method that needs no role. Visible objects are not deleted.
fn calls(client: &AdminClient, names: Names, secret_id: i32, are_hidden: bool) -> Vec<(&'static str, String)> {
    let ([topic, group, subject], mut calls) = (names.map(|name| move || name.to_string()), Calls(client, Vec::new()));
    calls.add(rpc::topics::CREATE, CreateTopicRequest { name: topic(), validate_only: true, ..Default::default() });
    let configs = [("highwater.schedule.target".to_string(), "open-orders".to_string())];
    let schedule = CreateTopicRequest {
        name: topic(),
        configs: configs.clone().into(),
        validate_only: true,
        ..Default::default()
    };
    calls.add(rpc::topics::CREATE, schedule);
    calls
        .add(rpc::topics::CREATE_PARTITIONS, CreatePartitionsRequest { topic: topic(), count: 9, validate_only: true });
    calls.add(rpc::topics::ELECT_LEADERS, ElectLeadersRequest { topic: topic(), ..Default::default() });
    calls.add(rpc::topics::PURGE, PurgeTopicRequest { name: topic(), before_offset: Some(0), ..Default::default() });
    for set in [[("retention.ms".into(), "1".into())].into(), configs.into()] {
        calls.add(
            rpc::configs::ALTER,
            AlterConfigsRequest { topic: Some(topic()), set, validate_only: true, ..Default::default() },
        );
    }
    let set = [("errors.deadletterqueue.copy.record.enable".into(), "true".into())].into();
    calls.add(
        rpc::configs::ALTER,
        AlterConfigsRequest { group: Some(group()), set, validate_only: true, ..Default::default() },
    );
    let sent = SendRecordRequest { topic: topic(), value: Some(b"?".into()), ..Default::default() };
    calls.add(
        rpc::records::SEND,
        SendRecordRequest { topic: "open-orders".into(), value_subject: subject(), ..sent.clone() },
    );
    for partition in (0..PARTITIONS).map(Some) {
        calls.add(rpc::records::SEND, SendRecordRequest { delay_ms: Some(3_600_000), partition, ..sent.clone() });
    }
    calls.add(rpc::schemas::REGISTER, registration(&subject(), "?"));
    let mut importer = registration("open.New", "?");
    importer.schema.as_mut().unwrap().references.push(SchemaReference {
        name: "a".into(),
        subject: subject(),
        version: 1,
    });
    calls.add(rpc::schemas::REGISTER, importer);
    calls.add(
        rpc::schemas::ALTER_SETTINGS,
        AlterSchemaSettingsRequest { scope: subject(), config: "{}".into(), ..Default::default() },
    );
    if are_hidden || subject() == "open.Common" {
        calls.add(rpc::schemas::DELETE, DeleteSubjectRequest { subject: subject(), ..Default::default() });
    }
    if are_hidden {
        calls.add(rpc::topics::DELETE, DeleteTopicRequest { name: topic() });
        calls.add(rpc::groups::DELETE, DeleteGroupRequest { name: group(), ..Default::default() });
        return calls.naming(names);
    }
    calls.reading(names, secret_id)
}

impl Calls<'_> {
    fn add<Q: Message + 'static, R: Message + Default + 'static>(&mut self, method: &Rpc<Q, R>, request: Q) {
        self.1.push(match self.0.call(method, request) {
            Ok(response) => (method.path, String::from_utf8_lossy(&response.encode_to_vec()).into()),
            Err(status) => (method.path, format!("{:?}: {}", status.code(), status.message())),
        });
    }

    /// Adds the lists, and the reads that name an object.
    fn reading(mut self, names: Names, secret_id: i32) -> Vec<(&'static str, String)> {
        self.add(rpc::logins::DESCRIBE, Default::default());
        self.add(rpc::logins::DESCRIBE_CALLER, Default::default());
        self.add(rpc::cluster::DESCRIBE, Default::default());
        self.add(rpc::topics::LIST, ListTopicsRequest { include_internal: true });
        self.add(rpc::traffic::LIST_TOPICS, Default::default());
        self.add(rpc::traffic::LIST_LAGS, Default::default());
        self.add(rpc::groups::DESCRIBE_QUEUES, Default::default());
        self.add(rpc::schemas::LIST, ListSubjectsRequest { include_deleted: true, ..Default::default() });
        for local_only in [false, true] {
            self.add(rpc::groups::LIST, ListGroupsRequest { local_only, ..Default::default() });
        }
        for id in 1..=secret_id + 1 {
            self.add(rpc::schemas::FIND, FindSchemaRequest { id: id.to_string(), ..Default::default() });
        }
        self.naming(names)
    }

    fn naming(mut self, names: Names) -> Vec<(&'static str, String)> {
        use find_losses_request::Change;
        let [topic, group, subject] = names.map(|name| move || name.to_string());
        self.add(rpc::topics::DESCRIBE, DescribeTopicRequest { name: topic(), local_only: false });
        self.add(rpc::traffic::LIST_TOPICS, ListTopicTrafficRequest { name: topic(), ..Default::default() });
        self.add(rpc::traffic::LIST_LAGS, ListLagsRequest { topic: topic(), ..Default::default() });
        self.add(rpc::traffic::LIST_LAGS, ListLagsRequest { group: group(), ..Default::default() });
        self.add(rpc::configs::LIST, ListConfigsRequest { topic: Some(topic()), ..Default::default() });
        self.add(rpc::configs::LIST, ListConfigsRequest { group: Some(group()), ..Default::default() });
        self.add(rpc::records::LIST, ListRecordsRequest { topic: topic(), decode: true, ..Default::default() });
        let set = [("retention.ms".into(), "1".into())].into();
        for change in [
            Change::DeleteTopic(DeleteTopicRequest { name: topic() }),
            Change::PurgeTopic(PurgeTopicRequest { name: topic(), ..Default::default() }),
            Change::AlterConfigs(AlterConfigsRequest { topic: Some(topic()), set, ..Default::default() }),
        ] {
            self.add(rpc::losses::FIND, FindLossesRequest { change: Some(change) });
        }
        self.add(rpc::groups::DESCRIBE, DescribeGroupRequest { name: group(), local_only: false });
        self.add(rpc::groups::DESCRIBE_QUEUES, DescribeQueuesRequest { group: Some(group()), schedules: Vec::new() });
        self.add(rpc::groups::DESCRIBE_QUEUES, DescribeQueuesRequest { group: None, schedules: vec![topic()] });
        let reset = ResetOffsetsRequest { to: Some(reset_offsets_request::To::Latest(true)), ..Default::default() };
        self.add(rpc::groups::RESET_OFFSETS, ResetOffsetsRequest { name: group(), all_topics: true, ..reset.clone() });
        let topics = vec![TopicSelection { topic: topic(), partitions: Vec::new() }];
        self.add(rpc::groups::RESET_OFFSETS, ResetOffsetsRequest { name: "open-readers".into(), topics, ..reset });
        self.add(rpc::schemas::DESCRIBE, DescribeSubjectRequest { subject: subject(), ..Default::default() });
        self.add(rpc::schemas::FIND, FindSchemaRequest { subject: subject(), ..Default::default() });
        self.add(rpc::schemas::CHECK, registration(&subject(), r#""int""#));
        self.add(rpc::schemas::DESCRIBE_SETTINGS, DescribeSchemaSettingsRequest { scope: subject() });
        self.1
    }
}
