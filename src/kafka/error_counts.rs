//! Counts the error codes in responses. The declaration of each API names their places.

use super::errors::Code;
use highwater_telemetry::traffic::requests::{Api, ResponseErrors};
use highwater_wire::apis::HasErrorCodes;

pub(crate) fn count_errors(api: Api, response: &dyn HasErrorCodes) {
    let mut errors = ResponseErrors::of(api);
    response.error_codes(&mut |code| errors.add(code));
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
        count_errors(api, &MetadataResponse::default().with_topics(topics));
        assert_eq!(requests::errors(api).collect::<Vec<_>>(), [(3, 1), (5, 1)]);
    }
}
