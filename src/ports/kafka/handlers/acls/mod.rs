//! DescribeAcls, CreateAcls and DeleteAcls.
//!
//! ```text
//! request ─→ fields: ACLs and filters from Kafka's numbers ─→ requests ─→ the image, or the controller
//! ```

mod fields;
pub(crate) mod requests;
