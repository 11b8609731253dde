//! One producer with a transactional id, from its InitProducerId until it is fenced.

use super::id::{Beginning, Refusal, TransactionalId};
use super::requests::{Coordinator, Identity, Protocol, Reply};
use crate::clients::client::{Client, CoordinatorKind, Failure};
use crate::clients::producer::{NewRecord, Producer};
use crate::cluster::Cluster;
use crate::{machine, report};
use kafka_protocol::error::ResponseError;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Writes to one topic, and commits offsets for one group. After a [`Refusal`], call [`Self::recover`].
pub struct TransactionalProducer {
    pub client: Rc<Client>,
    id: Rc<TransactionalId>,
    /// Counts the producers of the id.
    number: u32,
    protocol: Protocol,
    topic: String,
    coordinator: Coordinator,
    identity: Cell<Identity>,
    /// The next sequence of each partition in this epoch.
    sequences: RefCell<BTreeMap<i32, i32>>,
    added: RefCell<BTreeSet<i32>>,
    beginning: Cell<Beginning>,
    /// Whether a request of this epoch may still arrive and open a transaction, before the producer begins one.
    has_stray_add: Cell<bool>,
    /// Whether a TxnOffsetCommit of this epoch may still arrive. The next transaction would take it for its own.
    has_stray_offset: Cell<bool>,
}

impl TransactionalProducer {
    /// Takes over the id. Only one producer of an id may start at a time.
    pub async fn start(cluster: &Rc<Cluster>, id: &Rc<TransactionalId>, protocol: Protocol, topic: &str) -> Self {
        let number = id.note_asked();
        let client = Client::new(cluster, format_args!("{}#{number}", id.name));
        let caller = Client::new(cluster, format_args!("{}-coordinator", client.name));
        let coordinator = Coordinator::new(&caller, CoordinatorKind::Transaction, &id.name);
        let reply = coordinator.init(None, id.timeout).await;
        let identity = reply.outcome.unwrap_or_else(|error| fail_fatally(&client, error, "InitProducerId"));
        id.note_granted(number, reply.unanswered);
        client.tell(format_args!("starts as {identity:?}, {protocol:?}"));
        TransactionalProducer {
            client,
            id: id.clone(),
            number,
            protocol,
            topic: topic.into(),
            coordinator,
            identity: Cell::new(identity),
            sequences: RefCell::default(),
            added: RefCell::default(),
            beginning: Cell::new(Beginning::now()),
            has_stray_add: Cell::new(false),
            has_stray_offset: Cell::new(false),
        }
    }

    /// Whether a newer producer has got the id. No request that this one begins from now on may succeed.
    pub fn has_successor(&self) -> bool {
        self.id.has_successor(self.number)
    }

    /// Begins a transaction. A classic producer first takes a new epoch if that must shut out a late TxnOffsetCommit.
    pub async fn begin(&self) -> Result<(), Refusal> {
        if self.has_stray_offset.get() {
            self.raise_epoch().await?;
        }
        if !self.has_stray_add.get() {
            self.beginning.set(Beginning::now());
        }
        self.added.take();
        Ok(())
    }

    /// Adds partitions to the transaction, if the protocol leaves that to the producer.
    pub async fn add(&self, partitions: impl IntoIterator<Item = i32>) -> Result<(), Refusal> {
        let new = Vec::from_iter(partitions.into_iter().filter(|partition| self.added.borrow_mut().insert(*partition)));
        if self.protocol == Protocol::Kip890 || new.is_empty() {
            return Ok(());
        }
        let reply = self.coordinator.add_partitions(self.identity.get(), &self.topic, new).await;
        self.has_stray_add.set(self.has_stray_add.get() || reply.unanswered > 0);
        self.result_of(reply, "AddPartitionsToTxn")
    }

    /// Writes batches to an added partition, all in flight at once. `on_ack` gets the index and base offset of each.
    pub async fn send(
        &self,
        partition: i32,
        batches: &[Vec<NewRecord>],
        mut on_ack: impl FnMut(usize, i64),
    ) -> Result<(), Refusal> {
        let mut writer = Producer {
            identity: Some(self.identity.get()),
            transactional_id: Some(self.id.name.clone()),
            next_sequence: self.sequences.borrow().get(&partition).copied().unwrap_or(0),
            version: if self.protocol == Protocol::Kip890 { 12 } else { 11 },
            ..Producer::new(&self.client, &self.topic, partition)
        };
        let batches = Vec::from_iter(batches.iter().map(|records| writer.batch(records)));
        self.sequences.borrow_mut().insert(partition, writer.next_sequence);
        let (is_zombie, request) = (self.has_successor(), format!("Produce to {}-{partition}", self.topic));
        let (mut done, mut retries) = (0, 0);
        while done < batches.len() {
            for outcome in writer.attempt(&batches[done..]).await {
                match outcome {
                    Ok(_) if is_zombie => self.fail_as_zombie("zombie write", &request),
                    Ok(offset) => on_ack(done, offset),
                    Err(Failure::Refused(error)) if !error.is_retriable() => {
                        return Err(self.refusal(error, &request, retries));
                    }
                    Err(_) => {
                        retries += 1;
                        self.client.pause(20, 200).await;
                        break;
                    }
                }
                done += 1;
            }
        }
        Ok(())
    }

