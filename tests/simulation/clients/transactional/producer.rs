//! One producer with a transactional id, from its InitProducerId until it is fenced.

use super::id::{Cause, Refusal, Tenure, TransactionalId};
use super::requests::{Coordinator, Identity, Protocol};
use super::strays::Strays;
use crate::clients::client::{Client, CoordinatorKind, Failure};
use crate::clients::slow_proxy::SlowProxy;
use crate::cluster::Cluster;
use crate::{machine, report};
use kafka_protocol::error::ResponseError;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Writes to one topic, and commits offsets for one group. After a [`Refusal`], call [`Self::recover`].
pub struct TransactionalProducer {
    pub client: Rc<Client>,
    pub(super) tenure: Tenure,
    pub(super) protocol: Protocol,
    pub(super) topic: String,
    pub(super) coordinator: Coordinator,
    pub(super) proxy: Option<Rc<SlowProxy>>,
    pub(super) identity: Cell<Identity>,
    /// The sequences of this epoch, by partition.
    pub(super) sequences: RefCell<BTreeMap<i32, Sequences>>,
    pub(super) strays: RefCell<Strays>,
    added: RefCell<BTreeSet<i32>>,
}

pub(super) struct Sequences {
    pub of_last_batch: i32,
    pub next: i32,
}

impl TransactionalProducer {
    /// Takes over the id. Only one producer of an id may start at a time.
    pub async fn start(cluster: &Rc<Cluster>, id: &Rc<TransactionalId>, protocol: Protocol, topic: &str) -> Self {
        let tenure = Tenure::begin(id, cluster);
        let client = Client::new(cluster, format_args!("{}#{}", id.name, tenure.number));
        TransactionalProducer::start_as(client, None, tenure, protocol, topic).await
    }

    /// As [`Self::start`], for a client of any age that may sit behind a slow proxy.
    pub async fn start_impolite(
        cluster: &Rc<Cluster>,
        id: &Rc<TransactionalId>,
        protocol: Protocol,
        topic: &str,
    ) -> Self {
        let tenure = Tenure::begin(id, cluster);
        let client = Client::of_any_age(cluster, format_args!("{}#{}", id.name, tenure.number));
        TransactionalProducer::start_as(client.clone(), SlowProxy::draw(&client), tenure, protocol, topic).await
    }

    async fn start_as(
        client: Rc<Client>,
        proxy: Option<Rc<SlowProxy>>,
        tenure: Tenure,
        protocol: Protocol,
        topic: &str,
    ) -> Self {
        let caller = Client::new(&client.cluster, format_args!("{}-coordinator", client.name));
        let coordinator = Coordinator::new(&caller, CoordinatorKind::Transaction, &tenure.id.name, proxy.clone());
        let reply = coordinator.init(None, tenure.id.timeout).await;
        let identity = reply.outcome.unwrap_or_else(|error| fail_fatally(&client, error, "InitProducerId"));
        tenure.note_granted(reply.strays);
        client.tell(format_args!("starts as {identity:?}, {protocol:?}"));
        let (topic, identity, (sequences, strays, added)) = (topic.into(), Cell::new(identity), Default::default());
        TransactionalProducer {
            client,
            tenure,
            protocol,
            topic,
            coordinator,
            proxy,
            identity,
            sequences,
            strays,
            added,
        }
    }

    /// Whether a newer producer has got the id. No request that this one begins from now on may succeed.
    pub fn has_successor(&self) -> bool {
        self.tenure.has_successor()
    }

    /// Begins a transaction. A classic producer first takes a new epoch if only that can shut out its strays.
    pub async fn begin(&self) -> Result<(), Refusal> {
        if self.strays.borrow().need_new_epoch() {
            self.shut_out_strays().await?;
        }
        self.begin_in_this_epoch();
        Ok(())
    }

    pub(super) fn begin_in_this_epoch(&self) {
        if self.strays.borrow().adds.is_empty() {
            self.tenure.began_at.set(machine::now());
        }
        self.added.take();
    }

    /// Adds partitions to the transaction, if the protocol leaves that to the producer.
    pub async fn add(&self, partitions: impl IntoIterator<Item = i32>) -> Result<(), Refusal> {
        let new = Vec::from_iter(partitions.into_iter().filter(|partition| self.added.borrow_mut().insert(*partition)));
        if self.protocol == Protocol::Kip890 || new.is_empty() {
            return Ok(());
        }
        let reply = self.coordinator.add_partitions(self.identity.get(), &self.topic, new).await;
        self.strays.borrow_mut().adds.extend(reply.strays.clone());
        self.result_of(reply, "AddPartitionsToTxn")
    }

