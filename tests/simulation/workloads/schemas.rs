//! Clients register, delete and look up schemas through the REST API of all brokers, and write to a topic that checks
//! them.

use crate::clients::client::{Client, Failure, check};
use crate::cluster::node::{Node, Port};
use crate::plan::shape::Configs;
use crate::report::{self, fail};
use crate::run::{Run, within};
use futures::future::join_all;
use highwater_client::messages::topic_name;
use highwater_platform::network;
use highwater_records::builder::BatchBuilder;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const CLIENTS: usize = 3;
const TOPIC: &str = "checked";
/// Its versions stay for ever. Those of the other subjects are deleted too.
const LASTING: &str = "checked-value";
const PASSING: [&str; 2] = ["passing-a", "passing-b"];
const UNUSED_ID: i64 = 2_000_000_000;
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_MAX: Duration = Duration::from_secs(60);

/// All that any response has said.
#[derive(Default)]
struct Seen {
    texts: BTreeMap<i64, String>,
    /// The acknowledged ids of the lasting subject.
    lasting: Vec<i64>,
}

pub(super) struct User {
    client: Rc<Client>,
    seen: Rc<RefCell<Seen>>,
}

/// A node opens its schema listener only beside this workload.
pub fn configure(configs: &mut Configs) {
    configs.insert("highwater.schemas.cache.bytes".into(), "1048576".into());
}

pub async fn play(run: Rc<Run>) {
    let seen = Rc::new(RefCell::new(Seen::default()));
    let user = |name: String| User { client: Client::new(&run.cluster, name), seen: seen.clone() };
    let checker = user("schema-checker".into());
    checker.client.create_topic(TOPIC, 1, &[("highwater.value.schema.validation", "id")]).await;
    run.prepared().await;
    join_all((0..CLIENTS).map(|number| run.spawn_client(number, user(format!("schemas-{number}")).work(run.clone()))))
        .await;
    checker.check_all(&run).await;
}

impl User {
    pub(super) fn new(client: Rc<Client>) -> User {
        User { client, seen: Rc::default() }
    }

    async fn work(self, run: Rc<Run>) {
        let mut number = 0;
        while !run.is_stopping() {
            number += 1;
            self.client.pause(20, 400).await;
            let (choice, passing) = {
                let mut chance = self.client.chance();
                (chance.between(0, 10), *chance.choose(&PASSING))
            };
            match choice {
                0..=4 => self.register_lasting(number).await,
                // Few texts, so that subjects share them, and deleted ones come back.
                5..=7 => drop(self.register(passing, schema(&format!("shared {}", number % 5), None)).await),
                8 => drop(self.delete(&format!("/subjects/{passing}")).await),
                _ => self.register_and_remove(passing, number).await,
            }
        }
    }

    /// A version may add or drop the field, but not change its type. Two clients often add it at once, with two types.
    async fn register_lasting(&self, number: u64) {
        let field = *self.client.chance().choose(&[None, Some("int"), Some("string")]);
        let Some(id) = self.register(LASTING, schema(&format!("{} {number}", self.client.name), field)).await else {
            return;
        };
        self.seen.borrow_mut().lasting.push(id);
        report::count("schemas registered", 1);
        let older = *self.client.chance().choose(&self.seen.borrow().lasting);
        futures::join!(self.look_up(id), self.look_up(older), self.produce(id));
        if self.client.chance().one_in(5) {
            self.produce(UNUSED_ID).await;
        }
    }

    /// The removed schema is often the newest, so a registry that forgets its id gives that out next.
    async fn register_and_remove(&self, subject: &str, number: u64) {
        self.register(subject, schema(&format!("{} {number}", self.client.name), None)).await;
        self.delete(&format!("/subjects/{subject}")).await;
        report::count("subjects removed", self.delete(&format!("/subjects/{subject}?permanent=true")).await.into());
    }

    /// Returns whether the deletion has succeeded. Another client may have deleted or filled the subject just before.
    async fn delete(&self, path: &str) -> bool {
        match self.call_any("DELETE", path, None).await {
            Some((200, _)) => true,
            Some((404 | 503, _)) | None => false,
            Some((status, response)) => fail("bad response", format_args!("DELETE {path}: {status} {response}")),
        }
    }

