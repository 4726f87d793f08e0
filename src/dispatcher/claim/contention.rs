//! Contention avoidance: skips the rows that other dispatchers are claiming.
//!
//! Dispatchers that scan the same rows pay for the scan, and get only what the others leave. After a
//! collision, one skips a random number of rows. It returns later for those that nobody took.
//!
//! On a backlog of 30,000 aggregates, that saves four dispatchers 22% of the time and 23% of the CPU
//! time, and two dispatchers 12% and 10%. It saves no requests. `benches/README.md` has the method.

use rand::RngExt as _;

use crate::store::Position;

/// A claim has collided if it lost a quarter of a batch to others.
const COLLISION_DIVISOR: u32 = 4;

/// In batches. Skipping a row costs about 0.2 µs.
const MAX_SKIP: u32 = 64;

/// Claims until it returns, so that the skipped rows do not wait long.
const MAX_CLAIMS: u32 = 64;

/// A scan ahead of contended rows.
#[derive(Debug)]
pub(super) struct Detour {
    /// Where it started and returns to; `None` while it is inactive.
    home: Option<Position>,
    skip: u32,
    claims_left: u32,
    /// The maximum skip in batches, which adapts to the length of the backlog.
    reach: u32,
}

impl Detour {
    pub(super) const fn new() -> Self {
        Self { home: None, skip: 0, claims_left: 0, reach: 1 }
    }

    /// Rows that the next claim skips.
    pub(super) const fn skip(&self) -> u32 {
        self.skip
    }

    pub(super) const fn is_active(&self) -> bool {
        self.home.is_some()
    }

    /// Returns where it started.
    pub(super) const fn end(&mut self) -> Option<Position> {
        self.skip = 0;
        self.home.take()
    }

    /// Where the next claim scans. The last one started at `before`, and `lost` heads to others.
    pub(super) fn place(
        &mut self,
        before: Option<Position>,
        reached: Position,
        lost: u32,
        continues: bool,
        batch: u32,
    ) -> Position {
        if self.skip > 0 {
            // Twice as far next time, unless there were too few rows.
            let stayed = before == Some(reached);
            self.reach = if stayed { self.reach / 2 } else { self.reach.saturating_mul(2) }.clamp(1, MAX_SKIP);
            self.skip = 0;
        }

        if lost.saturating_mul(COLLISION_DIVISOR) >= batch.max(1) {
            self.home.get_or_insert(reached);
            self.claims_left = MAX_CLAIMS;
            self.skip = rand::rng().random_range(1..=self.reach).saturating_mul(batch);
            return reached;
        }

        self.claims_left = self.claims_left.saturating_sub(1);
        if continues && self.claims_left > 0 {
            return reached;
        }
        self.end().unwrap_or(reached)
    }
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    fn at(seconds: i64) -> Position {
        Position::new(DateTime::from_timestamp(seconds, 0).unwrap(), 7)
    }

    #[test]
    fn the_skip_halves_in_a_short_backlog() {
        let mut aside = Detour { reach: 64, ..Detour::new() };
        for reach in [64, 32, 16, 8, 4, 2, 1, 1] {
            assert_eq!(aside.reach, reach);
            aside.skip = 100;
            assert_eq!(aside.place(Some(at(1)), at(1), 0, false, 100), at(1));
        }
    }

    /// With a batch of one, every head lost is a collision.
    #[test]
    fn one_lost_head_collides_in_tiny_batches() {
        let mut aside = Detour::new();
        aside.place(None, at(1), 0, false, 1);
        assert_eq!(aside.skip, 0);
        aside.place(None, at(1), 1, false, 1);
        assert_eq!(aside.skip, 1);
    }
}
