//! Transactions of KIP-890 in one partition, for workloads that need no more. After a refusal, the caller forgets the
//! producer's identity and begins again. The run fails unless a timeout or a late InitProducerId explains the refusal.

use super::id::{Tenure, TransactionalId};
use super::requests::{Coordinator, Protocol};
use crate::clients::client::{Client, CoordinatorKind, Failure};
use crate::clients::producer::Producer;
use crate::{machine, report};
use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use std::rc::Rc;
use std::time::Duration;

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);

impl Producer {
    /// Returns a producer whose transactional id is the client's name.
    pub fn transactional(client: &Rc<Client>, topic: &str, partition: i32) -> Producer {
        Producer { transactional_id: Some(client.name.clone()), version: 12, ..Producer::new(client, topic, partition) }
    }

    pub async fn begin_transaction(&mut self) -> Result<(), Failure> {
        if self.identity.is_none() {
            let (name, cluster) = (self.client.name.clone(), &self.client.cluster);
            let new_id = || TransactionalId::with_configs(name, TRANSACTION_TIMEOUT, &cluster.shape.configs);
            let tenure = Tenure::begin(&self.tenure.as_ref().map_or_else(new_id, |former| former.id.clone()), cluster);
            let reply = self.coordinator().init(None, TRANSACTION_TIMEOUT).await;
            tenure.note_granted(reply.strays);
            self.tenure = Some(Rc::new(tenure));
            self.identity = Some(reply.outcome.map_err(|error| self.judge(error, "InitProducerId"))?);
        }
        self.tenure.iter().for_each(|tenure| tenure.began_at.set(machine::now()));
        self.next_sequence = 0;
        Ok(())
    }

    /// Returns the batch's base offset.
    pub async fn send_in_transaction(&self, batch: Bytes) -> Result<i64, Failure> {
        loop {
            match self.attempt(std::slice::from_ref(&batch)).await[0] {
                Ok(base) => return Ok(base),
                Err(Failure::Refused(error)) if !error.is_retriable() => return Err(self.judge(error, "Produce")),
                Err(_) => self.client.pause(20, 200).await,
            }
        }
    }

    pub async fn end_transaction(&mut self, commits: bool) -> Result<(), Failure> {
        let identity = self.identity.expect("the transaction has begun");
        let reply = self.coordinator().end(Protocol::Kip890, identity, commits).await;
        self.identity = Some(reply.outcome.map_err(|error| self.judge(error, "EndTxn"))?);
        Ok(())
    }

    fn coordinator(&self) -> Coordinator {
        Coordinator::new(&self.client, CoordinatorKind::Transaction, &self.client.name, None)
    }

    fn judge(&self, error: ResponseError, request: &str) -> Failure {
        let (tenure, failure) = (self.tenure.as_ref().expect("the transaction has begun"), Failure::Refused(error));
        match tenure.cause_of(error, request) {
            Some(cause) => cause.count(),
            None if tenure.explain_fence() => {}
            None => {
                let (name, age) = (&self.client.name, machine::now() - tenure.began_at.get());
                report::fail("needless refusal", format_args!("{name} got {failure} for {request}, after {age:.3?}"))
            }
        }
        failure
    }
}
