//! The check of one request, and its outcomes.

use super::proof::Authorized;
use super::rights::Rights;
use crate::context::RequestContext;
use crate::errors::Code;
use highwater_ids::TopicId;
use kafka_protocol::protocol::{Request, StrBytes};
use std::mem;
use uuid::Uuid;

pub(crate) trait Authorize: Request {
    /// Checks the request of a client that ACLs limit. It may remove the denied items from the request.
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<Self::Response>;
}

pub(crate) enum Verdict<R> {
    Passed,
    Refused(R),
    Amended(Amendment<R>),
}

/// Completes a handler's response: adds the rows of denied items, or removes those that the client may not see.
type Amendment<R> = Box<dyn FnOnce(&mut R, &Rights<'_>) + Send>;

/// Answers a request with `handler`, as far as the client's rights go.
pub(crate) async fn answer<Q: Authorize, F: Future<Output = Q::Response>>(
    context: &RequestContext,
    mut request: Q,
    handler: impl FnOnce(Authorized<Q>) -> F,
) -> Q::Response {
    let rights = Rights::of(context);
    let amendment = match check(&mut request, &rights) {
        Ok(amendment) => amendment,
        Err(refusal) => return refusal,
    };
    amended(handler(Authorized::new(request, rights.permissions.clone())).await, amendment, &rights)
}

/// As [`answer`], for a handler that may end without a response. `answer` does not call this function, because the
/// extra futures would be compiled for each API.
pub(crate) async fn try_answer<Q: Authorize, E, F: Future<Output = Result<Q::Response, E>>>(
    context: &RequestContext,
    mut request: Q,
    handler: impl FnOnce(Authorized<Q>) -> F,
) -> Result<Q::Response, E> {
    let rights = Rights::of(context);
    let amendment = match check(&mut request, &rights) {
        Ok(amendment) => amendment,
        Err(refusal) => return Ok(refusal),
    };
    Ok(amended(handler(Authorized::new(request, rights.permissions.clone())).await?, amendment, &rights))
}

/// Returns the response of a refused request as the error.
fn check<Q: Authorize>(request: &mut Q, rights: &Rights<'_>) -> Result<Option<Amendment<Q::Response>>, Q::Response> {
    match if rights.is_unlimited() { Verdict::Passed } else { request.authorize(rights) } {
        Verdict::Passed => Ok(None),
        Verdict::Refused(response) => Err(response),
        Verdict::Amended(amendment) => Ok(Some(amendment)),
    }
}

fn amended<R>(mut response: R, amendment: Option<Amendment<R>>, rights: &Rights<'_>) -> R {
    if let Some(amend) = amendment {
        amend(&mut response, rights);
    }
    response
}

impl<R> Verdict<R> {
    /// Passes or refuses a whole request. `refusal` builds the response from the error code.
    pub(super) fn whole(checked: Result<(), Code>, refusal: impl FnOnce(i16) -> R) -> Verdict<R> {
        checked.map_or_else(|code| Verdict::Refused(refusal(code.code())), |()| Verdict::Passed)
    }

    pub(super) fn amend(amendment: impl FnOnce(&mut R, &Rights<'_>) + Send + 'static) -> Verdict<R> {
        Verdict::Amended(Box::new(amendment))
    }
}

/// Removes the items that fail `check`, and returns the row that `refusal` builds for each from its error code.
pub(super) fn take_denied<T, Row>(
    items: &mut Vec<T>,
    check: impl Fn(&T) -> Result<(), Code>,
    refusal: impl Fn(&T, i16) -> Row,
) -> Vec<Row> {
    let mut rows = Vec::new();
    items.retain(|item| check(item).map_err(|code| rows.push(refusal(item, code.code()))).is_ok());
    rows
}

/// The rows of denied items with their places in the request, for a response that keeps the order of its request.
pub(super) struct DeniedRows<Row>(Vec<(usize, Row)>);

impl<Row> DeniedRows<Row> {
    /// Removes the items for which `refusal` returns a row.
    pub(crate) fn take<T>(items: &mut Vec<T>, refusal: impl Fn(&T) -> Option<Row>) -> DeniedRows<Row> {
        let (mut rows, mut places) = (Vec::new(), 0..);
        items.retain(|item| places.next().zip(refusal(item)).map(|row| rows.push(row)).is_none());
        DeniedRows(rows)
    }

    /// Puts the rows between those of the handler, which has one for each remaining item.
    pub(crate) fn put_into(self, rows: &mut Vec<Row>) {
        let mut allowed = mem::take(rows).into_iter();
        for (place, row) in self.0 {
            rows.extend(allowed.by_ref().take(place - rows.len()));
            rows.push(row);
        }
        rows.extend(allowed);
    }
}

/// Returns the name of a topic. An unknown id must not reach the handler, whose newer image might know it.
pub(super) fn name_of_topic(rights: &Rights<'_>, id: Uuid) -> Result<String, Code> {
    let image = rights.context.services.quorum.image();
    image.topic(TopicId(id)).map(|topic| topic.name.clone()).ok_or(Code::UnknownTopicId)
}

/// Returns the error message of a denial.
pub(super) fn denial() -> StrBytes {
    StrBytes::from_static_str("authorization failed; the broker's log names the missing right")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_rows_return_to_their_places() {
        for denied_bits in 0..32 {
            let mut items = vec![0, 1, 2, 3, 4];
            let denied = DeniedRows::take(&mut items, |item| ((denied_bits >> item) & 1 == 1).then_some(*item));
            assert!(items.iter().all(|item| (denied_bits >> item) & 1 == 0));
            denied.put_into(&mut items);
            assert_eq!(items, [0, 1, 2, 3, 4]);
        }
    }
}
