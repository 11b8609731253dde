//! Keeps the fetch sessions of one kind of fetcher, bounded in number, in partitions and in memory.

use super::session::Session;
use crate::errors::Code;
use highwater_budget::{Lease, Pool, Share, pool};
use highwater_ids::BrokerId;
use highwater_metadata::access::principal::Principal;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Session epochs on the wire: a fetch outside of any session, and the first fetch of a new one.
pub(crate) const EPOCH_NONE: i32 = -1;
pub(crate) const EPOCH_FIRST: i32 = 0;

/// A client's session that was unused for this long makes room for a new one. Until then the new fetcher gets no
/// session.
const IDLE_BEFORE_EVICTION: Duration = Duration::from_secs(120);
/// The most sessions in one lane of a follower. It uses one for each durability; restarts and lost answers leave others
/// behind.
const FOLLOWER_SESSIONS_MAX: usize = 3;
/// A full cache repeats a refusal for this long. The search for room looks at every session, and a client that was
/// refused asks again with each fetch.
const REFUSAL_KEPT: Duration = Duration::from_millis(100);
/// The memory of a session without partitions, and that of each partition.
const SESSION_BYTES: usize = 1_024;
const PARTITION_BYTES: usize = 400;

/// A session in the cache. `session` is `None` while a request uses it.
struct CachedSession {
    session: Option<Box<Session>>,
    next_epoch: i32,
    used: Instant,
    partitions: usize,
    by_id: bool,
    follower: Option<(BrokerId, u8)>,
    owner: Option<Principal>,
    lease: Option<Lease>,
}

/// Invariant: `partitions` is the sum over the sessions.
#[derive(Default)]
struct CachedSessions {
    sessions: HashMap<i32, CachedSession>,
    partitions: usize,
    /// When a principal was last refused a session, and the partitions that it asked for. Bound: cleared when it has as
    /// many entries as there are sessions.
    refusals: HashMap<Option<Principal>, (Instant, usize)>,
}

pub struct SessionCache {
    sessions_max: usize,
    partitions_max: usize,
    idle_before_eviction: Duration,
    /// `None` for followers, whose sessions grow only with the replicas of this broker.
    memory: Option<Arc<Pool>>,
    inner: Mutex<CachedSessions>,
}

impl SessionCache {
    pub(crate) fn of_clients(sessions_max: usize, partitions_max: usize) -> Arc<SessionCache> {
        SessionCache::within(pool(Share::FetchSessions), sessions_max, partitions_max)
    }

    fn within(memory: &Arc<Pool>, sessions_max: usize, partitions_max: usize) -> Arc<SessionCache> {
        let cache = Arc::new(Self {
            sessions_max,
            partitions_max: partitions_max.min(memory.capacity() / PARTITION_BYTES),
            idle_before_eviction: IDLE_BEFORE_EVICTION,
            memory: Some(memory.clone()),
            inner: Mutex::default(),
        });
        memory.trim_with(&cache, SessionCache::trim);
        cache
    }

    /// Ends the sessions that were unused for longest, until the rest fits. Their clients go on with full fetches.
    fn trim(&self) {
        let mut inner = self.inner.lock();
        let mut by_age: Vec<_> = inner.sessions.iter().map(|(id, cached)| (cached.used, *id)).collect();
        by_age.sort_unstable();
        let is_over = || self.memory.as_ref().is_some_and(|pool| pool.used() > pool.limit());
        by_age.into_iter().take_while(|_| is_over()).for_each(|(_, id)| inner.remove(id));
    }

    /// A follower always gets a session. If there is no room, the session that was unused for longest goes; a restart
    /// has left it behind.
    pub(crate) fn of_replicas(sessions_max: usize, partitions_max: usize) -> Arc<SessionCache> {
        Arc::new(Self {
            sessions_max,
            partitions_max,
            idle_before_eviction: Duration::ZERO,
            memory: None,
            inner: Mutex::default(),
        })
    }

    /// Whether another principal has opened the session.
    pub(crate) fn is_foreign(&self, id: i32, client: Option<&Principal>) -> bool {
        self.inner.lock().sessions.get(&id).is_some_and(|cached| cached.owner.as_ref() != client)
    }

    /// Takes a session out for one request. It returns to the cache when it is dropped. Each epoch is valid once.
    pub(crate) fn take(
        self: &Arc<Self>,
        id: i32,
        epoch: i32,
        by_id: bool,
        now: Instant,
    ) -> Result<BorrowedSession, Code> {
        let mut inner = self.inner.lock();
        let cached = inner.sessions.get_mut(&id).ok_or(Code::FetchSessionIdNotFound)?;
        if cached.by_id != by_id {
            return Err(Code::FetchSessionTopicIdError);
        }
        if cached.next_epoch != epoch {
            return Err(Code::InvalidFetchSessionEpoch);
        }
        // Another request still uses the session.
        let session = cached.session.take().ok_or(Code::InvalidFetchSessionEpoch)?;
        cached.next_epoch = next_epoch(epoch);
        cached.used = now;
        Ok(BorrowedSession { cache: self.clone(), id, session: Some(session) })
    }