    /// Adds a group's offset for a partition of the topic to the transaction.
    pub async fn send_offset(&self, group: &str, partition: i32, offset: i64) -> Result<(), Refusal> {
        let (identity, is_classic) = (self.identity.get(), self.protocol == Protocol::Classic);
        if is_classic {
            let reply = self.coordinator.add_offsets(identity, group).await;
            self.has_stray_add.set(self.has_stray_add.get() || reply.unanswered > 0);
            self.result_of(reply, "AddOffsetsToTxn")?;
        }
        let (is_zombie, of_group) =
            (self.has_successor(), Coordinator::new(&self.client, CoordinatorKind::Group, group));
        let reply =
            of_group.commit_offset(self.protocol, &self.id.name, identity, (&self.topic, partition), offset).await;
        self.has_stray_offset.set(is_classic && reply.unanswered > 0);
        self.result_of(reply, "TxnOffsetCommit")?;
        if is_zombie { self.fail_as_zombie("zombie write", "TxnOffsetCommit") } else { Ok(()) }
    }

    /// Commits or aborts. All other requests of the transaction must have their responses.
    pub async fn end(&self, commits: bool) -> Result<(), Refusal> {
        let (is_zombie, next) = (self.has_successor(), Beginning::now());
        let request = if commits { "EndTxn with a commit" } else { "EndTxn with an abort" };
        let reply = self.coordinator.end(self.protocol, self.identity.get(), commits).await;
        let identity = self.result_of(reply, request).map_err(|refusal| {
            // A producer of KIP-890 may accept the abort that followed its timeout.
            let may_be_timeout = refusal.may_be_timeout && (commits || self.protocol == Protocol::Classic);
            Refusal { may_be_timeout, ..refusal }
        })?;
        if is_zombie {
            self.fail_as_zombie("zombie commit", request);
        }
        self.beginning.set(next);
        self.go_on_as(identity);
        Ok(())
    }

    /// Aborts in a new epoch, which shuts out the requests that are still on their way.
    pub async fn abort_at_once(&self) -> Result<(), Refusal> {
        match self.protocol {
            Protocol::Classic => self.raise_epoch().await,
            Protocol::Kip890 => self.end(false).await,
        }
    }

    /// Tries to go on after a refusal, and judges it. A producer that can go on was not fenced, so its transaction must
    /// have timed out. Returns false if the producer is fenced.
    pub async fn recover(&self, refusal: &Refusal) -> bool {
        let (name, outcome) = (&self.client.name, self.abort_at_once().await);
        match &outcome {
            Ok(()) if refusal.may_be_timeout => report::count("producers that went on after a timeout", 1),
            Ok(()) => report::fail("needless refusal", format_args!("{name} got {}, and could go on", refusal.text)),
            Err(_) if self.id.explain_fence(self.number) => report::count("producers fenced", 1),
            Err(last) => report::fail(
                "needless refusal",
                format_args!("{name} got {} and then {}, but no other has its id", refusal.text, last.text),
            ),
        }
        outcome.is_ok()
    }

    async fn raise_epoch(&self) -> Result<(), Refusal> {
        let (is_zombie, request) = (self.has_successor(), "InitProducerId for a new epoch");
        let reply = self.coordinator.init(Some(self.identity.get()), self.id.timeout).await;
        let identity =
            self.result_of(reply, request).map_err(|refusal| Refusal { may_be_timeout: false, ..refusal })?;
        if is_zombie {
            self.fail_as_zombie("zombie commit", request);
        }
        self.go_on_as(identity);
        Ok(())
    }

    fn go_on_as(&self, identity: Identity) {
        if self.identity.get().0 != identity.0 {
            report::count("producer ids used up", 1);
        }
        if self.identity.replace(identity) != identity {
            self.sequences.take();
            self.has_stray_add.set(false);
            self.has_stray_offset.set(false);
        }
    }

    fn result_of<T>(&self, reply: Reply<T>, request: &str) -> Result<T, Refusal> {
        reply.outcome.map_err(|error| self.refusal(error, request, reply.retries))
    }

    /// Fails the run unless the error is one by which a producer learns of its timeout or of its successor.
    fn refusal(&self, error: ResponseError, request: &str, retries: u32) -> Refusal {
        use ResponseError::*;
        let may_be_timeout = match error {
            ProducerFenced | InvalidProducerEpoch | InvalidTxnState | TransactionAbortable => {
                self.id.may_have_timed_out(self.beginning.get())
            }
            // The InitProducerId requests of others have used up the epochs of two producer ids.
            InvalidProducerIdMapping if self.id.may_be_fenced(self.number) => false,
            _ => fail_fatally(&self.client, error, request),
        };
        let (age, identity) = (machine::now() - self.beginning.get().at, self.identity.get());
        let (error, timeout) = (Failure::Refused(error), self.id.timeout);
        let text = format!("{error} for {request} as {identity:?}, after {age:.3?} of {timeout:?}");
        self.client.tell(&text);
        Refusal { text, may_be_timeout, is_after_retry: retries > 0 }
    }

    fn fail_as_zombie(&self, invariant: &str, request: &str) -> ! {
        let name = &self.client.name;
        report::fail(invariant, format_args!("{name} began {request} after its successor had started, and succeeded"))
    }
}

/// Returns a group's offset once no open transaction has one for the partition, or 0 if the group has none.
pub async fn stable_offset(client: &Rc<Client>, group: &str, topic: &str, partition: i32) -> i64 {
    let reply = Coordinator::new(client, CoordinatorKind::Group, group).fetch_offset(topic, partition).await;
    reply.outcome.unwrap_or_else(|error| fail_fatally(client, error, "OffsetFetch")).max(0)
}

fn fail_fatally(client: &Client, error: ResponseError, request: &str) -> ! {
    report::fail("fatal error", format_args!("{} got {} for {request}", client.name, Failure::Refused(error)))
}
