//! A second cluster is restored from the bucket of one that still runs, or comes back. The first may claim it again.

use super::commands::{self, REPEATING_MAX, call};
use super::deposal::{Absence, LAST_STEPS_MAX, Silence, check_owners, depose};
use super::site::Site;
use super::{load, readers, restore, unrest, writer};
use crate::checks;
use crate::clients::client::Client;
use crate::clients::producer::Producer;
use crate::machine;
use crate::report::{self, fail};
use crate::run::within;
use chaos_checker::chance::Random;
use highwater_proto::admin::{TakeBucketRequest, TakeBucketResponse};
use std::cell::Cell;
use std::rc::Rc;

pub async fn play(first: &Rc<Site>, chance: &mut Random) {
    let (absence, has_lost) = (Absence::choose(chance), Cell::new(false));
    let taking = async {
        let (second, slower_operator) = restore::restore(first, "rival", &first.url, false).await;
        slower_operator.await;
        has_lost.set(true);
        second
    };
    let writing = write(first, "former-owner", |_| has_lost.get());
    let ((second, silence), ()) = futures::join!(depose(first, absence, taking), writing);
    write(first, "deposed", |rounds| rounds == 3).await;
    if chance.one_in(3) {
        restore::go_on(&second, async {}).await;
        silence.check();
        claim_too_late(first, silence).await;
    } else {
        claim_back(first, &second, silence, chance).await;
    }
}

/// The second cluster's deletions are on hold, so the first gets its bucket back without a loss.
async fn claim_back(first: &Rc<Site>, second: &Rc<Site>, silence: Silence<'_>, chance: &mut Random) {
    let (client, shared_end) = (second.client("syncer"), second.partitions[0].ledger.borrow().acked_end);
    write(second, "usurper", |rounds| rounds == 3).await;
    within(REPEATING_MAX, "no sync succeeded", async || commands::sync(second, &client).await).await;
    let client = first.client("claimer");
    let outlook = within(REPEATING_MAX, "no dry run succeeded", async || claim(first, &client, true).await).await;
    let (topic, end) = (&second.partitions[0].topic, second.partitions[0].ledger.borrow().acked_end);
    let is_named =
        |offset| outlook.discarded.iter().any(|it| it.topic == *topic && (it.start..it.end).contains(&offset));
    if outlook.is_claimed || !outlook.refusal.is_empty() || !(shared_end..end).all(is_named) {
        fail("false claim", format_args!("the other cluster has uploaded {shared_end}..{end}, but {outlook:?}"));
    }
    silence.check();
    check_owners(first, 2);

    let absence = Absence::choose(chance);
    first.is_stopping.set(false);
    // The other cluster keeps the bucket if it writes a checkpoint before this one does.
    let claiming = within(REPEATING_MAX, "the bucket was not claimed", async || {
        claim(first, &client, false).await?;
        commands::sync(first, &client).await
    });
    let (_, silence) =
        depose(second, absence, async { futures::join!(claiming, unrest::disturb(first, chance)) }).await;
    first.is_stopping.set(true);
    futures::join!(write(second, "deposed", |rounds| rounds == 3), write(first, "owner", |rounds| rounds == 3));
    load::check_at_rest(first).await;
    silence.check();
    check_owners(first, 3);
    checks::clean_stop(&second.cluster).await;
    report::count("buckets claimed back", 1);
}

/// The second cluster has collected its garbage. A claim must be refused, unless the bucket still has all records.
async fn claim_too_late(first: &Site, silence: Silence<'_>) {
    let client = first.client("claimer");
    let outlook = within(REPEATING_MAX, "no dry run succeeded", async || claim(first, &client, true).await).await;
    match claim(first, &client, false).await {
        Ok(_) if outlook.missing.is_empty() => {
            readers::read_back(first, &client, &first.partitions[0]).await;
        }
        Err(why) if !outlook.missing.is_empty() && why.contains("--accept-loss") => {
            machine::sleep(LAST_STEPS_MAX).await;
            silence.check();
            check_owners(first, 2);
            report::count("claims refused", 1);
        }
        outcome => fail("false claim", format_args!("the claim got {outcome:?}, after {outlook:?}")),
    }
}

async fn claim(site: &Site, client: &Client, dry_run: bool) -> Result<TakeBucketResponse, String> {
    let request = TakeBucketRequest { dry_run, accept_loss: false };
    let mut messages = call(site, client, "tier claim", async |mut tier| tier.take_bucket(request).await).await?;
    messages.pop().ok_or("the call ended early".into())
}

/// Writes to the first partition until `is_done` says so. That gets the number of rounds.
async fn write(site: &Site, role: &str, is_done: impl Fn(usize) -> bool) {
    let (client, partition) = (site.client(role), &site.partitions[0]);
    let (mut producer, mut end) = (Producer::idempotent(&client, &partition.topic, 0).await, 0);
    for round in (0..).take_while(|round| !is_done(*round)) {
        client.pause(0, if round < 3 { 300 } else { 3_000 }).await;
        writer::write_round(&mut producer, partition, &mut end).await;
    }
}
