//! Joins the histories of two clusters, of which the second took over the records of the first.

use super::transactions::Readers;
use super::{Commit, Hang, History, Ownership};

impl History {
    /// Adds the operations of later clients. The state at the end becomes that of `later`.
    pub fn append(&mut self, later: History) {
        let earlier = std::mem::replace(self, later);
        let shift = earlier.members.len();
        let members = (self.commits.iter_mut().map(|Commit { member, .. }| member))
            .chain(self.ownerships.iter_mut().map(|Ownership { member, .. }| member))
            .chain(self.hangs.iter_mut().map(|Hang { member, .. }| member));
        members.for_each(|member| *member += shift);
        prepend(&mut self.sends, earlier.sends);
        prepend(&mut self.readers, earlier.readers);
        prepend(&mut self.members, earlier.members);
        prepend(&mut self.commits, earlier.commits);
        prepend(&mut self.ownerships, earlier.ownerships);
        prepend(&mut self.hangs, earlier.hangs);
        prepend(&mut self.samples, earlier.samples);
        prepend(&mut self.table.writes, earlier.table.writes);
        prepend(&mut self.transactions.all, earlier.transactions.all);
        keep_live(&mut self.transactions.committed, earlier.transactions.committed);
        keep_live(&mut self.transactions.uncommitted, earlier.transactions.uncommitted);
    }
}

fn prepend<T>(later: &mut Vec<T>, earlier: Vec<T>) {
    later.splice(..0, earlier);
}

fn keep_live(later: &mut Readers, earlier: Readers) {
    later.others.extend(earlier.others.into_iter().chain([earlier.live]));
}
