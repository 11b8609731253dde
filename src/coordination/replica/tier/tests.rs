//! Stories of three replicas with real logs over a bucket in memory. The real `apply` commits their changes, and every
//! step is taken by hand, so that a leader can be deposed between any two.

mod compacting;
mod replicas;
mod uploading;
mod world;
