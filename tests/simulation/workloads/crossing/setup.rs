//! The features that a seed chooses, and the topics, schemas, group and link that they need.

use super::ledger::Ledger;
use crate::clients::client::Client;
use crate::clients::configs::ResourceType;
use crate::cluster::Cluster;
use crate::cluster::node::Port;
use crate::plan::shape::{Configs, mostly_first};
use crate::run::{Run, within};
use crate::workloads::jobs::Rules;
use crate::workloads::link::{Admin, create_internal_topics};
use crate::workloads::queue::{self, configure_group};
use crate::workloads::{schemas, tier};
use chaos_checker::chance::Random;
use highwater_proto::admin::{CreateMirrorRequest, MirrorSettings};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// The name of the group, of its topic, and of the link.
pub const QUEUE: &str = "crossing";
pub const SCHEDULE: &str = "crossing.later";
/// Has one partition.
pub const DEAD_LETTERS: &str = "dlq.crossing";
/// The time for one command or one wait, while no faults come or only short ones.
pub const STEP_MAX: Duration = Duration::from_secs(90);

pub struct Crossing {
    pub run: Rc<Run>,
    pub features: Features,
    pub rules: Rules,
    /// The ids that the queue's records may name.
    pub schema_ids: Vec<i64>,
    pub ledger: RefCell<Ledger>,
}

#[derive(Clone, Copy, Debug)]
pub struct Features {
    pub partitions: i32,
    pub is_delayed: bool,
    pub is_ordered: bool,
    pub is_validated: bool,
    /// As the manual advises, the queue and its schedule topic are both tiered, or neither.
    pub is_tiered: bool,
    pub has_tiered_letters: bool,
    pub is_mirrored: bool,
    pub has_tiered_mirror: bool,
}

pub fn configure(configs: &mut Configs) {
    [tier::configure, queue::configure, schemas::configure].iter().for_each(|configure| configure(configs));
}

pub fn configure_mirror(configs: &mut Configs) {
    configs.insert(tier::URL_CONFIG.into(), "s3://records/mirror".into());
    configure(configs);
}

impl Crossing {
    pub async fn prepare(run: &Rc<Run>, chance: &mut Random) -> Rc<Crossing> {
        let partitions = chance.between(1, 3) as i32;
        let [is_delayed, is_ordered, is_validated, is_tiered, is_mirrored] = [(); 5].map(|()| !chance.one_in(6));
        let (has_tiered_letters, has_tiered_mirror) = (is_tiered && !chance.one_in(3), chance.one_in(2));
        let features = Features {
            partitions,
            is_delayed,
            is_ordered,
            is_validated,
            is_tiered,
            has_tiered_letters,
            is_mirrored,
            has_tiered_mirror,
        };
        let rules = Rules {
            keys: *chance.choose(&[8, 3, 40]),
            backoff_ms: *chance.choose(&[150, 0, 600]),
            backoff_max_ms: 1_000,
        };
        let client = Client::new(&run.cluster, "crossing-creator");
        client.tell(format_args!("has {features:?}"));
        let (user, mut schema_ids) = (schemas::User::new(client.clone()), Vec::new());
        for version in ["first", "second"] {
            let register =
                async || user.register("crossing-value", schemas::schema(version, None)).await.ok_or("no id".into());
            schema_ids.push(within(STEP_MAX, "no schema was registered", register).await);
        }
        let crossing = Rc::new(Crossing {
            run: run.clone(),
            features,
            rules,
            schema_ids,
            ledger: Ledger { rules, ..Ledger::default() }.into(),
        });
        crossing.create_topics(&client).await;
        crossing.configure_group(&client).await;
        create_internal_topics(&run.cluster).await;
        if let Some(mirror) = crossing.mirror() {
            crossing.create_link(mirror).await;
        }
        crossing
    }

    pub fn mirror(&self) -> Option<&Rc<Cluster>> {
        self.run.mirror.as_ref().filter(|_| self.features.is_mirrored)
    }

    /// Returns the topic that the producers write to.
    pub fn entrance(&self) -> &'static str {
        if self.features.is_delayed { SCHEDULE } else { QUEUE }
    }

    pub fn topics(&self) -> Vec<&'static str> {
        [QUEUE, DEAD_LETTERS].into_iter().chain(self.features.is_delayed.then_some(SCHEDULE)).collect()
    }

    async fn create_topics(&self, client: &Client) {
        let Features { partitions, is_validated, is_tiered, has_tiered_letters, .. } = self.features;
        for topic in self.topics() {
            let (partitions, is_tiered, own) = match topic {
                QUEUE => (
                    partitions,
                    is_tiered,
                    ("highwater.value.schema.validation", if is_validated { "id" } else { "off" }),
                ),
                SCHEDULE => (partitions, is_tiered, ("highwater.schedule.target", QUEUE)),
                _ => (1, has_tiered_letters, ("errors.deadletterqueue.group.enable", "true")),
            };
            let tiering = if is_tiered { tiering(client) } else { Vec::new() };
            client.create_topic(topic, partitions, &[&tiering[..], &[own]].concat()).await;
        }
    }

    async fn configure_group(&self, client: &Client) {
        let configs = [
            ("highwater.share.order", if self.features.is_ordered { "key" } else { "none" }),
            ("highwater.share.backoff.ms", &self.rules.backoff_ms.to_string()),
            ("highwater.share.backoff.max.ms", &self.rules.backoff_max_ms.to_string()),
        ];
        configure_group(client, QUEUE, DEAD_LETTERS, &configs).await;
    }

    /// Creates the link, and sets the configs that it does not copy. The link must get no URL of a registry, because
    /// `platform::http` would call it over the real network.
    async fn create_link(&self, mirror: &Rc<Cluster>) {
        let (admin, brokers) = (Admin::new(&self.run, mirror), self.run.cluster.brokers());
        create_internal_topics(mirror).await;
        let settings = MirrorSettings {
            source: brokers.iter().map(|node| node.address(Port::Kafka)).collect(),
            topics: self.topics().into_iter().map(String::from).collect(),
            groups: vec![QUEUE.into()],
            replication_factor: Some(3),
            ..MirrorSettings::default()
        };
        let request = CreateMirrorRequest { name: QUEUE.into(), settings: Some(settings), replace: false };
        within(STEP_MAX, "the link did not create its topics", async || match admin.link(QUEUE).await {
            Some(link) if link.topics.len() == self.topics().len() => Ok(()),
            Some(link) => Err(format!("{link:?}")),
            None => Err(format!("{:?}", admin.create(&request).await)),
        })
        .await;
        let client = Client::new(mirror, "crossing-creator at mirror");
        self.configure_group(&client).await;
        for topic in self.topics().into_iter().filter(|_| self.features.has_tiered_mirror) {
            let mut configs = tiering(&client);
            configs.retain(|(name, _)| name.starts_with("remote.") || name.starts_with("local."));
            let set = async || client.set_configs(None, (ResourceType::Topic, topic), &configs).await;
            within(STEP_MAX, format_args!("the copy of {topic} was not tiered"), set).await;
        }
    }
}

fn tiering(client: &Client) -> Vec<(&'static str, &'static str)> {
    tier::TOPIC_CONFIGS.iter().map(|(name, values)| (*name, mostly_first(&mut client.chance(), values))).collect()
}
