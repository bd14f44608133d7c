//! Finds the terminal with the next timeout.

use std::collections::{BTreeSet, HashMap};

/// Times are monotonic milliseconds.
#[derive(Default)]
pub struct Schedule {
    /// (due, terminal), the earliest first.
    queue: BTreeSet<(u64, usize)>,
    due_by_terminal: HashMap<usize, u64>,
}

impl Schedule {
    /// Sets when terminal `number` is next due. `None` removes its timeout.
    pub fn set(&mut self, number: usize, due: Option<u64>) {
        if let Some(before) = self.due_by_terminal.remove(&number) {
            self.queue.remove(&(before, number));
        }
        self.due_by_terminal.extend(due.map(|due| (number, due)));
        self.queue.extend(due.map(|due| (due, number)));
    }

    pub fn next_due(&self) -> Option<u64> {
        self.queue.first().map(|(due, _)| *due)
    }

    /// Returns the next due terminal. It has no timeout until one is set again.
    pub fn pop_due(&mut self, now: u64) -> Option<usize> {
        let &(_, number) = self.queue.first().filter(|(due, _)| *due <= now)?;
        self.set(number, None);
        Some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminals_become_due_in_time_order() {
        let mut schedule = Schedule::default();
        for (number, due) in [(0, 30), (1, 10), (2, 20)] {
            schedule.set(number, Some(due));
        }
        assert_eq!(schedule.pop_due(5), None);
        let order: Vec<_> = std::iter::from_fn(|| schedule.pop_due(25)).collect();
        assert_eq!(order, [1, 2]);
        assert_eq!(schedule.next_due(), Some(30));
    }

    #[test]
    fn a_changed_or_cancelled_time_does_not_fire() {
        let mut schedule = Schedule::default();
        schedule.set(0, Some(10));
        schedule.set(0, Some(40));
        schedule.set(1, Some(15));
        schedule.set(1, None);
        assert_eq!(schedule.pop_due(39), None);
        assert_eq!(schedule.pop_due(40), Some(0));
        assert_eq!(schedule.pop_due(u64::MAX), None);
    }

    #[test]
    fn the_same_time_set_twice_fires_once() {
        let mut schedule = Schedule::default();
        schedule.set(0, Some(10));
        schedule.set(0, Some(20));
        schedule.set(0, Some(10));
        assert_eq!(schedule.pop_due(10), Some(0));
        assert_eq!(schedule.pop_due(10), None);
    }
}
