//! Transactions for workloads that do not judge the coordinator. After a refusal, the caller forgets the producer's
//! identity and begins again.

use crate::clients::client::{Client, CoordinatorKind, Failure, check};
use crate::clients::producer::Producer;
use bytes::Bytes;
use highwater_client::messages::text;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest, TransactionalId};
use kafka_protocol::protocol::Request;
use std::rc::Rc;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const TRANSACTION_TIMEOUT_MS: i32 = 10_000;

impl Producer {
    /// Returns a producer of KIP-890 whose transactional id is the client's name.
    pub fn transactional(client: &Rc<Client>, topic: &str, partition: i32) -> Producer {
        Producer { transactional_id: Some(client.name.clone()), version: 12, ..Producer::new(client, topic, partition) }
    }

    pub async fn begin_transaction(&mut self) -> Result<(), Failure> {
        if self.identity.is_none() {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(TransactionalId(text(&self.client.name))))
                .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
            let given = ask_coordinator(&self.client, &request, |given| given.error_code).await?;
            self.identity = Some((given.producer_id.0, given.producer_epoch));
        }
        self.next_sequence = 0;
        Ok(())
    }

    /// Returns the batch's base offset.
    pub async fn send_in_transaction(&self, batch: Bytes) -> Result<i64, Failure> {
        retry(&self.client, async || self.attempt(std::slice::from_ref(&batch)).await[0]).await
    }

    pub async fn end_transaction(&mut self, commits: bool) -> Result<(), Failure> {
        let (producer_id, epoch) = self.identity.expect("the transaction has begun");
        let request = EndTxnRequest::default()
            .with_transactional_id(TransactionalId(text(&self.client.name)))
            .with_producer_id(producer_id.into())
            .with_producer_epoch(epoch)
            .with_committed(commits);
        let ended = ask_coordinator(&self.client, &request, |ended| ended.error_code).await?;
        self.identity = Some((ended.producer_id.0, ended.producer_epoch));
        Ok(())
    }
}

async fn ask_coordinator<T: Request>(
    client: &Client,
    request: &T,
    error_code: fn(&T::Response) -> i16,
) -> Result<T::Response, Failure> {
    retry(client, async || {
        let coordinator = client.find_coordinator(CoordinatorKind::Transaction, &client.name).await?;
        let response = client.call(coordinator, 5, request, REQUEST_TIMEOUT).await?;
        check(error_code(&response)).map(|()| response)
    })
    .await
}

/// Repeats an attempt until it succeeds, or is refused for good.
async fn retry<T>(client: &Client, attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    loop {
        match attempt().await {
            Err(Failure::Refused(error)) if error.is_retriable() || error == ResponseError::ConcurrentTransactions => {}
            Err(Failure::NoResponse) => {}
            outcome => return outcome,
        }
        client.pause(20, 200).await;
    }
}
