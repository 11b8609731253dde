//! Charges created and deleted partitions to `controller_mutation_rate` (KIP-599).

use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::throttle::Meter;
use highwater_config::general::NUM_PARTITIONS;
use highwater_ids::TopicId;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::intent::{PartitionsIntent, TopicIntent};
use highwater_quota::counts;
use highwater_quota::kind::QuotaKind;

/// The change of one topic.
pub(crate) trait Mutation {
    /// The first version of the request whose clients know THROTTLING_QUOTA_EXCEEDED.
    const REFUSABLE_FROM: i16;

    /// Counts the partitions that the change creates or deletes.
    fn partitions(&self, context: &RequestContext, image: &Image) -> usize;
}

impl Mutation for TopicIntent {
    const REFUSABLE_FROM: i16 = 6;

    fn partitions(&self, context: &RequestContext, image: &Image) -> usize {
        match &self.assignments {
            _ if image.topic_by_name(&self.name).is_some() => 0,
            Some(assignments) => assignments.len(),
            None => usize::try_from(self.partitions).unwrap_or_else(|_| default_partitions(context, image)),
        }
    }
}

impl Mutation for PartitionsIntent {
    const REFUSABLE_FROM: i16 = 3;

    fn partitions(&self, _: &RequestContext, image: &Image) -> usize {
        let wanted = usize::try_from(self.count).unwrap_or(0);
        image.topic_by_name(&self.topic).map_or(0, |topic| wanted.saturating_sub(topic.partitions.len()))
    }
}

/// The deletion of a topic.
impl Mutation for TopicId {
    const REFUSABLE_FROM: i16 = 5;

    fn partitions(&self, _: &RequestContext, image: &Image) -> usize {
        image.topic(*self).map_or(0, |topic| topic.partitions.len())
    }
}

/// The charges of one request.
#[derive(Default)]
pub(crate) struct Charges {
    meter: Option<Meter>,
    /// The charge of each item, by its place in the request.
    units: Vec<(usize, f64)>,
    must_wait: bool,
}

/// Charges the valid items in order, and refuses the rest once the client is in debt. An old client is never refused,
/// and only waits afterwards.
pub(crate) fn admit<T: Mutation>(
    context: &RequestContext,
    validate_only: bool,
    items: Vec<Result<T, ErrorReply>>,
) -> (Vec<Result<T, ErrorReply>>, Charges) {
    if validate_only {
        (items, Charges::default())
    } else {
        charge(context, context.version >= T::REFUSABLE_FROM, items)
    }
}

/// Charges the internal topics of a streams group. The connection does not wait, because it carries heartbeats.
pub(crate) fn admit_internal(
    context: &RequestContext,
    items: Vec<Result<TopicIntent, ErrorReply>>,
) -> (Vec<Result<TopicIntent, ErrorReply>>, Charges) {
    let (items, charges) = charge(context, true, items);
    (items, Charges { must_wait: false, ..charges })
}

fn charge<T: Mutation>(
    context: &RequestContext,
    is_refusable: bool,
    mut items: Vec<Result<T, ErrorReply>>,
) -> (Vec<Result<T, ErrorReply>>, Charges) {
    let Some(meter) = Meter::of(context) else { return (items, Charges::default()) };
    let image = context.services.quorum.image();
    let (mut units, mut must_wait) = (Vec::new(), !is_refusable);
    for (place, item) in items.iter_mut().enumerate() {
        let Ok(partitions @ 1..) = item.as_ref().map(|item| item.partitions(context, &image)) else { continue };
        if let Some(charge) = meter.try_mutate(partitions, is_refusable) {
            units.push((place, charge));
        } else {
            must_wait = true;
            let message = "the client has used up its controller_mutation_rate; try again after the throttle time";
            *item = Err(ErrorReply::new(Code::ThrottlingQuotaExceeded, message));
        }
    }
    (items, Charges { meter: Some(meter), units, must_wait })
}

impl Charges {
    /// Refunds the items that the controller refused, and sets the request's throttle time.
    pub(crate) fn finish<T>(self, context: &RequestContext, results: &[Result<T, ErrorReply>]) {
        let Some(meter) = self.meter else { return };
        // A change that timed out may still happen.
        let is_refused = |place: usize| results[place].as_ref().is_err_and(|error| error.code != Code::RequestTimedOut);
        let refund: f64 = self.units.iter().filter(|(place, _)| is_refused(*place)).map(|(_, units)| units).sum();
        let wait = meter.charge(QuotaKind::Mutations, -refund);
        if self.must_wait {
            counts::add_throttle(QuotaKind::Mutations, wait);
            context.throttle.after_answer.raise_to(wait);
        }
    }
}

/// Charges topics that a Metadata request would create, and returns how many of them it may. The connection does not
/// wait, because it also carries the client's records.
pub(crate) fn admit_automatic(context: &RequestContext, topics: usize) -> usize {
    let Some(meter) = Meter::of(context) else { return topics };
    let partitions = default_partitions(context, &context.services.quorum.image());
    (0..topics).take_while(|_| meter.try_mutate(partitions, true).is_some()).count()
}

fn default_partitions(context: &RequestContext, image: &Image) -> usize {
    let node = &context.services.config;
    usize::try_from(ConfigLayers::new(&image.configs, &node.kafka, node.node_id).get(NUM_PARTITIONS)).unwrap_or(1)
}
