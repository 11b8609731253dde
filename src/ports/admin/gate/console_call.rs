//! Marks the calls that the console makes for a browser.

use super::logins::Presented;
use highwater_admin_api::role::Role;

/// An extension of a request, which takes the place of its header `Authorization`.
#[derive(Clone)]
pub(crate) struct ConsoleCall {
    pub presented: Presented,
    /// The highest role of a caller without credentials.
    pub anonymous_role_max: Role,
    /// The call refreshes a live page. The audit log has the page's first read, and leaves allowed refreshes out.
    pub is_refresh: bool,
}
