//! Sends the items of a request to the controller as one intent, and returns the outcome of each item.

use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, IntentAnswer, SubmitError, TopicOutcome};
use highwater_metadata::levels::Feature;
use std::time::Duration;

/// The longest time that a client waits here for the controller.
const TIMEOUT_MAX: Duration = Duration::from_secs(120);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns how long a request may wait for the controller, if its client allows `ms`.
pub(crate) fn timeout(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0)).min(TIMEOUT_MAX)
}

/// Refuses an item that needs a higher level. Within an intent it would fail all other items too.
pub(crate) fn require_level(image: &Image, feature: Option<Feature>) -> Result<(), ErrorReply> {
    feature.map_or(Ok(()), |feature| image.require(feature)).map_err(|refusal| (&SubmitError::from(refusal)).into())
}

/// Returns the controller's outcome for each of `count` items.
pub(crate) fn outcomes(
    answer: Result<IntentAnswer, SubmitError>,
    count: usize,
) -> Vec<Result<Option<TopicOutcome>, ErrorReply>> {
    let outcomes: Vec<_> = match answer {
        Ok(IntentAnswer::Done) => vec![Ok(None); count],
        Ok(IntentAnswer::Topics(all)) => all.iter().map(|one| one.clone().map(Some).map_err(|e| (&e).into())).collect(),
        Ok(IntentAnswer::Results(all)) => {
            all.iter().map(|one| one.clone().map(|()| None).map_err(|e| (&e).into())).collect()
        }
        Ok(_) => Vec::new(),
        Err(error) => vec![Err((&error).into()); count],
    };
    if outcomes.len() == count {
        return outcomes;
    }
    logging::error!(count, answered = outcomes.len(), "the controller's answer does not match the request");
    vec![Err(ErrorReply::new(Code::UnknownServerError, "the controller's answer does not match the request")); count]
}

/// Submits all valid items to the controller together. Returns one result for each item, in the order of the request.
pub(crate) async fn submit_valid<T>(
    items: Vec<Result<T, ErrorReply>>,
    submit: impl AsyncFnOnce(Vec<T>) -> Result<IntentAnswer, SubmitError>,
) -> Vec<Result<Option<TopicOutcome>, ErrorReply>> {
    let mut results = Vec::with_capacity(items.len());
    let mut wanted = Vec::new();
    for item in items {
        results.push(item.map(|item| {
            wanted.push(item);
            None
        }));
    }
    if wanted.is_empty() {
        return results;
    }
    let count = wanted.len();
    let mut answered = outcomes(submit(wanted).await, count).into_iter();
    for result in results.iter_mut().filter(|result| result.is_ok()) {
        *result = answered.next().expect("the controller answers for each item");
    }
    results
}

/// Waits until this broker has all committed metadata. A request would otherwise miss an ACL, a user or a token that
/// was just created through another broker.
pub(crate) async fn catch_up(context: &RequestContext) -> Result<(), ErrorReply> {
    let services = &context.services;
    let answer = context.controller().submit(Intent::DescribeQuorum, CATCH_UP_TIMEOUT).await;
    if let IntentAnswer::Quorum(report) = answer.map_err(|error| ErrorReply::from(&error))?
        && services.quorum.await_applied(report.committed, CATCH_UP_TIMEOUT).await
    {
        return Ok(());
    }
    Err(ErrorReply::new(Code::RequestTimedOut, "this broker's metadata is behind the controller's; try again"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::intent::IntentError;

    #[tokio::test]
    async fn results_keep_the_order_of_their_items() {
        let items = vec![Ok(1), Err(ErrorReply::new(Code::InvalidRequest, "no")), Ok(2)];
        let results = submit_valid(items, async |asked| {
            assert_eq!(asked, [1, 2]);
            Ok(IntentAnswer::Results(vec![Err(IntentError::InvalidRequest("x".into())), Ok(())]))
        })
        .await;
        let codes: Vec<i16> =
            results.iter().map(|result| result.as_ref().err().map_or(0, |failed| failed.code.code())).collect();
        assert_eq!(codes, [42, 42, 0]);
        assert_eq!(results[0].as_ref().unwrap_err().message, "x");
    }

    #[test]
    fn an_answer_that_does_not_fit_fails_all() {
        let results = outcomes(Ok(IntentAnswer::Results(vec![Ok(())])), 2);
        assert!(results.len() == 2 && results.iter().all(Result::is_err));
        let results = outcomes(Err(SubmitError::NoController), 1);
        assert_eq!(results[0].as_ref().unwrap_err().code, Code::NotController);
    }
}
