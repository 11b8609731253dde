//! A transactional producer whose transactions span several segments of one partition.
//!
//! The workload `transactions` judges the coordinator. So this producer only begins again when it is refused.

use super::ledger::records_of;
use super::site::{Partition, Site};
use super::writer::new_rows;
use crate::clients::client::{Client, Failure};
use crate::clients::producer::Producer;
use crate::report;
use crate::run::Needs;
use chaos_checker::history::table::Fate;
use std::rc::Rc;

/// Writes transactions until the site stops.
pub async fn write(site: &Site, client: &Rc<Client>, partition: &Partition) {
    let progress = site.progress(partition, client, Needs::Transactions);
    let mut producer = Producer::transactional(client, &partition.topic, partition.id.partition);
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
    let client = producer.client.clone();
    producer.begin_transaction().await?;
    let (batches, mut written) = (client.chance().between(1, 6), Vec::new());
    for _ in 0..batches {
        let rows = new_rows(&client, partition, Fate::Aborted);
        let batch = producer.batch(&records_of(&rows));
        let base = producer.send_in_transaction(batch).await?;
        partition.ledger.borrow_mut().acknowledge(&client.name, base, &rows);
        written.extend(rows);
        client.pause(0, 300).await;
    }
    let commits = !client.chance().one_in(3);
    written.retain(|_| commits);
    partition.ledger.borrow_mut().set_fate(&written, Fate::Unknown);
    producer.end_transaction(commits).await?;
    partition.ledger.borrow_mut().set_fate(&written, Fate::Committed);
    report::count("tiered transactions", 1);
    Ok(())
}
