//! TLS on listeners and between nodes, and the way from a PLAINTEXT cluster to a secure one.

mod between_nodes;
mod certificate_forms;
mod changed_configs;
mod helpers;
mod listeners;
mod reload;
mod revocation;
mod upgrade;
