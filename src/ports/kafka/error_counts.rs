//! Counts the error codes in responses. The declaration of each API names their places.

use super::context::RequestContext;
use super::errors::Code;
use super::refusals;
use highwater_telemetry::traffic::requests::{Api, ResponseErrors};
use highwater_wire::apis::HasErrorCodes;
use std::collections::BTreeSet;

/// Counts the codes of a response, and reports those that refuse the client.
pub(crate) fn count_errors(context: &RequestContext, response: &dyn HasErrorCodes) {
    for code in count_codes(context.api(), response).into_iter().filter_map(Code::try_from_code) {
        refusals::note_code(context, code);
    }
}

/// Counts the codes of a response, and returns each once.
pub(crate) fn count_codes(api: Api, response: &dyn HasErrorCodes) -> BTreeSet<i16> {
    let (mut errors, mut codes) = (ResponseErrors::of(api), BTreeSet::new());
    response.error_codes(&mut |code| {
        errors.add(code);
        codes.insert(code);
    });
    codes
}

/// Counts a response that has only this code.
pub(crate) fn count_code(api: Api, code: Code) {
    ResponseErrors::of(api).add(code.code());
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_telemetry::traffic::requests;
    use kafka_protocol::messages::MetadataResponse;
    use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    #[test]
    fn codes_are_found_at_every_depth() {
        let partition = |code| MetadataResponsePartition::default().with_error_code(code);
        let topics = vec![
            MetadataResponseTopic::default().with_error_code(3),
            MetadataResponseTopic::default().with_partitions(vec![partition(0), partition(5), partition(5)]),
        ];
        let api = Api { key: 92, is_from_broker: true };
        count_codes(api, &MetadataResponse::default().with_topics(topics));
        assert_eq!(requests::errors(api).collect::<Vec<_>>(), [(3, 1), (5, 1)]);
    }
}
