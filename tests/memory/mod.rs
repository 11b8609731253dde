//! A node keeps within its memory and its descriptors, also when it is old and crowded.

mod crowds;
mod features;
mod groups;
mod growth;
mod logs;
mod metadata;
