//! Runs real clients, tools and applications against secure nodes.
//!
//! ```text
//! logins ─→ settings (one file for each case) ─→ program (one process for each library)
//! tools: kafka-acls, kafka-configs, kafka-delegation-tokens
//! manual: the commands of docs/operate/security/README.md, with Streams and Connect
//! ```

mod logins;
mod manual;
mod program;
mod settings;
mod tools;
