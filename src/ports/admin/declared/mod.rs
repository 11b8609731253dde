//! The service `Declared`, with which `highwater apply` and `export` read and change many objects at once.
//!
//! ```text
//! service ─┬→ state: all objects of one image; visible: those that the caller may see
//!          ├→ verify ─→ the controller's validation; losses and risks; a registry that only this call sees
//!          └→ apply ─→ one intent for a batch of topics, configs, ACLs or quotas; the other services for the rest
//! ```

mod apply;
mod requests;
mod risks;
pub(crate) mod service;
mod state;
mod verify;
mod visible;
