//! The producer of the transactional topic. It may be stopped at any point, so a cut-over meets open transactions.

use super::ledger::Commit;
use super::writer::Writer;
use crate::clients::client::Client;
use crate::clients::transactional::{Protocol, Refusal, TransactionalId, TransactionalProducer};
use crate::report;
use crate::run::{Progress, Run};
use chaos_checker::history::Value;
use std::rc::Rc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Commits and aborts for ever, with the client's name as the transactional id.
pub async fn write(writer: Rc<Writer>, client: Rc<Client>, run: Rc<Run>, progress: Rc<Progress>) {
    let id = TransactionalId::new(client.name.clone(), TIMEOUT, &run.plan);
    let protocol = *client.chance().choose(&[Protocol::Classic, Protocol::Kip890]);
    loop {
        let producer = TransactionalProducer::start(&client.cluster, &id, protocol, writer.ledger.topic).await;
        loop {
            match transact(&writer, &producer).await {
                Ok(()) => progress.made(),
                Err(refusal) if producer.recover(&refusal).await => {}
                Err(_) => break,
            }
            client.pause(0, 800).await;
        }
    }
}

async fn transact(writer: &Writer, producer: &TransactionalProducer) -> Result<(), Refusal> {
    let (ledger, client, mut offsets) = (&writer.ledger, &producer.client, Vec::new());
    producer.begin().await?;
    producer.add([ledger.partition]).await?;
    for _ in 0..2 {
        let content = writer.next_content(client);
        let on_ack = |_, offset: i64| offsets.extend((offset >= 0).then(|| (offset, content.clone())));
        producer.send(ledger.partition, &[vec![(None, content.1.map(Value::payload))]], on_ack).await?;
        client.pause(0, 200).await;
    }
    for (offset, content) in &offsets {
        ledger.note(&client.name, *offset, content.clone());
        ledger.acked_end.set(ledger.acked_end.get().max(offset + 1));
    }
    // A duplicate may be acknowledged without its offset, which readers could not be checked against.
    if offsets.len() < 2 || client.chance().one_in(4) {
        return producer.end(false).await;
    }
    let note = |commit| ledger.commits.borrow_mut().extend(offsets.iter().map(|(offset, _)| (*offset, commit)));
    note(Commit::Unknown);
    producer.end(true).await?;
    note(Commit::Done);
    report::count("transactions committed beside a link", 1);
    Ok(())
}
