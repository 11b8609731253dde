//! Chance from a seed (SplitMix64): the same seed makes the same plan on every machine and in every version.

#[derive(Clone, Debug)]
pub struct Random {
    state: u64,
}

impl Random {
    pub fn new(seed: u64) -> Random {
        Random { state: seed }
    }

    pub fn number(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        mix(self.state)
    }

    /// Returns a number from `low` to `high` − 1.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        assert!(low < high, "an empty range has nothing to choose");
        low + self.number() % (high - low)
    }

    pub fn one_in(&mut self, n: u64) -> bool {
        self.number().is_multiple_of(n)
    }

    pub fn choose<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        let at = self.between(0, from.len() as u64);
        &from[usize::try_from(at).expect("below the length")]
    }

    /// Chooses `count` different elements in a random order, or all if there are fewer.
    pub fn some<T: Clone>(&mut self, from: &[T], count: usize) -> Vec<T> {
        let mut rest = from.to_vec();
        let mut chosen = Vec::new();
        while chosen.len() < count && !rest.is_empty() {
            let at = usize::try_from(self.between(0, rest.len() as u64)).expect("below the length");
            chosen.push(rest.swap_remove(at));
        }
        chosen
    }
}

/// The last step of SplitMix64, also used to derive a record's bytes from its value.
pub fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_itself_and_another_differs() {
        let draw = |seed| {
            let mut chance = Random::new(seed);
            (0..8).map(|_| chance.between(0, 1_000)).collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
    }

    #[test]
    fn chosen_elements_are_different() {
        let mut chance = Random::new(1);
        for _ in 0..50 {
            let mut chosen = chance.some(&[1, 2, 3, 4], 3);
            chosen.sort_unstable();
            chosen.dedup();
            assert_eq!(chosen.len(), 3);
        }
        assert_eq!(chance.some(&[1, 2], 5).len(), 2);
    }
}
