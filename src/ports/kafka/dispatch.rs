//! Calls the handler that a request's header asks for, and encodes its answer as a frame.

use super::audit::pending::audited;
use super::audit::requests::audited_purge;
use super::authorize::verdict;
use super::context::RequestContext;
use super::error_counts::{count_code, count_errors};
use super::errors::Code;
use super::handlers::client_metrics;
use super::handlers::share_records;
use super::handlers::{acls, cluster, configs, credentials, fetch, groups, produce, quotas, topics, transactions};
use super::login::without_sasl;
use super::outcome::{CloseReason, Outcome, Started};
use super::refusals;
use super::reply::{HandlerTiming, Reply};
use super::wording::responses::KafkaWording;
use bytes::Bytes;
use highwater_client::broker_name;
use highwater_telemetry::traffic::requests::Api as CountedApi;
use highwater_wire::apis::{self, *};
use highwater_wire::codec::{Header, decode_request as decode, encode_reply};
use std::sync::atomic::Ordering;

/// Decodes one request, and returns its handler's future.
pub(crate) fn start(context: &RequestContext, header: &Header, body: Bytes) -> Result<Started, CloseReason> {
    let (key, version) = (header.api_key, header.version);
    let api = apis::find(key, context.is_replica_listener).ok_or(CloseReason::UnknownApi(key))?;
    if !api.serves(version) {
        count_code(CountedApi { key, is_from_broker: context.is_replica_listener }, Code::UnsupportedVersion);
        let started = unserved_version(context.is_replica_listener, header, &body)?;
        // A client that opens with a newer ApiVersions goes on with an older one.
        if key != API_VERSIONS {
            refusals::note_old_version(context, header);
        }
        return Ok(started);
    }
    let mut context = context.clone();
    (context.api_key, context.version) = (key, version);
    context.client_id = header.client_id.as_ref().map(ToString::to_string).unwrap_or_default();
    if context.is_replica_listener {
        if broker_name::is_foreign(&context.client_id, &context.services.quorum.image()) {
            return Err(CloseReason::ForeignBroker(context.client_id));
        }
        context.client_id.truncate(context.client_id.find('@').unwrap_or(usize::MAX));
    }
    let header = Header { client_id: None, ..*header };
    if matches!(key, PRODUCE | INIT_PRODUCER_ID) {
        context.is_producers.store(true, Ordering::Relaxed);
    }

    if matches!(key, INIT_PRODUCER_ID | FIND_COORDINATOR) {
        context.traffic.add_start();
    }

    // The handler's parameter decides which type is decoded.
    macro_rules! respond {
        ($handler:expr $(, $finish:path)?) => {{
            let request = decode(key, version, body)?;
            Started::Later(Box::pin(async move {
                let response = verdict::answer(&context, request, $handler).await;
                $(let response = $finish(response);)?
                count_errors(&context, &response);
                Outcome::reply(&header, &response)
            }))
        }};
    }
    macro_rules! later {
        ($handler:path $(, $finish:path)?) => {
            respond!(|request| $handler(&context, request) $(, $finish)?)
        };
    }
    // For short requests whose handlers hold a long list while they wait.
    macro_rules! in_turn {
        ($handler:path $(, $finish:path)?) => {
            respond!(|request| async {
                let _turn = context.pools().listing_turn(key).await;
                $handler(&context, request).await
            } $(, $finish)?)
        };
    }
    // For admin calls, whose error messages programs match.
    macro_rules! worded {
        ($handler:path) => {
            later!($handler, KafkaWording::in_kafkas_words)
        };
    }
    // For changes that do not go through the controller, whose channel audits all others.
    macro_rules! audited {
        ($handler:path $(, $finish:path)?) => {
            respond!(|request| audited(&context, request, |request| $handler(&context, request)) $(, $finish)?)
        };
    }

    Ok(match key {
        PRODUCE => {
            let request = decode(key, version, body)?;
            Started::Appending(Box::pin(produce::handler::produce(context, header, request)))
        }
        FETCH => {
            let request = decode(key, version, body)?;
            Started::Later(Box::pin(async move {
                let mut timing = HandlerTiming::default();
                let (response, held, sources) = fetch::handler::handle(&context, request, &mut timing).await;
                count_errors(&context, &response);
                match fetch::frame::encode(header.correlation_id, version, &response) {
                    Ok(segments) => Outcome::Reply(Reply::with_records(segments, held, sources)).with_timing(timing),
                    Err(error) => Outcome::Close(error.into()),
                }
            }))
        }
        SHARE_FETCH => {
            let request = decode(key, version, body)?;
            Started::Later(Box::pin(async move {
                let mut timing = HandlerTiming::default();
                let mut held = context.pools().responses.charge(0);
                let (context, noted, leased) = (&context, &mut timing, &mut held);
                let response = verdict::answer(context, request, move |request| {
                    share_records::fetch::handle(context, request, noted, leased)
                })
                .await;
                count_errors(context, &response);
                match encode_reply(header.correlation_id, version, &response) {
                    Ok(segments) => {
                        Outcome::Reply(Reply::with_records(segments, held, share_records::fetch::sources(&response)))
                            .with_timing(timing)
                    }
                    Err(error) => Outcome::Close(error.into()),
                }
            }))
        }
        SHARE_ACKNOWLEDGE => later!(share_records::acknowledge::handle),
        LIST_OFFSETS => later!(fetch::list_offsets::handle),
        METADATA => later!(topics::metadata::handle),
        OFFSET_COMMIT => audited!(groups::offsets::commit),
        OFFSET_FETCH => later!(groups::offsets::fetch),
        FIND_COORDINATOR => later!(groups::find_coordinator::handle),
        JOIN_GROUP => later!(groups::classic::join),
        HEARTBEAT => later!(groups::classic::heartbeat),
        LEAVE_GROUP => later!(groups::classic::leave),
        SYNC_GROUP => later!(groups::classic::sync),
        STREAMS_GROUP_HEARTBEAT => later!(groups::streams::heartbeat::handle),
        STREAMS_GROUP_DESCRIBE => worded!(groups::streams::describe::handle),
        STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE => later!(groups::streams::topology_description::handle),
        DESCRIBE_GROUPS => worded!(groups::classic::describe),
        LIST_GROUPS => later!(groups::classic::list),
        API_VERSIONS => later!(cluster::api_versions::handle),
        CREATE_TOPICS => worded!(topics::create_delete::create),
        DELETE_TOPICS => worded!(topics::create_delete::delete),
        DELETE_RECORDS => {
            respond!(|request| audited_purge(&context, request, |it| topics::delete_records::delete(&context, it)))
        }
        INIT_PRODUCER_ID => later!(produce::init_producer_id::handle),
        ADD_PARTITIONS_TO_TXN => later!(transactions::add::partitions),
        ADD_OFFSETS_TO_TXN => later!(transactions::add::offsets),
        END_TXN => {
            let request = decode(key, version, body)?;
            Started::Later(Box::pin(async move {
                let ended =
                    verdict::try_answer(&context, request, |request| transactions::end::handle(&context, request));
                let ended = ended.await.inspect(|response| count_errors(&context, response));
                ended.map_or_else(Outcome::Close, |response| Outcome::reply(&header, &response))
            }))
        }
        OFFSET_FOR_LEADER_EPOCH => later!(fetch::epochs::handle),
        DESCRIBE_ACLS => in_turn!(acls::requests::describe, KafkaWording::in_kafkas_words),
        CREATE_ACLS => worded!(acls::requests::create),
        DELETE_ACLS => worded!(acls::requests::delete),
        DESCRIBE_CONFIGS => {
            let request = decode(key, version, body)?;
            Started::Later(Box::pin(async move {
                Outcome::encoded(configs::describe_frame::build(&context, header.correlation_id, request).await)
            }))
        }
        ALTER_CONFIGS => worded!(configs::replace::handle),
        ALTER_REPLICA_LOG_DIRS => audited!(cluster::alter_log_dirs::handle),
        DESCRIBE_LOG_DIRS => in_turn!(cluster::log_dirs::describe),
        CREATE_PARTITIONS => worded!(topics::create_delete::create_partitions),
        DELETE_GROUPS => audited!(groups::classic::delete),
        ELECT_LEADERS => worded!(topics::elections::elect),
        ALTER_PARTITION_REASSIGNMENTS => worded!(topics::reassignments::alter),
        LIST_PARTITION_REASSIGNMENTS => worded!(topics::reassignments::list),
        INCREMENTAL_ALTER_CONFIGS => audited!(configs::alter::handle, KafkaWording::in_kafkas_words),
        TXN_OFFSET_COMMIT => later!(groups::txn_offset_commit::handle),
        OFFSET_DELETE => audited!(groups::offset_delete::delete),
        DESCRIBE_CLIENT_QUOTAS => worded!(quotas::describe),
        ALTER_CLIENT_QUOTAS => worded!(quotas::alter),
        SASL_HANDSHAKE => later!(without_sasl::handshake),
        SASL_AUTHENTICATE => later!(without_sasl::authenticate),
        CREATE_DELEGATION_TOKEN => later!(credentials::tokens::create),
        RENEW_DELEGATION_TOKEN => later!(credentials::tokens::renew),
        EXPIRE_DELEGATION_TOKEN => later!(credentials::tokens::expire),
        DESCRIBE_DELEGATION_TOKEN => later!(credentials::tokens::describe),
        DESCRIBE_USER_SCRAM_CREDENTIALS => worded!(credentials::users::describe),
        ALTER_USER_SCRAM_CREDENTIALS => worded!(credentials::users::alter),
        DESCRIBE_QUORUM => worded!(cluster::quorum::describe),
        UPDATE_FEATURES => worded!(cluster::update_features::update),
        DESCRIBE_CLUSTER => later!(cluster::brokers::describe),
        WRITE_TXN_MARKERS => audited!(transactions::markers::write),
        DESCRIBE_PRODUCERS => in_turn!(transactions::producers::describe),
        UNREGISTER_BROKER => worded!(cluster::brokers::unregister),
        DESCRIBE_TRANSACTIONS => later!(transactions::describe::describe),
        LIST_TRANSACTIONS => later!(transactions::describe::list),
        CONSUMER_GROUP_HEARTBEAT => later!(groups::consumer::heartbeat),
        CONSUMER_GROUP_DESCRIBE => worded!(groups::consumer::describe),
        GET_TELEMETRY_SUBSCRIPTIONS | PUSH_TELEMETRY if !context.services.client_metrics.is_enabled => {
            return Err(CloseReason::UnknownApi(key));
        }
        GET_TELEMETRY_SUBSCRIPTIONS => later!(client_metrics::subscribe),
        PUSH_TELEMETRY => later!(client_metrics::push),
        SHARE_GROUP_HEARTBEAT => later!(groups::share::heartbeat),
        SHARE_GROUP_DESCRIBE => worded!(groups::share::describe),
        READ_SHARE_GROUP_STATE => later!(groups::share_state::read),
        WRITE_SHARE_GROUP_STATE => later!(groups::share_state::write),
        DESCRIBE_SHARE_GROUP_OFFSETS => later!(groups::share_offsets::describe),
        ALTER_SHARE_GROUP_OFFSETS => audited!(groups::share_offsets::alter),
        DELETE_SHARE_GROUP_OFFSETS => audited!(groups::share_offsets::delete),
        LIST_CONFIG_RESOURCES => later!(configs::list::handle),
        DESCRIBE_TOPIC_PARTITIONS => later!(topics::describe::handle),
        ADD_RAFT_VOTER => later!(cluster::quorum::add),
        REMOVE_RAFT_VOTER => worded!(cluster::quorum::remove),
        other => return Err(CloseReason::UnknownApi(other)),
    })
}

