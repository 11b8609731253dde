//! A worker consumes one partition, with one producer after another.

use super::expiry;
use super::shared::{PROGRESS_MAX, Shared, TOPIC, group_of};
use super::transaction::{Ending, Transaction};
use crate::clients::transactional::{TransactionalId, TransactionalProducer, stable_offset};
use crate::run::{Needs, Phase, Progress};
use crate::{machine, report};
use futures::future::{Either, join_all, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The reason why a producer has ended.
#[derive(PartialEq, Eq)]
enum Exit {
    Stopped,
    Fenced,
    /// The producer has left its transaction open, and no successor will end it.
    Died,
}

/// Runs until the run stops and all producers of the worker have ended.
pub async fn work(shared: &Rc<Shared>, partition: i32) {
    let run = &shared.run;
    let mut chance = machine::stream(&format!("txn-worker-{partition}"));
    let progress = run.progress(
        format_args!("commits of the transactional worker {partition}"),
        Needs::Transactions,
        PROGRESS_MAX,
    );
    let new_id = |count: usize| TransactionalId::new(format!("txn-{partition}.{count}"), shared.timeout, &run.plan);
    let (mut id, mut zombies) = (new_id(0), Vec::new());
    let life_ms_max = *chance.choose(&[4_000, 15_000, 60_000]);
    for count in 1.. {
        // An id changes its protocol when its application is upgraded or rolled back.
        let protocol = *chance.choose(expiry::protocols(shared));
        shared.ids.borrow_mut().insert(id.name.clone(), machine::now());
        let (own, own_id, progress, (on_start, started)) =
            (shared.clone(), id.clone(), progress.clone(), oneshot::channel());
        let mut exit = Box::pin(run.spawn_client(count + partition as usize, async move {
            let producer = TransactionalProducer::start_impolite(&own.run.cluster, &own_id, protocol, TOPIC).await;
            let _ = on_start.send(());
            produce(&own, &own_id, &producer, partition, &progress).await
        }));
        let _ = started.await;

        let life = machine::sleep(Duration::from_millis(chance.between(100, life_ms_max)));
        let exit = match select(&mut exit, pin!(life)).await {
            Either::Left((exit, _)) => exit,
            Either::Right(_) if run.phase() > Phase::Faults => exit.await,
            Either::Right(_) => {
                report::count("transactional ids taken over", 1);
                zombies.push(exit);
                continue;
            }
        };
        match exit {
            Exit::Stopped => break,
            Exit::Fenced => {}
            Exit::Died => id = new_id(count),
        }
    }
    join_all(zombies).await;
}

async fn produce(
    shared: &Shared,
    id: &Rc<TransactionalId>,
    producer: &TransactionalProducer,
    partition: i32,
    progress: &Progress,
) -> Exit {
    let client = &producer.client;
    let pause_max_ms = *client.chance().choose(&[200, 400, 800]);
    let mut known_position = None;
    while !shared.run.is_stopping() {
        let position = match known_position.take() {
            Some(position) => position,
            None => stable_offset(client, &group_of(partition), TOPIC, partition).await,
        };
        let transaction = Transaction::begin(shared, id, producer, partition, position);
        match transaction.play().await {
            Ok(Ending::Commit | Ending::LateCommit) => {
                progress.made();
                known_position = (!client.chance().one_in(3)).then_some(transaction.next_position);
            }
            Ok(Ending::Abort | Ending::AbortAtOnce | Ending::AbortWithStragglers) => {}
            Ok(Ending::Death) => {
                client.tell("dies, and leaves its transaction open");
                client.disconnect();
                report::count("transactions left open", 1);
                return Exit::Died;
            }
            Err(refusal) => {
                transaction.note_error(&refusal);
                if !producer.recover(&refusal).await {
                    return Exit::Fenced;
                }
            }
        }
        drop(transaction);
        expiry::rest_now_and_then(shared, id, client).await;
        // Some transactions begin while the markers of the one before are on their way.
        if !client.chance().one_in(3) {
            client.pause(0, pause_max_ms).await;
        }
    }
    Exit::Stopped
}
