//! The parts that many logs share: the log directories of a node, each with its journal and its flusher.
//!
//! ```text
//! open    folder_set: which directory? ─→ folder: replay the journal, open the log ─→ the log gets folder/context
//! flush   flusher: the queue of one directory ─┬─ small appends ─→ journal: one sync for all logs
//!                                              └─ large appends ─→ a write and a sync of each log's segment
//! close   close_many ─→ folder/shared_sync: two syncs of the file system for all logs
//! ```
//!
//! | file | subject |
//! |---|---|
//! | `folder_set/` | all log directories of a node: placement, failures, moves |
//! | `folder/` | one log directory: its logs, and the open files, free space and errors that they share |
//! | `flusher`, `flusher_set` | group commit for one directory; the flushers of all directories |
//! | `journal/` | one sync for the small appends of many logs |
//! | `recent` | the newest batches in memory, shared by their readers |
//! | `close_many` | closes all logs of a node |
//! | `parallel` | many syncs on several threads |
//! | `shortage` | waits for a descriptor, in steps that cannot be given up |

pub(super) mod journal;
pub(super) mod parallel;
pub(super) mod recent;
pub(super) mod shortage;

pub mod close_many;
pub mod flusher;
pub mod flusher_set;
pub mod folder;
pub mod folder_set;