    /// Adds a group's offset for a partition of the topic to the transaction.
    pub async fn send_offset(&self, group: &str, partition: i32, offset: i64) -> Result<(), Refusal> {
        self.add_group(group).await?;
        let (is_zombie, of_group, name) = (self.has_successor(), self.coordinator_of(group), &self.tenure.id.name);
        let reply =
            of_group.commit_offset(self.protocol, name, self.identity.get(), (&self.topic, partition), offset).await;
        if self.protocol == Protocol::Classic {
            self.strays.borrow_mut().offsets.extend(reply.strays.clone());
        }
        self.result_of(reply, "TxnOffsetCommit")?;
        if is_zombie { self.fail_as_zombie("zombie write", "TxnOffsetCommit") } else { Ok(()) }
    }

    pub(super) async fn add_group(&self, group: &str) -> Result<(), Refusal> {
        if self.protocol == Protocol::Kip890 {
            return Ok(());
        }
        let reply = self.coordinator.add_offsets(self.identity.get(), group).await;
        self.strays.borrow_mut().adds.extend(reply.strays.clone());
        self.result_of(reply, "AddOffsetsToTxn")
    }

    pub(super) fn coordinator_of(&self, group: &str) -> Coordinator {
        Coordinator::new(&self.client, CoordinatorKind::Group, group, self.proxy.clone())
    }

    /// Commits or aborts. Before a commit, all other requests of the transaction must have their responses.
    pub async fn end(&self, commits: bool) -> Result<(), Refusal> {
        let (is_zombie, asked_at) = (self.has_successor(), machine::now());
        let request = if commits { "EndTxn with a commit" } else { "EndTxn with an abort" };
        self.strays.borrow_mut().forget_arrived();
        let reply = self.coordinator.end(self.protocol, self.identity.get(), commits).await;
        self.strays.borrow_mut().ends.extend(reply.strays.clone());
        let identity = self.result_of(reply, request).map_err(|refusal| {
            // A producer of KIP-890 may accept the abort that followed its timeout.
            let is_accepting = !commits && self.protocol == Protocol::Kip890;
            Refusal { cause: refusal.cause.filter(|cause| !is_accepting || *cause == Cause::Expiry), ..refusal }
        })?;
        if is_zombie {
            self.fail_as_zombie("zombie commit", request);
        }
        self.tenure.began_at.set(asked_at);
        self.tenure.used_at.set(asked_at);
        self.contradict_now_and_then(commits).await;
        self.go_on_as(identity);
        Ok(())
    }

    /// Aborts in a new epoch, which shuts out the requests that are still on their way.
    pub async fn abort_at_once(&self) -> Result<(), Refusal> {
        match self.protocol {
            Protocol::Classic => self.shut_out_strays().await,
            Protocol::Kip890 => self.end(false).await,
        }
    }

    /// Takes a new epoch (KIP-360), and aborts the open transaction.
    pub async fn shut_out_strays(&self) -> Result<(), Refusal> {
        let (is_zombie, asked_at, request) = (self.has_successor(), machine::now(), "InitProducerId for a new epoch");
        let reply = self.coordinator.init(Some(self.identity.get()), self.tenure.id.timeout).await;
        let identity = self.result_of(reply, request).map_err(|refusal| Refusal { cause: None, ..refusal })?;
        // As in Kafka, any producer gets an id that has expired. This one leaves it to its successor.
        if self.has_successor() && self.tenure.may_have_expired() {
            return Err(Refusal { text: "an id that has expired".into(), cause: None, is_after_retry: false });
        }
        if is_zombie {
            self.fail_as_zombie("zombie commit", request);
        }
        self.tenure.used_at.set(asked_at);
        self.go_on_as(identity);
        Ok(())
    }

    fn go_on_as(&self, identity: Identity) {
        if self.identity.get().0 != identity.0 {
            report::count("producer ids replaced", 1);
        }
        if self.identity.replace(identity) != identity {
            self.sequences.take();
            self.strays.take();
        }
    }
}

/// Returns a group's offset once no open transaction has one for the partition, or 0 if the group has none.
pub async fn stable_offset(client: &Rc<Client>, group: &str, topic: &str, partition: i32) -> i64 {
    let reply = Coordinator::new(client, CoordinatorKind::Group, group, None).fetch_offset(topic, partition).await;
    reply.outcome.unwrap_or_else(|error| fail_fatally(client, error, "OffsetFetch")).max(0)
}

fn fail_fatally(client: &Client, error: ResponseError, request: &str) -> ! {
    report::fail("fatal error", format_args!("{} got {} for {request}", client.name, Failure::Refused(error)))
}
