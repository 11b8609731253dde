//! An ascending list of items that each cover a range of offsets. Pure.
//!
//! An ordered group looks up each of its records about twenty times. Short vectors suit that better than a
//! `BTreeMap`: a found item changes without a second search, and the items of one state need no tree of their own.

use highwater_ids::Offset;
use std::ops::Range;

/// The items in a piece. Only a list's single piece may have fewer.
const PIECE_ITEMS: Range<usize> = 12..32;
const TAGS: usize = 2;

pub(crate) trait Item {
    fn offsets(&self) -> &Range<Offset>;

    fn offsets_mut(&mut self) -> &mut Range<Offset>;

    /// Returns a number below `TAGS` by which [`RangeList::tagged`] finds the item.
    fn tag(&self) -> Option<usize>;
}

/// The place of an item, until the list's next change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    piece: usize,
    index: usize,
}

/// Invariants: the ranges are not empty and do not overlap; no piece is empty; `ends` has the end of each piece.
#[derive(Debug)]
pub(crate) struct RangeList<T> {
    pieces: Vec<Piece<T>>,
    ends: Vec<Offset>,
    len: usize,
}

#[derive(Debug)]
struct Piece<T> {
    items: Vec<T>,
    /// Counts the items with each tag.
    tagged: [usize; TAGS],
}

impl<T> Default for RangeList<T> {
    fn default() -> RangeList<T> {
        RangeList { pieces: Vec::new(), ends: Vec::new(), len: 0 }
    }
}

impl<T: Item> RangeList<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the first item that ends above `offset`.
    pub(crate) fn find(&self, offset: Offset) -> Option<(Place, &T)> {
        let piece = self.ends.partition_point(|end| *end <= offset);
        let items = &self.pieces.get(piece)?.items;
        let index = items.partition_point(|item| item.offsets().end <= offset);
        Some((Place { piece, index }, &items[index]))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.pieces.iter().flat_map(|piece| &piece.items)
    }

    /// Returns the items that end above `offset`.
    pub(crate) fn from(&self, offset: Offset) -> impl Iterator<Item = &T> {
        self.slices_from(offset).flat_map(|(_, items)| items)
    }

    /// Returns those of them that have the tag. It passes pieces without any in one step.
    pub(crate) fn tagged(&self, tag: usize, offset: Offset) -> impl Iterator<Item = &T> {
        let slices = self.slices_from(offset).filter(move |(piece, _)| piece.tagged[tag] > 0);
        slices.flat_map(|(_, items)| items).filter(move |item| item.tag() == Some(tag))
    }

    pub(crate) fn insert(&mut self, item: T) {
        let place = match (self.find(item.offsets().start), self.pieces.last()) {
            (Some((place, next)), _) => {
                assert!(item.offsets().end <= next.offsets().start, "a record has one state");
                place
            }
            (None, Some(last)) => Place { piece: self.pieces.len() - 1, index: last.items.len() },
            (None, None) => {
                self.len = 1;
                return self.add_piece(0, vec![item]);
            }
        };
        let piece = &mut self.pieces[place.piece];
        item.tag().into_iter().for_each(|tag| piece.tagged[tag] += 1);
        piece.items.insert(place.index, item);
        self.len += 1;
        self.tidy(place.piece);
    }

    pub(crate) fn remove(&mut self, place: Place) -> T {
        let piece = &mut self.pieces[place.piece];
        let item = piece.items.remove(place.index);
        item.tag().into_iter().for_each(|tag| piece.tagged[tag] -= 1);
        self.len -= 1;
        self.tidy(place.piece);
        item
    }

    /// The item must not reach into the next one afterwards.
    pub(crate) fn set_end(&mut self, place: Place, end: Offset) {
        self.pieces[place.piece].items[place.index].offsets_mut().end = end;
        self.tidy(place.piece);
    }

    fn slices_from(&self, offset: Offset) -> impl Iterator<Item = (&Piece<T>, &[T])> {
        let Place { piece, mut index } =
            self.find(offset).map_or(Place { piece: self.pieces.len(), index: 0 }, |it| it.0);
        self.pieces[piece..].iter().map(move |piece| (piece, &piece.items[std::mem::take(&mut index)..]))
    }

    /// Restores the invariants after a change of one piece.
    fn tidy(&mut self, piece: usize) {
        let (items, is_single) = (&self.pieces[piece].items, self.pieces.len() == 1);
        let (first, mut items) = match items.last() {
            None => return *self = RangeList::default(),
            Some(_) if items.len() < PIECE_ITEMS.start && !is_single => {
                let first = piece.saturating_sub(1);
                (first, [self.take_piece(first), self.take_piece(first)].into_iter().flatten().collect())
            }
            Some(_) if items.len() >= PIECE_ITEMS.end => (piece, self.take_piece(piece)),
            Some(last) => return self.ends[piece] = last.offsets().end,
        };
        if items.len() >= PIECE_ITEMS.end {
            self.add_piece(first, items.split_off(items.len() / 2));
        }
        self.add_piece(first, items);
    }

    fn take_piece(&mut self, piece: usize) -> Vec<T> {
        if self.ends.capacity() > 4 * self.ends.len() {
            self.ends.shrink_to_fit();
            self.pieces.shrink_to_fit();
        }
        self.ends.remove(piece);
        self.pieces.remove(piece).items
    }

    fn add_piece(&mut self, piece: usize, mut items: Vec<T>) {
        if items.len() >= PIECE_ITEMS.start {
            // Doubling would make room for items that the piece never gets.
            items.shrink_to(PIECE_ITEMS.end);
            items.reserve_exact(PIECE_ITEMS.end - items.len());
        }
        let tagged = std::array::from_fn(|tag| items.iter().filter(|item| item.tag() == Some(tag)).count());
        self.ends.insert(piece, items[items.len() - 1].offsets().end);
        self.pieces.insert(piece, Piece { items, tagged });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    impl Item for Range<Offset> {
        fn offsets(&self) -> &Range<Offset> {
            self
        }

        fn offsets_mut(&mut self) -> &mut Range<Offset> {
            self
        }

        fn tag(&self) -> Option<usize> {
            (self.start.0 % 70 == 0).then_some(0)
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(30))]
        #[test]
        fn the_list_agrees_with_a_map(rounds in prop::collection::vec((0..3u8, 0..300i64, 0..200i64, 1..9i64), 1..12)) {
            let (mut list, mut map) = (RangeList::default(), BTreeMap::new());
            for (action, first, count, stride) in rounds {
                for start in (0..count).map(|step| Offset((first + step * stride) % 300 * 10)) {
                    match (action, list.find(start).filter(|_| map.contains_key(&start))) {
                        (0, Some((place, _))) => prop_assert_eq!(Some(list.remove(place)), map.remove(&start)),
                        (0, None) => {}
                        (_, Some((place, _))) => list.set_end(place, start + stride),
                        (_, None) => list.insert(start..start + stride),
                    }
                    map.extend((action > 0).then_some((start, start..start + stride)));
                }
                prop_assert!(list.iter().eq(map.values()) && list.len() == map.len());
                for offset in (0..3_000).step_by(97).map(Offset) {
                    let later = || map.values().filter(move |range| range.end > offset);
                    prop_assert!(list.from(offset).eq(later()));
                    prop_assert!(list.tagged(0, offset).eq(later().filter(|range| range.tag() == Some(0))));
                }
                let room: usize = list.pieces.iter().map(|piece| piece.items.capacity()).sum();
                prop_assert!(room <= (3 * map.len()).max(PIECE_ITEMS.end));
            }
        }
    }
}
