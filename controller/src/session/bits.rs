//! A set of small numbers, with one bit for each.

/// See the [module](self).
#[derive(Clone, Debug, Default)]
pub(super) struct Bits(Vec<u64>);

impl Bits {
    pub(super) fn insert(&mut self, number: usize) {
        if self.0.len() <= number / WORD {
            self.0.resize(number / WORD + 1, 0);
        }
        if let Some(word) = self.0.get_mut(number / WORD) {
            *word |= 1 << (number % WORD);
        }
    }

    pub(super) fn remove(&mut self, number: usize) {
        if let Some(word) = self.0.get_mut(number / WORD) {
            *word &= !(1 << (number % WORD));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    pub(super) fn intersection(&self, other: &Bits) -> Bits {
        let pairs = self.0.iter().zip(&other.0);
        Bits(pairs.map(|(own, other)| own & other).collect())
    }

    /// Returns the numbers that `other` lacks.
    pub(super) fn difference(&self, other: &Bits) -> Bits {
        let pairs = self
            .0
            .iter()
            .zip(other.0.iter().chain(std::iter::repeat(&0)));
        Bits(pairs.map(|(own, other)| own & !other).collect())
    }

    /// Returns the numbers in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = usize> {
        let words = self.0.iter().enumerate().filter(|(_, word)| **word != 0);
        words.flat_map(|(at, word)| {
            let bits = (0..WORD).filter(move |bit| word >> bit & 1 == 1);
            bits.map(move |bit| at * WORD + bit)
        })
    }
}

/// Bits in a word.
const WORD: usize = 64;

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bits_behave_like_a_set(mut one in btree_set(0..200usize, 0..40), other in btree_set(0..200usize, 0..5)) {
            let [mut bits, other_bits] = [&one, &other].map(|numbers| {
                let mut bits = Bits::default();
                numbers.iter().for_each(|it| bits.insert(*it));
                bits
            });
            prop_assert!(bits.intersection(&other_bits).iter().eq(&one & &other));
            prop_assert!(bits.difference(&other_bits).iter().eq(&one - &other));
            for number in 0..200 {
                prop_assert_eq!(bits.is_empty(), one.is_empty());
                bits.remove(number);
                one.remove(&number);
            }
        }
    }
}