    /// Keeps a new session, if there is room, under an id that `draw` proposes. Returns the id, or 0 if there is no
    /// room.
    pub(crate) fn insert(
        &self,
        session: Box<Session>,
        by_id: bool,
        now: Instant,
        mut draw: impl FnMut() -> i32,
    ) -> i32 {
        let (partitions, follower) = (session.len(), session.follower);
        let mut inner = self.inner.lock();
        if let Some(follower) = follower {
            inner.make_room_for(follower);
        }
        while self.is_full(&inner, partitions) {
            match self.victim(&mut inner, session.owner.as_ref(), partitions, now) {
                Some(id) => inner.remove(id),
                None => return 0,
            }
        }
        let id = loop {
            let id = draw();
            if id > 0 && !inner.sessions.contains_key(&id) {
                break id;
            }
        };
        inner.partitions += partitions;
        let cached = CachedSession {
            owner: session.owner.clone(),
            session: Some(session),
            next_epoch: next_epoch(EPOCH_FIRST),
            used: now,
            partitions,
            by_id,
            follower,
            lease: self.memory.as_ref().map(|pool| pool.charge(session_bytes(partitions))),
        };
        inner.sessions.insert(id, cached);
        id
    }

    /// Returns whether a new session would probably be kept. Removing one old session may not be enough room.
    pub(crate) fn has_room(&self, partitions: usize, owner: Option<&Principal>, now: Instant) -> bool {
        let mut inner = self.inner.lock();
        !self.is_full(&inner, partitions) || self.victim(&mut inner, owner, partitions, now).is_some()
    }

    /// Returns the session that must go from a full cache, or `None` if the new one is refused.
    fn victim(
        &self,
        inner: &mut CachedSessions,
        owner: Option<&Principal>,
        partitions: usize,
        now: Instant,
    ) -> Option<i32> {
        let refusal = inner.refusals.get(&owner.cloned());
        if refusal.is_some_and(|(at, refused)| partitions >= *refused && now < *at + REFUSAL_KEPT) {
            return None;
        }
        let victim = self.evictable(inner, now).or_else(|| self.unfair(inner, owner, (1, partitions)));
        if victim.is_none() {
            if inner.refusals.len() >= self.sessions_max {
                inner.refusals.clear();
            }
            inner.refusals.insert(owner.cloned(), (now, partitions));
        }
        victim
    }

    fn is_full(&self, inner: &CachedSessions, more: usize) -> bool {
        // The pool's limit moves a little all the time, which must not end sessions.
        let lacks_memory = |pool: &Arc<Pool>| pool.available() < session_bytes(more) + pool.limit() / 4;
        self.memory.as_ref().is_some_and(lacks_memory)
            || inner.sessions.len() >= self.sessions_max
            || inner.partitions + more > self.partitions_max
    }

    /// Returns the session that was unused for longest, if that is long enough to remove it.
    fn evictable(&self, inner: &CachedSessions, now: Instant) -> Option<i32> {
        let (id, oldest) = inner.sessions.iter().min_by_key(|(_, cached)| cached.used)?;
        (now.saturating_duration_since(oldest.used) >= self.idle_before_eviction).then_some(*id)
    }

    /// Returns a session of the principal with the largest share of the cache, if that share exceeds the one that `owner`
    /// would have with `more` sessions and partitions. So one principal cannot keep the others out.
    fn unfair(&self, inner: &CachedSessions, owner: Option<&Principal>, more: (usize, usize)) -> Option<i32> {
        let (mut own, mut others) = (more, HashMap::new());
        for cached in inner.sessions.values() {
            let held = if cached.owner.as_ref() == owner { &mut own } else { others.entry(&cached.owner).or_default() };
            *held = (held.0 + 1, held.1 + cached.partitions);
        }
        // The larger of the two fractions, brought to one denominator.
        let share = |(sessions, partitions): (usize, usize)| {
            sessions.saturating_mul(self.partitions_max).max(partitions.saturating_mul(self.sessions_max))
        };
        let (largest, _) =
            others.into_iter().filter(|(_, held)| share(*held) > share(own)).max_by_key(|(_, held)| share(*held))?;
        let sessions = inner.sessions.iter().filter(|(_, cached)| cached.owner == *largest);
        sessions.max_by_key(|(_, cached)| cached.partitions).map(|(id, _)| *id)
    }

