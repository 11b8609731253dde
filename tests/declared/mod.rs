//! `highwater apply` and `export` on real nodes.

mod objects;
mod pruning;
mod scale;
mod secured;
mod site;
