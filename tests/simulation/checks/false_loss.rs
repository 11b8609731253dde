//! A node reports lost records only if a fault has taken some.

use crate::machine::seam;
use crate::plan::Plan;
use crate::plan::fault::Kind;
use crate::report::fail;

/// Replicas that report a loss leave the ISR. If all of them do so wrongly, a shorter one may lead.
pub fn no_false_loss(plan: &Plan) {
    let may_lose = plan.shape.is_page_cache() || plan.faults.iter().any(|fault| fault.kind.takes_data());
    // A log that is emptied on a full disk cannot store its new start.
    if !may_lose && !plan.has_fault(Kind::FullDisk) && seam::reached().contains_key("log ends below its high watermark")
    {
        fail("false loss", "a node has logged `known before the stop`, but no fault has taken data");
    }
}
