//! Forgets idle producers before their expiry while the node's memory for producers is short, the oldest first. So
//! only active producers can keep a new one out.

use super::registry::PartitionRegistry;
use highwater_budget::{Pool, Share, pool};
use highwater_platform::{clock, threads};
use std::sync::Arc;
use std::time::Duration;

/// A producer is active for this long after its last batch, because it may still repeat that batch. By default
/// librdkafka gives up after five minutes, and Java's client after two.
const ACTIVE_MS: i64 = 300_000;
/// The first pass forgets the producers that were silent for 2⁸ times as long, which is nearly a day.
const HALVINGS: u32 = 8;
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn forget(registry: Arc<PartitionRegistry>) {
    let pool = pool(Share::Producers);
    loop {
        tokio::time::sleep(INTERVAL).await;
        if is_short(pool) {
            let (partitions, now_ms) = (registry.all(), clock::wall_ms());
            let expire = move |silence_ms| partitions.iter().for_each(|it| it.expire_producers(now_ms, silence_ms));
            let _done = threads::spawn_blocking(move || make_room(pool, expire)).await;
        }
    }
}

/// Calls `expire` with ever shorter times of silence, in milliseconds, until the pool has room.
pub(super) fn make_room(pool: &Pool, expire: impl FnMut(i64)) {
    (0..=HALVINGS).rev().map(|halvings| ACTIVE_MS << halvings).take_while(|_| is_short(pool)).for_each(expire);
}

fn is_short(pool: &Pool) -> bool {
    pool.available() < pool.limit() / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_producers_make_room_and_active_ones_never_do() {
        let survivors = |silent_minutes: [i64; 4]| {
            let pool = Pool::new(Share::Producers, 400);
            let mut producers = Vec::from(silent_minutes.map(|minutes| (minutes, pool.charge(100))));
            make_room(&pool, |silence_ms| producers.retain(|(minutes, _)| minutes * 60_000 <= silence_ms));
            Vec::from_iter(producers.iter().map(|(minutes, _)| *minutes))
        };
        assert_eq!(survivors([1, 6, 60, 600]), [1, 6, 60]);
        assert_eq!(survivors([1, 2, 4, 6]), [1, 2, 4]);
        assert_eq!(survivors([0, 1, 2, 4]), [0, 1, 2, 4]);
    }
}
