//! A set of message ids.

use std::ops::{BitAnd, BitOr, Sub};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Ids(u8);

impl Ids {
    pub(super) const NONE: Self = Self(0);

    pub(super) fn only(id: u8) -> Self {
        Self(1 << id)
    }

    pub(super) fn below(id: u8) -> Self {
        Self((1 << id) - 1)
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn count(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(super) fn has(self, id: u8) -> bool {
        self.0 & (1 << id) != 0
    }

    pub(super) fn first(self) -> Option<u8> {
        (self.0 != 0).then_some(self.0.trailing_zeros() as u8)
    }

    pub(super) fn last(self) -> Option<u8> {
        self.0.checked_ilog2().map(|highest| highest as u8)
    }

    /// The ids below the lowest of `stops`.
    pub(super) fn until(self, stops: Self) -> Self {
        stops.first().map_or(self, |stop| self & Self::below(stop))
    }

    pub(super) fn subsets(self) -> impl Iterator<Item = Self> {
        (0..=self.0).map(Self).filter(move |subset| (*subset - self).is_empty())
    }

    pub(super) fn each(self) -> impl Iterator<Item = u8> {
        (0..self.last().map_or(0, |highest| highest + 1)).filter(move |id| self.has(*id))
    }
}

impl BitOr for Ids {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Ids {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Ids {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}
