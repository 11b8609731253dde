//! The web console on the admin port. It has no access of its own: each page and each change is a call of the admin API
//! in the visitor's name, so roles, ACLs and the audit log apply as they do to gRPC.
//!
//! ```text
//! browser ─→ server ─→ guard (host, origin, headers) ─→ cookies
//!               ├─ sign-in, sign-on, callback ─→ sign_in
//!               ├─ GET page ───→ pages: its parts, and their calls ─→ view ─→ call ─→ admin API
//!               ├─ GET live ───→ live: renders the parts again, and sends those that changed    │
//!               ├─ POST action ─→ actions: a form as a call ─────────────────→ call             ↓
//!               ├─ POST dev ───→ dev_nodes: runs `highwater dev kill 2`        values ─→ templates ─→ HTML
//!               ├─ GET download ─→ download: one whole record
//!               └─ GET assets ─→ files
//! ```
//!
//! `templates/` has the HTML, in which every value is escaped. It asks `offers` which links and buttons to show.
//! `assets/` has the style and the browser's modules.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod actions;
mod call;
mod cookies;
mod dev_nodes;
mod download;
mod exchange;
mod fields;
mod files;
mod filters;
mod guard;
mod live;
mod offers;
mod pages;
mod places;
mod record_tail;
pub mod server;
mod sign_in;
mod templates;
mod values;
mod view;
