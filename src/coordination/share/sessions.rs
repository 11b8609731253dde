//! The share sessions of this broker. A session lists the partitions from which one member fetches here.

use super::error::SessionError;
use super::memory::is_guaranteed;
use highwater_budget::{Lease, Pool};
use highwater_ids::TopicPartition;
use highwater_wire::share::{CLOSE_SESSION, OPEN_SESSION};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The most partitions in all sessions together.
const PARTITIONS_MAX: usize = 1_000_000;
/// The memory of a session besides its names, and that of each of its partitions.
const SESSION_BYTES: usize = 512;
const PARTITION_BYTES: usize = 48;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SessionKey {
    pub group: Arc<str>,
    pub member: Arc<str>,
}

/// A ShareFetch's changes to its session.
pub struct SessionUpdate<'a> {
    pub epoch: i32,
    pub connection: u64,
    pub added: &'a [TopicPartition],
    pub forgotten: &'a [TopicPartition],
}

struct Session {
    next_epoch: i32,
    /// The connection that opened the session. The session ends with it.
    connection: u64,
    partitions: BTreeSet<TopicPartition>,
    fetches: usize,
    memory: Lease,
}

/// Invariant: `partition_count` is the sum over all sessions.
pub(super) struct Sessions {
    sessions: HashMap<SessionKey, Session>,
    sessions_max: usize,
    partition_count: usize,
    pool: Arc<Pool>,
}

impl Sessions {
    pub(crate) fn new(sessions_max: usize, pool: &Arc<Pool>) -> Sessions {
        Sessions { sessions: HashMap::new(), sessions_max, partition_count: 0, pool: pool.clone() }
    }