    pub(super) async fn register(&self, subject: &str, text: String) -> Option<i64> {
        let body = json!({ "schema": text });
        let (status, response) = self.call_any("POST", &format!("/subjects/{subject}/versions"), Some(body)).await?;
        match (status, response["id"].as_i64()) {
            (200, Some(id)) => {
                self.note(id, &text);
                Some(id)
            }
            // Only a schema with the field can conflict with another.
            (409, _) if text.contains(r#""name":"f""#) => None,
            (503, _) => None,
            _ => fail("bad response", format_args!("{subject}: {status} {response}")),
        }
    }

    async fn look_up(&self, id: i64) {
        match self.call_any("GET", &format!("/schemas/ids/{id}"), None).await {
            Some((200, found)) => self.note(id, found["schema"].as_str().unwrap_or_default()),
            Some((503, _)) | None => {}
            Some((status, response)) => fail("lost schema", format_args!("id {id}: {status} {response}")),
        }
    }

    async fn produce(&self, id: i64) {
        let mut batch = BatchBuilder::new();
        batch.append_raw(
            0,
            highwater_platform::clock::wall_ms(),
            None,
            Some(&[&[0][..], &(id as i32).to_be_bytes()].concat()),
            std::iter::empty(),
        );
        let partition = PartitionProduceData::default().with_records(Some(batch.build().expect("a small batch")));
        let topic = TopicProduceData::default().with_name(topic_name(TOPIC)).with_partition_data(vec![partition]);
        let request = ProduceRequest::default().with_acks(1).with_timeout_ms(2_000).with_topic_data(vec![topic]);
        let sent = async {
            let response =
                self.client.call(self.client.leader(TOPIC, 0).await?.broker, 9, &request, CALL_TIMEOUT).await?;
            check(response.responses[0].partition_responses[0].error_code)
        };
        match sent.await {
            Ok(()) if id == UNUSED_ID => fail("unknown schema accepted", format_args!("the leader takes id {id}")),
            Ok(()) => report::count("records with a checked schema", 1),
            Err(Failure::Refused(ResponseError::InvalidRecord)) if id == UNUSED_ID => {}
            Err(Failure::Refused(ResponseError::InvalidRecord)) => {
                fail("lost schema", format_args!("the leader refuses id {id}"))
            }
            Err(failure) => {
                self.client.forget_leader(TOPIC, 0);
                self.client.retry_after(failure, "Produce").await;
            }
        }
    }

    fn note(&self, id: i64, text: &str) {
        let mut seen = self.seen.borrow_mut();
        let known = seen.texts.entry(id).or_insert_with(|| text.to_string());
        if known != text {
            fail("id names two schemas", format_args!("id {id} is {known} and {text}"));
        }
    }

    /// Each broker takes a schema, and then lists the same history, which has all that was acknowledged.
    async fn check_all(&self, run: &Run) {
        let mut histories = BTreeSet::new();
        for broker in run.cluster.brokers() {
            let listed = within(CHECK_MAX, format!("{} did not serve schemas", broker.host), async || {
                if run.cluster.node(broker.id).is_none() {
                    return Ok(None);
                }
                let body = json!({ "schema": schema(&format!("last of {}", broker.id), None) });
                let registered = self.call(&broker, "POST", "/subjects/last/versions", Some(body)).await;
                match (registered, self.call(&broker, "GET", &format!("/schemas?subjectPrefix={LASTING}"), None).await)
                {
                    (Some((200, _)), Some((200, Value::Array(listed)))) => Ok(Some(listed)),
                    failed => Err(format!("{failed:?}")),
                }
            });
            let Some(listed) = listed.await else { continue };
            let history = listed
                .iter()
                .map(|one| (one["id"].as_i64().unwrap_or(0), one["schema"].as_str().unwrap_or_default().to_string()));
            histories.insert(Vec::from_iter(history));
        }
        for history in &histories {
            history.iter().for_each(|(id, text)| self.note(*id, text));
            let ids = BTreeSet::from_iter(history.iter().map(|(id, _)| id));
            // A list ends after a thousand versions.
            let is_missing = |id: &&i64| !ids.contains(id) && (history.len() < 1_000 || Some(id) < ids.last());
            if let Some(id) = self.seen.borrow().lasting.iter().find(is_missing) {
                fail("lost schema", format_args!("the subject lacks id {id}"));
            }
            let has = |text: &str, kind: &str| text.contains(&format!(r#""type":"{kind}""#));
            let conflicts = |one: &str, other: &str| has(one, "int") && has(other, "string");
            if let Some(pair) =
                history.windows(2).find(|pair| conflicts(&pair[0].1, &pair[1].1) || conflicts(&pair[1].1, &pair[0].1))
            {
                fail("incompatible version", format_args!("{pair:?}"));
            }
        }
        // A registration whose client had given up may still have come in between.
        let longest = histories.iter().max_by_key(|history| history.len()).cloned().unwrap_or_default();
        if !histories.iter().all(|history| longest.starts_with(history)) {
            fail("id names two schemas", "the brokers list different versions");
        }
    }

    async fn call_any(&self, method: &str, path: &str, body: Option<Value>) -> Option<(u16, Value)> {
        let broker = self.client.chance().some(&self.client.cluster.brokers(), 1).pop()?;
        self.call(&broker, method, path, body).await
    }

    /// Returns the status and the body, or `None` if no whole response came in time.
    async fn call(&self, broker: &Node, method: &str, path: &str, body: Option<Value>) -> Option<(u16, Value)> {
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let head =
            format!("{method} {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\nContent-Type: application/json");
        let exchange = async {
            let (mut stream, mut response) =
                (network::dial(&broker.address(Port::Schemas), CALL_TIMEOUT).await.ok()?, String::new());
            stream
                .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
                .await
                .ok()?;
            stream.read_to_string(&mut response).await.ok()?;
            Some((
                response.split(' ').nth(1)?.parse().ok()?,
                serde_json::from_str::<Value>(response.split_once("\r\n\r\n")?.1).ok()?,
            ))
        };
        let response = tokio::time::timeout(CALL_TIMEOUT, exchange).await.ok().flatten();
        let told = response.as_ref().map(|(status, body)| (status, body["id"].as_i64()));
        self.client.tell(format_args!("{method} {path} at {}: {told:?}", broker.host));
        response
    }
}

/// Returns the text as the registry prints it.
pub(super) fn schema(doc: &str, field_type: Option<&str>) -> String {
    let default = if field_type == Some("int") { "0" } else { r#""""# };
    let field =
        field_type.map(|kind| format!(r#"{{"name":"f","type":"{kind}","default":{default}}}"#)).unwrap_or_default();
    format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[{field}]}}"#)
}
