//! An ordered map for the many groups that have one member or one topic. A `BTreeMap` takes room for eleven entries
//! with its first, and keeps that when it is emptied.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Index;

const FEW_MAX: usize = 8;

/// Invariant: `few` is sorted, and at least one of the two parts is empty.
#[derive(Clone, Debug)]
pub(crate) struct SmallMap<K, V> {
    few: Box<[(K, V)]>,
    many: BTreeMap<K, V>,
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        SmallMap { few: Box::default(), many: BTreeMap::new() }
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.few.len() + self.many.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.few.iter().find(|(own, _)| own.borrow() == key).map(|(_, value)| value).or_else(|| self.many.get(key))
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match self.few.iter().position(|(own, _)| own.borrow() == key) {
            Some(index) => Some(&mut self.few[index].1),
            None => self.many.get_mut(key),
        }
    }

    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub(crate) fn get_or_insert(&mut self, key: &K, value: V) -> &mut V
    where
        K: Clone,
    {
        if !self.contains_key(key) {
            self.insert(key.clone(), value);
        }
        self.get_mut(key).expect("the key was just inserted")
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let index = match self.few.binary_search_by(|(own, _)| own.cmp(&key)) {
            Ok(index) => return Some(std::mem::replace(&mut self.few[index].1, value)),
            Err(index) => index,
        };
        let mut few = std::mem::take(&mut self.few).into_vec();
        if few.len() == FEW_MAX || !self.many.is_empty() {
            self.many.extend(few);
            return self.many.insert(key, value);
        }
        few.reserve_exact(1);
        few.insert(index, (key, value));
        self.few = few.into();
        None
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if let Some(removed) = self.many.remove(key) {
            if self.many.len() <= FEW_MAX / 2 {
                self.few = std::mem::take(&mut self.many).into_iter().collect();
            }
            return Some(removed);
        }
        let index = self.few.iter().position(|(own, _)| own.borrow() == key)?;
        let mut few = std::mem::take(&mut self.few).into_vec();
        let (_, removed) = few.remove(index);
        self.few = few.into();
        Some(removed)
    }

    /// Returns the first key that is not below `key`.
    pub(crate) fn key_from(&self, key: &K) -> Option<&K> {
        self.few.iter().map(|(own, _)| own).find(|own| *own >= key).or_else(|| Some(self.many.range(key..).next()?.0))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.few.iter().map(|(key, value)| (key, value)).chain(&self.many)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.few.iter_mut().map(|(key, value)| (&*key, value)).chain(&mut self.many)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub(crate) fn into_entries(self) -> impl Iterator<Item = (K, V)> {
        self.few.into_iter().chain(self.many)
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SmallMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_btree_map(steps in proptest::collection::vec((0..14u8, any::<Option<u8>>()), 0..200)) {
            let (mut map, mut model) = (SmallMap::default(), BTreeMap::new());
            for (key, value) in steps {
                match value {
                    Some(value) => assert_eq!(map.insert(key, value), model.insert(key, value)),
                    None => assert_eq!(map.remove(&key), model.remove(&key)),
                }
                assert!(map.iter().eq(&model) && map.len() == model.len());
                assert_eq!(map.get_mut(&7), model.get_mut(&7));
                assert_eq!(map.key_from(&key), model.keys().find(|own| **own >= key));
            }
        }
    }
}
