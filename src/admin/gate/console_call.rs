//! Marks the calls that the console makes for a browser.

use highwater_admin_api::role::Role;

/// An extension of a request. It can only narrow the caller's role.
#[derive(Clone, Copy)]
pub(crate) struct ConsoleCall {
    /// The highest role of a caller without credentials.
    pub anonymous_role_max: Role,
    /// The call refreshes a live page. The audit log has the page's first read, and leaves allowed refreshes out.
    pub is_refresh: bool,
}
