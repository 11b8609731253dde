//! The course of the workload: one shift through the faults, and then the events that the seed chooses.

use super::setup::Crossing;
use super::shift::Shift;
use super::{recovery, rollback, takeover};
use crate::run::{Phase, Run};
use crate::{checks, machine};
use futures::future::OptionFuture;
use std::rc::Rc;

pub async fn play(run: Rc<Run>) {
    let (mut chance, mut is_older) = (machine::stream("crossing"), rollback::begins_older(&run.plan));
    let crossing = Crossing::prepare(&run, &mut chance).await;
    run.prepared().await;

    let shift = Shift::start(&crossing, &run.cluster);
    OptionFuture::from(is_older.then(|| rollback::upgrade(&crossing, &mut chance))).await;
    run.reaches(Phase::Stopping).await;
    shift.complete().await;
    let copied = OptionFuture::from(crossing.mirror().map(|mirror| takeover::compare(&crossing, mirror))).await;
    run.finale().await;

    if is_older {
        let shift = Shift::start(&crossing, &run.cluster);
        rollback::roll_back(&crossing).await;
        if chance.one_in(3) {
            rollback::finalize(&crossing).await;
            is_older = false;
        }
        shift.complete().await;
    }
    let is_recovered = chance.one_in(2);
    if is_recovered {
        recovery::lose_and_recover(&crossing, &mut chance).await;
    }
    // A recovery finalizes the upgrade.
    let tries_rollback = (is_recovered || !is_older) && chance.one_in(3);
    if is_recovered || tries_rollback {
        let shift = Shift::start(&crossing, &run.cluster);
        OptionFuture::from(tries_rollback.then(|| rollback::expect_refusal(&crossing, &mut chance))).await;
        shift.client("clock").pause(500, 1_500).await;
        shift.complete().await;
        checks::agreement(&run.cluster).await;
    }
    if let Some((mirror, copied)) = crossing.mirror().zip(copied).filter(|_| !chance.one_in(4)) {
        takeover::take_over(&crossing, mirror, copied, is_recovered, &mut chance).await;
        let shift = Shift::start(&crossing, mirror);
        shift.client("clock").pause(500, 1_500).await;
        shift.complete().await;
        checks::agreement(mirror).await;
    }
}
