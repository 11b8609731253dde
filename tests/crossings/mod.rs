//! Stories in which two features meet, such as a recovery and a link.

mod doors;
mod forming;
mod links;
mod replicas;
mod history;
mod table;