/// Answers a request in a version that is not served. A client that opens with a newer ApiVersions than ours learns
/// which versions we know. An old Produce is refused in its own shape. Any other request closes the connection,
/// because the shape of its answer is unknown.
fn unserved_version(is_replica_listener: bool, header: &Header, body: &Bytes) -> Result<Started, CloseReason> {
    let (key, version) = (header.api_key, header.version);
    match key {
        API_VERSIONS => {
            let header = Header { version: 0, client_id: None, ..*header };
            let response = cluster::api_versions::unsupported(is_replica_listener);
            Ok(Started::Ready(Outcome::reply(&header, &response)))
        }
        PRODUCE => produce::legacy::refuse(header.correlation_id, version, body)
            .map(|frame| Started::Ready(Outcome::Reply(Reply::of(frame))))
            .ok_or(CloseReason::UnknownVersion { key, version }),
        _ => Err(CloseReason::UnknownVersion { key, version }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Buf;

    fn ask(api_key: i16, version: i16, body: &'static [u8]) -> Result<Bytes, CloseReason> {
        let header = Header { api_key, version, correlation_id: 7, client_id: None };
        match unserved_version(false, &header, &Bytes::from_static(body))? {
            Started::Ready(Outcome::Reply(reply)) => Ok(reply.segments.into_iter().flatten().collect()),
            _ => panic!("an answer, at once"),
        }
    }

    #[test]
    fn a_client_newer_than_this_node_learns_the_table_in_version_0() {
        let mut frame = ask(API_VERSIONS, 99, b"whatever").unwrap();
        assert_eq!(frame.get_i32() as usize, frame.len());
        assert_eq!((frame.get_i32(), frame.get_i16(), frame.get_i32()), (7, 35, served(false).count() as i32));
        assert_eq!(frame.len(), served(false).count() * 6, "no tagged fields, no throttle time");
    }

    #[test]
    fn other_unserved_versions_are_refused_or_closed() {
        assert!(ask(PRODUCE, 2, &[0, 1, 0, 0, 0, 9, 0, 0, 0, 0]).is_ok());
        assert!(matches!(ask(PRODUCE, 2, &[0, 1]), Err(CloseReason::UnknownVersion { key: 0, version: 2 })));
        assert!(matches!(ask(PRODUCE, 14, &[]), Err(CloseReason::UnknownVersion { .. })));
        assert!(matches!(ask(FETCH, 3, &[]), Err(CloseReason::UnknownVersion { .. })));
    }
}
