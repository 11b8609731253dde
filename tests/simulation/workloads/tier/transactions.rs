//! A transactional producer whose transactions span several segments of one partition.
//!
//! The workload `transactions` judges the coordinator. So this producer only begins again when it is refused.

use super::ledger::records_of;
use super::site::{Partition, Site};
use super::writer::{PROGRESS_MAX, new_rows};
use crate::clients::client::{Client, CoordinatorKind, Failure, check};
use crate::clients::producer::Producer;
use crate::report;
use crate::run::Needs;
use chaos_checker::history::table::Fate;
use highwater_client::messages::text;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest, TransactionalId};
use kafka_protocol::protocol::Request;
use std::rc::Rc;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const TRANSACTION_TIMEOUT_MS: i32 = 10_000;

/// Writes transactions until the site stops.
pub async fn write(site: &Site, client: &Rc<Client>, partition: &Partition) {
    let progress =
        site.run.progress(format_args!("transactions of {}", client.name), Needs::Transactions, PROGRESS_MAX);
    let mut producer = Producer {
        transactional_id: Some(client.name.clone()),
        version: 12,
        ..Producer::new(client, &partition.topic, partition.id.partition)
    };
    while !site.is_stopping.get() {
        match transact(&mut producer, partition).await {
            Ok(()) => progress.made(),
            Err(failure) => {
                client.tell(format_args!("begins again after {failure}"));
                producer.identity = None;
            }
        }
        client.pause(20, 600).await;
    }
}

async fn transact(producer: &mut Producer, partition: &Partition) -> Result<(), Failure> {
    let (client, id) = (producer.client.clone(), TransactionalId(text(&producer.client.name)));
    let (producer_id, epoch) = match producer.identity {
        Some(identity) => identity,
        None => {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(id.clone()))
                .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
            let given = ask_coordinator(&client, &request, |given| given.error_code).await?;
            (given.producer_id.0, given.producer_epoch)
        }
    };
    (producer.identity, producer.next_sequence) = (Some((producer_id, epoch)), 0);
    let (batches, mut written) = (client.chance().between(1, 6), Vec::new());
    for _ in 0..batches {
        let rows = new_rows(&client, partition, Fate::Aborted);
        let batch = [producer.batch(&records_of(&rows))];
        let base = retry(&client, async || producer.attempt(&batch).await[0]).await?;
        partition.ledger.borrow_mut().acknowledge(&client.name, base, &rows);
        written.extend(rows);
        client.pause(0, 300).await;
    }
    let commits = !client.chance().one_in(3);
    let request = EndTxnRequest::default()
        .with_transactional_id(id)
        .with_producer_id(producer_id.into())
        .with_producer_epoch(epoch)
        .with_committed(commits);
    written.retain(|_| commits);
    partition.ledger.borrow_mut().set_fate(&written, Fate::Unknown);
    let ended = ask_coordinator(&client, &request, |ended| ended.error_code).await?;
    partition.ledger.borrow_mut().set_fate(&written, Fate::Committed);
    producer.identity = Some((ended.producer_id.0, ended.producer_epoch));
    report::count("tiered transactions", 1);
    Ok(())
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
