//! The order in which an inbox gets the messages of several shards. No I/O.

use std::collections::BTreeSet;

/// A producer that has messages to resend.
#[derive(Debug)]
pub(super) struct Shard<'a> {
    pub(super) source: &'a str,
    /// The sources from which aggregates of these messages came.
    pub(super) moved_from: BTreeSet<&'a str>,
    /// The sources to which they have gone since.
    pub(super) moved_to: BTreeSet<&'a str>,
}

/// The indexes of the shards, each after those that its aggregates left (P10). A shard is left out if
/// it is part of a circle, or if it has to follow one of `unavailable` or a shard that is left out.
pub(super) fn order(shards: &[Shard<'_>], unavailable: &BTreeSet<&str>) -> Vec<usize> {
    let mut ordered = Vec::new();
    loop {
        let is_ready = |index: &usize| {
            let shard = &shards[*index];
            let precedes =
                |old: &Shard<'_>| shard.moved_from.contains(old.source) && old.moved_to.contains(shard.source);
            !ordered.contains(index)
                && shard.moved_from.is_disjoint(unavailable)
                && shards.iter().enumerate().all(|(other, old)| ordered.contains(&other) || !precedes(old))
        };
        match (0..shards.len()).find(is_ready) {
            Some(next) => ordered.push(next),
            None => return ordered,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard<'a>(source: &'a str, from: &[&'a str], to: &[&'a str]) -> Shard<'a> {
        Shard { source, moved_from: from.iter().copied().collect(), moved_to: to.iter().copied().collect() }
    }

    #[test]
    fn the_old_shard_goes_first() {
        let shards = [shard("c", &["b"], &[]), shard("b", &["a"], &["c"]), shard("a", &[], &["b"])];
        assert_eq!(order(&shards, &BTreeSet::new()), [2, 1, 0]);
    }

    #[test]
    fn moves_in_both_directions_have_no_order() {
        let shards = [shard("a", &["b"], &["b"]), shard("b", &["a"], &["a"]), shard("c", &[], &[])];
        assert_eq!(order(&shards, &BTreeSet::new()), [2]);
    }

    #[test]
    fn moves_before_the_loss_do_not_count() {
        assert_eq!(order(&[shard("a", &["b"], &[]), shard("b", &["a"], &[])], &BTreeSet::new()), [0, 1]);
    }

    #[test]
    fn an_unavailable_shard_stops_its_successors() {
        let shards = [shard("b", &["a"], &["c"]), shard("c", &["b"], &[])];
        assert_eq!(order(&shards, &["a"].into()), [0; 0]);
    }
}
