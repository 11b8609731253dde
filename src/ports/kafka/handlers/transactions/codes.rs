//! Translates the coordinator's errors into the codes that a client understands in its version of a request.

use crate::errors::Code;
use highwater_transaction::error::TransactionError;
use highwater_transaction::messages::code_of;

/// Returns the error after which this client goes on.
///
/// No code of EndTxn suits all clients after a recovery. Kafka Streams shuts down unless its producer is fenced, and
/// other applications stop if theirs is. Streams names each producer after its thread.
pub(crate) fn suited_to(client_id: &str, error: TransactionError) -> TransactionError {
    let is_streams = || client_id.contains("-StreamThread-") && client_id.ends_with("-producer");
    if error == TransactionError::Recovered && is_streams() { TransactionError::Fenced } else { error }
}

/// Returns the code for one of the coordinator's own APIs. Their old versions lack PRODUCER_FENCED (KIP-588).
pub(crate) fn for_coordinator(error: TransactionError, knows_fenced: bool) -> Code {
    match error {
        TransactionError::Fenced if !knows_fenced => Code::InvalidProducerEpoch,
        _ => code_of(error),
    }
}

/// Returns the code for a batch that was not verified.
pub(crate) fn for_produce(error: &TransactionError, version: i16) -> Code {
    match error {
        // Every producer retries after this code. Many take a coordinator's codes as fatal here.
        _ if error.is_temporary() => Code::NotEnoughReplicas,
        TransactionError::NotInTransaction if version < 11 => Code::InvalidTxnState,
        // Java's producer would repeat the batch after UNKNOWN_PRODUCER_ID.
        TransactionError::Recovered if version >= 11 => Code::TransactionAbortable,
        _ => for_coordinator(*error, false),
    }
}

/// Returns the code for a TxnOffsetCommit that was not verified.
pub(crate) fn for_offset_commit(error: &TransactionError, version: i16) -> Code {
    match error {
        // The client retries without looking for its group's coordinator again.
        _ if error.is_temporary() => Code::CoordinatorLoadInProgress,
        TransactionError::NotInTransaction if version < 4 => Code::InvalidTxnState,
        TransactionError::Recovered if version >= 4 => Code::TransactionAbortable,
        _ => for_coordinator(*error, false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TransactionError::*;

    #[test]
    fn a_recovery_fences_only_the_producers_of_kafka_streams() {
        let codes = |client_id: &str| {
            let error = suited_to(client_id, Recovered);
            [for_produce(&error, 12), for_offset_commit(&error, 5), for_coordinator(error, true)].map(|it| it.code())
        };
        assert_eq!(codes("app-StreamThread-1-producer"), [47, 47, 90]);
        assert_eq!(codes("app-producer"), [120, 120, 59]);
        assert_eq!(suited_to("app-StreamThread-1-producer", Concurrent), Concurrent);
    }

    #[test]
    fn old_clients_get_only_codes_that_they_know() {
        assert_eq!([false, true].map(|is_new| for_coordinator(Fenced, is_new).code()), [47, 90]);
        assert_eq!([10, 11].map(|version| for_produce(&NotInTransaction, version).code()), [48, 120]);
        assert_eq!([3, 4].map(|version| for_offset_commit(&NotInTransaction, version).code()), [48, 120]);
        assert_eq!([Fenced, Concurrent, NotCoordinator].map(|error| for_produce(&error, 12).code()), [47, 19, 19]);
    }
}