    /// Ends a session, if it is there.
    pub(crate) fn remove(&self, id: i32) {
        self.inner.lock().remove(id);
    }

    fn put_back(&self, id: i32, session: Box<Session>) {
        let mut inner = self.inner.lock();
        let CachedSessions { sessions, partitions, .. } = &mut *inner;
        // The session was ended or evicted meanwhile, so it is dropped.
        let Some(cached) = sessions.get_mut(&id) else { return };
        *partitions = *partitions - cached.partitions + session.len();
        cached.partitions = session.len();
        if let Some(lease) = &mut cached.lease {
            lease.resize(session_bytes(session.allocated_entries()));
        }
        cached.session = Some(session);
        while inner.partitions > self.partitions_max
            && let Some(grown) = inner.sessions.get(&id)
        {
            let evicted = self.unfair(&inner, grown.owner.as_ref(), (0, 0)).unwrap_or(id);
            inner.remove(evicted);
        }
    }
}

impl CachedSessions {
    /// Removes a session of a follower that has as many as it may. One with a parked fetch goes last.
    fn make_room_for(&mut self, follower: (BrokerId, u8)) {
        let own = self.sessions.iter().filter(|(_, cached)| cached.follower == Some(follower));
        if own.clone().count() >= FOLLOWER_SESSIONS_MAX
            && let Some((&id, _)) = own.min_by_key(|(_, cached)| (cached.session.is_none(), cached.used))
        {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: i32) {
        if let Some(cached) = self.sessions.remove(&id) {
            self.partitions -= cached.partitions;
        }
    }
}

fn session_bytes(partitions: usize) -> usize {
    SESSION_BYTES + partitions * PARTITION_BYTES
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// A session that a request uses. When it is dropped it returns to its cache, even if the request ends early.
pub(crate) struct BorrowedSession {
    cache: Arc<SessionCache>,
    pub id: i32,
    session: Option<Box<Session>>,
}

impl Deref for BorrowedSession {
    type Target = Session;
    fn deref(&self) -> &Session {
        self.session.as_ref().expect("the session is present until this value is dropped")
    }
}

impl DerefMut for BorrowedSession {
    fn deref_mut(&mut self) -> &mut Session {
        self.session.as_mut().expect("the session is present until this value is dropped")
    }
}

impl Drop for BorrowedSession {
    fn drop(&mut self) {
        if let Some(session) = self.session.take() {
            self.cache.put_back(self.id, session);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::fetch::session::{TopicKey, position};
    use highwater_ids::TopicId;
    use highwater_platform::clock;

    fn session(partitions: i32) -> Box<Session> {
        let mut session = Box::new(Session::default());
        for partition in 0..partitions {
            session.put(TopicKey::Id(TopicId::default()), partition, position(0));
        }
        session
    }

    fn ids(from: i32) -> impl FnMut() -> i32 {
        let mut next = from;
        move || {
            next += 1;
            next - 1
        }
    }

    #[test]
    fn a_follower_that_reconnects_leaves_few_sessions_behind() {
        let (cache, start) = (SessionCache::of_replicas(100, 100), highwater_platform::clock::now());
        let open = |broker, id: i32| {
            let mut session = session(1);
            session.follower = Some((BrokerId(broker), 0));
            cache.insert(session, true, start + Duration::from_secs(id as u64), ids(id))
        };
        open(8, 1);
        let _parked = cache.take(open(9, 2), 1, true, start).unwrap();
        for id in 3..=20 {
            open(9, id);
        }
        let mut kept: Vec<i32> = cache.inner.lock().sessions.keys().copied().collect();
        kept.sort_unstable();
        assert_eq!(kept, [1, 2, 19, 20]);
    }

    #[test]
    fn the_lanes_of_a_follower_do_not_push_out_each_others_sessions() {
        let (cache, now) = (SessionCache::of_replicas(100, 100), clock::now());
        for id in 1..=8 {
            let mut session = session(1);
            session.follower = Some((BrokerId(9), id as u8 % 4));
            cache.insert(session, true, now, ids(id));
        }
        assert_eq!(cache.inner.lock().sessions.len(), 8);
    }

    #[test]
    fn a_full_cache_repeats_a_refusal_without_a_search() {
        let (cache, start) = (SessionCache::of_clients(1, 100), clock::now());
        cache.insert(session(1), true, start, ids(1));
        let refused_at = start + IDLE_BEFORE_EVICTION - REFUSAL_KEPT / 4;
        let times = [refused_at, refused_at + REFUSAL_KEPT / 2, refused_at + REFUSAL_KEPT];
        assert_eq!(times.map(|now| cache.has_room(1, None, now)), [false, false, true]);
    }

    #[test]
    fn each_epoch_is_good_once() {
        let (cache, now) = (SessionCache::of_clients(10, 100), clock::now());
        let id = cache.insert(session(1), true, now, ids(5));
        assert_eq!(id, 5);
        let out = cache.take(id, 1, true, now).unwrap();
        assert_eq!(
            cache.take(id, 2, true, now).err(),
            Some(Code::InvalidFetchSessionEpoch),
            "another request still uses the session"
        );
        drop(out);
        assert_eq!(cache.take(id, 1, true, now).err(), Some(Code::InvalidFetchSessionEpoch));
        assert_eq!(cache.take(id, 2, false, now).err(), Some(Code::FetchSessionTopicIdError));
        assert!(cache.take(id, 2, true, now).is_ok());
        cache.remove(id);
        assert_eq!(cache.take(id, 3, true, now).err(), Some(Code::FetchSessionIdNotFound));
        assert_eq!(next_epoch(i32::MAX), 1, "epoch 0 is kept for new sessions");
    }

    #[test]
    fn a_full_cache_makes_room_only_by_sessions_long_unused() {
        let (cache, start) = (SessionCache::of_clients(2, 100), clock::now());
        let first = cache.insert(session(1), true, start, ids(1));
        let second = cache.insert(session(1), true, start + Duration::from_secs(1), ids(1));
        assert_eq!((first, second), (1, 2), "an id that is taken is not drawn twice");
        let early = start + Duration::from_secs(60);
        assert!(!cache.has_room(1, None, early), "a fetch must not count on a next one");
        assert_eq!(cache.insert(session(1), true, early, ids(3)), 0);
        let later = start + IDLE_BEFORE_EVICTION;
        assert!(cache.has_room(1, None, later));
        assert_eq!(cache.insert(session(1), true, later, ids(3)), 3);
        assert_eq!(
            cache.take(first, 1, true, later).err(),
            Some(Code::FetchSessionIdNotFound),
            "the session that was unused for longest is removed"
        );
        assert!(cache.take(second, 1, true, later).is_ok());
    }

    #[test]
    fn partitions_are_bounded_over_all_sessions() {
        let (cache, now) = (SessionCache::of_clients(10, 10), clock::now());
        let id = cache.insert(session(6), true, now, ids(1));
        assert_eq!(cache.insert(session(5), true, now, ids(2)), 0);
        assert_eq!(cache.insert(session(4), true, now, ids(2)), 2);
        let mut out = cache.take(id, 1, true, now).unwrap();
        out.put(TopicKey::Id(TopicId::default()), 77, position(0));
        drop(out);
        assert_eq!(cache.take(id, 2, true, now).err(), Some(Code::FetchSessionIdNotFound), "it grew too large");
        assert_eq!(cache.insert(session(6), true, now, ids(3)), 3, "a removed session frees its partitions");
    }

    #[test]
    fn a_session_that_ended_while_at_work_does_not_come_back() {
        let (cache, now) = (SessionCache::of_clients(10, 10), clock::now());
        let id = cache.insert(session(6), true, now, ids(1));
        let out = cache.take(id, 1, true, now).unwrap();
        cache.remove(id);
        drop(out);
        assert!(cache.inner.lock().sessions.is_empty());
        assert_eq!(cache.inner.lock().partitions, 0);
    }

    #[test]
    fn a_follower_always_gets_a_session() {
        let (cache, now) = (SessionCache::of_replicas(1, 10), clock::now());
        assert_eq!(cache.insert(session(1), true, now, ids(1)), 1);
        assert_eq!(cache.insert(session(1), true, now, ids(2)), 2);
        assert!(cache.take(1, 1, true, now).is_err());
    }

    #[test]
    fn one_principal_cannot_keep_the_others_out() {
        let now = highwater_platform::clock::now();
        let add = |session: &mut Session, count: i32| {
            for partition in 0..count {
                session.put(TopicKey::Id(TopicId::default()), partition, position(0));
            }
        };
        let open = |cache: &SessionCache, user: &str, partitions: i32, id: i32| {
            let mut session = Box::<Session>::default();
            session.owner = Some(Principal::user(user));
            add(&mut session, partitions);
            cache.insert(session, true, now, || id) == id
        };
        let cache = SessionCache::of_clients(4, 100);
        assert!((1..=4).all(|id| open(&cache, "mallory", 0, id)));
        assert_eq!([5, 6, 7].map(|id| open(&cache, "alice", 1, id)), [true, true, false]);
        assert!(!open(&cache, "mallory", 0, 8));

        let cache = SessionCache::of_clients(4, 100);
        assert!(open(&cache, "alice", 1, 1) && open(&cache, "mallory", 99, 2));
        add(&mut cache.take(1, 1, true, now).unwrap(), 2);
        assert!(cache.take(1, 2, true, now).is_ok() && cache.take(2, 1, true, now).is_err());
    }
}