    pub(crate) fn count(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the connection that opened the member's session, if there is one.
    pub(crate) fn opened_by(&self, key: &SessionKey) -> Option<u64> {
        self.sessions.get(key).map(|session| session.connection)
    }

    /// Returns the partitions to read. Each fetch begins with another one, so that none starves.
    pub(crate) fn fetch(
        &mut self,
        key: &SessionKey,
        update: &SessionUpdate<'_>,
    ) -> Result<Vec<TopicPartition>, SessionError> {
        if update.epoch == OPEN_SESSION {
            self.close(key);
            if self.sessions.len() >= self.sessions_max {
                return Err(SessionError::LimitReached);
            }
            let (connection, partitions) = (update.connection, BTreeSet::new());
            self.sessions.insert(
                key.clone(),
                Session { next_epoch: 1, connection, partitions, fetches: 0, memory: self.pool.charge(0) },
            );
        } else {
            self.advance(key, update.epoch)?;
        }
        if update.epoch == CLOSE_SESSION {
            return Ok(Vec::new());
        }
        let all_bytes = self.sessions.len() * SESSION_BYTES + self.partition_count * PARTITION_BYTES;
        let session = self.sessions.get_mut(key).ok_or(SessionError::NotFound)?;
        let bytes_of =
            |partitions: usize| SESSION_BYTES + key.group.len() + key.member.len() + partitions * PARTITION_BYTES;
        let new = update.added.iter().filter(|id| !session.partitions.contains(id)).count();
        let bytes = bytes_of(session.partitions.len() + new) - session.memory.bytes();
        match if is_guaranteed(all_bytes + bytes, &self.pool) {
            Ok(self.pool.charge(bytes))
        } else {
            self.pool.admit(bytes)
        } {
            Ok(more) => session.memory.merge(more),
            Err(_) => {
                self.close(key);
                return Err(SessionError::LimitReached);
            }
        }
        self.partition_count -= session.partitions.len();
        session.partitions.extend(update.added);
        for forgotten in update.forgotten {
            session.partitions.remove(forgotten);
        }
        self.partition_count += session.partitions.len();
        session.memory.resize(bytes_of(session.partitions.len()));
        if self.partition_count > PARTITIONS_MAX {
            self.close(key);
            return Err(SessionError::LimitReached);
        }
        let mut partitions: Vec<TopicPartition> = session.partitions.iter().copied().collect();
        partitions.rotate_left(session.fetches % session.partitions.len().max(1));
        session.fetches = session.fetches.wrapping_add(1);
        Ok(partitions)
    }

    /// Checks the epoch of a request that opens no session, and counts the request.
    pub(crate) fn advance(&mut self, key: &SessionKey, epoch: i32) -> Result<(), SessionError> {
        if epoch == OPEN_SESSION {
            return Err(SessionError::WrongEpoch);
        }
        let session = self.sessions.get_mut(key).ok_or(SessionError::NotFound)?;
        if epoch == session.next_epoch {
            session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        } else if epoch != CLOSE_SESSION {
            return Err(SessionError::WrongEpoch);
        }
        Ok(())
    }

    pub(crate) fn close(&mut self, key: &SessionKey) {
        if let Some(session) = self.sessions.remove(key) {
            self.sessions.shrink_to(4 * self.sessions.len());
            self.partition_count -= session.partitions.len();
        }
    }

    pub(crate) fn of_connection(&self, connection: u64) -> Vec<SessionKey> {
        let opened = self.sessions.iter().filter(|(_, session)| session.connection == connection);
        opened.map(|(key, _)| key.clone()).collect()
    }

    /// Closes the sessions that a connection opened, and returns their keys.
    pub(crate) fn close_connection(&mut self, connection: u64) -> Vec<SessionKey> {
        let keys = self.of_connection(connection);
        for key in &keys {
            self.close(key);
        }
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_budget::Share;
    use highwater_ids::TopicId;

    fn key(member: &str) -> SessionKey {
        SessionKey { group: "a:b".into(), member: member.into() }
    }

    fn fetch(
        sessions: &mut Sessions,
        member: &str,
        epoch: i32,
        changes: [&[i32]; 2],
    ) -> Result<Vec<i32>, SessionError> {
        let ids = |numbers: &[i32]| numbers.iter().map(|it| TopicPartition::new(TopicId::default(), *it)).collect();
        let [added, forgotten]: [Vec<TopicPartition>; 2] = changes.map(ids);
        let update = SessionUpdate { epoch, connection: 7, added: &added, forgotten: &forgotten };
        Ok(sessions.fetch(&key(member), &update)?.iter().map(|id| id.partition).collect())
    }

    #[test]
    fn a_session_rotates_its_partitions_and_takes_only_the_next_epoch() {
        let sessions = &mut Sessions::new(1, &Pool::new(Share::Queues, 1 << 20));
        assert_eq!(fetch(sessions, "a", 1, [&[0], &[]]), Err(SessionError::NotFound));
        assert_eq!(fetch(sessions, "a", 0, [&[0, 1, 2], &[]]), Ok(vec![0, 1, 2]));
        assert_eq!(fetch(sessions, "a", 2, [&[9], &[]]), Err(SessionError::WrongEpoch));
        assert_eq!(sessions.advance(&key("a"), 0), Err(SessionError::WrongEpoch));
        assert_eq!(sessions.advance(&key("a"), 1), Ok(()));
        assert_eq!(fetch(sessions, "a", 2, [&[3], &[2]]), Ok(vec![1, 3, 0]));
        assert_eq!(fetch(sessions, "a", -1, [&[], &[]]), Ok(vec![]));
    }

    #[test]
    fn a_closed_connection_makes_room_for_another_session() {
        let sessions = &mut Sessions::new(1, &Pool::new(Share::Queues, 1 << 20));
        for _ in 0..2 {
            assert_eq!(fetch(sessions, "a", 0, [&[0], &[]]), Ok(vec![0]));
        }
        assert_eq!(fetch(sessions, "b", 0, [&[0], &[]]), Err(SessionError::LimitReached));
        assert_eq!(sessions.close_connection(8), []);
        assert_eq!(sessions.close_connection(7), [key("a")]);
        assert_eq!(sessions.partition_count, 0);
        assert_eq!(fetch(sessions, "b", 0, [&[0], &[]]), Ok(vec![0]));
    }

    #[test]
    fn stored_states_cannot_keep_all_sessions_out() {
        let pool = Pool::new(Share::Queues, 1 << 20);
        let _states = pool.charge(9 << 20);
        assert_eq!(fetch(&mut Sessions::new(9, &pool), "a", 0, [&[0], &[]]), Ok(vec![0]));
    }

    #[test]
    fn a_full_pool_refuses_only_new_sessions() {
        let pool = Pool::new(Share::Queues, 1_000);
        let sessions = &mut Sessions::new(9, &pool);
        assert_eq!(fetch(sessions, "a", 0, [&[0], &[]]), Ok(vec![0]));
        assert_eq!(fetch(sessions, "b", 0, [&[0], &[]]), Err(SessionError::LimitReached));
        pool.fix_limit(0);
        assert_eq!(fetch(sessions, "a", 1, [&[0], &[]]), Ok(vec![0]));
        sessions.close_connection(7);
        assert_eq!(pool.used(), 0);
    }
}
