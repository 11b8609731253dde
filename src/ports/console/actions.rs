//! Turns the console's forms into calls of the admin API. `templates/outcome.html` shows their responses.

use super::call::Call;
use super::fields::Fields;
use highwater_admin_api::access::{acl_message, sentence};
use highwater_admin_api::passwords::new_keys;
use highwater_config::topic::{PROTECTED, is_retention_config};
use highwater_config::topic_tiering;
use highwater_proto::admin::find_losses_request::Change;
use highwater_proto::admin::*;
use highwater_text::escape::escaped;
use highwater_text::{quoting, times};

/// Leaves time for the refusal to arrive before the console gives up on the call.
const PROMOTION_TIMEOUT_MS: u32 = 10_000;

/// Returns the call for an action's form. This may hash a password, so it must not run on a serving thread.
pub(crate) fn call(action: &str, form: &Fields) -> Result<Call, String> {
    Ok(match action {
        "create-topic" => {
            let request = CreateTopicRequest {
                name: form.required("topic")?.trim().to_string(),
                partitions: form.number("partitions")?,
                replication_factor: form.number("replicas")?,
                configs: form.pairs("configs")?.into_iter().collect(),
                validate_only: false,
            };
            to("Topics/Create", &request)
        }
        "grow-topic" => {
            let (topic, count) = (confirmed(form, "topic")?, form.required_number("partitions")?);
            to("Topics/CreatePartitions", &CreatePartitionsRequest { topic, count, validate_only: false })
        }
        "delete-topic" => to("Topics/Delete", &DeleteTopicRequest { name: confirmed(form, "topic")? }),
        "purge-topic" => {
            to("Topics/Purge", &PurgeTopicRequest { name: confirmed(form, "topic")?, ..Default::default() })
        }
        "set-config" | "unset-config" => to("Configs/Alter", &config_change(action == "set-config", form)?),
        "set-retention" => to("Configs/Alter", &config_change(form.is_set("value"), form)?),
        "preview-delete" => dry_run(Change::DeleteTopic(DeleteTopicRequest { name: form.required("topic")? })),
        "preview-purge" => {
            dry_run(Change::PurgeTopic(PurgeTopicRequest { name: form.required("topic")?, ..Default::default() }))
        }
        "preview-retention" => dry_run(Change::AlterConfigs(config_request(form.is_set("value"), form)?)),
        "send-record" => to("Records/Send", &record(form)?),

        "preview-schema" => to("Schemas/Check", &registration(form)?),
        "register-schema" => to("Schemas/Register", &registration(form)?),
        "delete-schema" | "erase-schema" => {
            let (subject, version) = (confirmed(form, "subject")?, form.number("version")?);
            to("Schemas/Delete", &DeleteSubjectRequest { subject, version, permanent: action == "erase-schema" })
        }

        "preview-reset" => to("Groups/ResetOffsets", &offset_reset(form.required("group")?, false, form)?),
        "reset-offsets" => to("Groups/ResetOffsets", &offset_reset(confirmed(form, "group")?, true, form)?),
        "delete-group" => {
            to("Groups/Delete", &DeleteGroupRequest { name: confirmed(form, "group")?, ..Default::default() })
        }

        "drain" | "undrain" => {
            let request = SetDrainingRequest { broker: form.required_number("broker")?, draining: action == "drain" };
            to("Brokers/SetDraining", &request)
        }
        "plan-reassign" => to("Moves/DescribeTopicPlan", &topic_move(form.required("topic")?, None, form)?),
        "reassign-topic" => {
            let topic = confirmed(form, "topic")?;
            let plan_id = form.number("plan")?.ok_or("nothing was moved, because there is no plan yet")?;
            to("Moves/MoveTopic", &topic_move(topic, Some(plan_id), form)?)
        }
        "cancel-moves" => {
            to("Moves/Cancel", &CancelMovesRequest { topic: form.optional("topic"), broker: form.number("broker")? })
        }
        "plan-removal" => to("Moves/DescribeRemoval", &removal(form)?),
        "remove-broker" => to("Moves/BeginRemoval", &removal(form)?),
        "stop-broker" => to("Moves/StopBroker", &confirmed(form, "broker").and_then(|_| removal(form))?),
        "finish-removal" => to("Moves/FinishRemoval", &confirmed(form, "broker").and_then(|_| removal(form))?),
        "plan-balance" => to("Balance/Describe", &DescribeBalanceRequest { plan: true, ..Default::default() }),
        "apply-balance" => to("Balance/Apply", &ApplyBalanceRequest::default()),
        "set-balancer" => to("Balance/SetEnabled", &SetBalancerEnabledRequest { enabled: form.is_set("enabled") }),
        "finalize-upgrade" => {
            confirmed(form, "word")?;
            to("Upgrade/Finalize", &FinalizeUpgradeRequest {})
        }

        "pause-link" => to("Mirrors/Pause", &whole_link(form.required("link")?)),
        "resume-link" => to("Mirrors/Resume", &whole_link(form.required("link")?)),
        "fail-over-link" => to("Mirrors/Failover", &whole_link(confirmed(form, "link")?)),
        "promote-link" => {
            let (name, deny_writes) = (confirmed(form, "link")?, form.is_set("deny_writes"));
            let timeout_ms = PROMOTION_TIMEOUT_MS;
            to("Mirrors/Promote", &PromoteMirrorRequest { name, deny_writes, timeout_ms, ..Default::default() })
        }

        "abort-transaction" => {
            let request = AbortTransactionRequest {
                topic: confirmed(form, "topic")?,
                partition: form.required_number("partition")?,
                start_offset: form.required_number("offset")?,
                forwarded: false,
            };
            to("Transactions/Abort", &request)
        }
        "create-user" => to("Users/Create", &user(form.required("user")?, false, form)?),
        "change-password" => to("Users/Create", &user(confirmed(form, "user")?, true, form)?),
        "delete-user" => to("Users/Delete", &DeleteUserRequest { name: confirmed(form, "user")? }),
        "end-sessions" => to("Users/SignOut", &SignOutRequest { name: form.required("user")? }),
        "explain-acl" => to("Acls/Explain", &question(form)?),
        "add-acl" => to("Acls/Add", &acls(form, true)?),
        "remove-acl" => confirmed(form, "principal").and_then(|_| Ok(to("Acls/Remove", &acls(form, false)?)))?,
        "set-quota" | "remove-quota" => to("Quotas/Alter", &quota_change(action == "set-quota", form)?),
        "subscribe" => {
            let request = MetricsSubscription {
                name: form.required("name")?,
                metrics: vec![form.required("metrics")?],
                interval_ms: form.number("interval_ms")?,
                matches: form.optional("match").into_iter().collect(),
            };
            to("ClientMetrics/SetSubscription", &request)
        }
        "unsubscribe" => {
            to("ClientMetrics/DeleteSubscription", &DeleteMetricsSubscriptionRequest { name: form.required("name")? })
        }
        _ => return Err(format!("the console has no action '{action}'")),
    })
}

fn to(method: &'static str, request: &impl prost::Message) -> Call {
    Call::new("result", method, request)
}

fn removal(form: &Fields) -> Result<RemovalRequest, String> {
    Ok(RemovalRequest { broker: form.required_number("broker")? })
}

fn topic_move(topic: String, plan_id: Option<u32>, form: &Fields) -> Result<MoveTopicRequest, String> {
    let ids = form.get("brokers").unwrap_or_default().split([',', ' ']).filter(|id| !id.is_empty());
    let ids = ids.map(|id| id.parse().map_err(|_| format!("'{id}' is not the id of a broker; write them as 1,2,3")));
    let (partition, replication_factor) = (form.number("partition")?, form.number("factor")?);
    Ok(MoveTopicRequest { topic, partition, replication_factor, replicas: ids.collect::<Result<_, _>>()?, plan_id })
}

fn whole_link(name: String) -> ChangeMirrorRequest {
    ChangeMirrorRequest { name, topics: Vec::new() }
}

/// Returns the name of the object of a destructive action, if the visitor has typed it again as the page shows it.
fn confirmed(form: &Fields, field: &str) -> Result<String, String> {
    let name = form.required(field)?;
    match form.get("confirm") {
        Some(typed) if typed == name || typed == escaped(&name) => Ok(name),
        _ => Err(format!("nothing was changed; to confirm, type the name '{name}'")),
    }
}

/// Tells whether a change of this config of a topic or broker can delete records, or allow that.
pub(crate) fn deletes_records(config: &str) -> bool {
    is_retention_config(config) || config == topic_tiering::ENABLE.name() || config == PROTECTED.name()
}

fn dry_run(change: Change) -> Call {
    to("Losses/Find", &FindLossesRequest { change: Some(change) })
}

fn config_change(is_set: bool, form: &Fields) -> Result<AlterConfigsRequest, String> {
    if deletes_records(&form.required("name")?) {
        confirmed(form, if form.optional("topic").is_some() { "topic" } else { "name" })?;
    }
    config_request(is_set, form)
}

fn config_request(is_set: bool, form: &Fields) -> Result<AlterConfigsRequest, String> {
    let (topic, broker, name) = (form.optional("topic"), form.number("broker")?, form.required("name")?);
    let mut request = AlterConfigsRequest { topic, broker, ..Default::default() };
    if is_set {
        request.set.insert(name, form.text("value"));
    } else {
        request.unset.push(name);
    }
    Ok(request)
}

fn record(form: &Fields) -> Result<SendRecordRequest, String> {
    let header = |(key, value): (String, String)| RecordHeader { key, value: Some(value.into_bytes()) };
    Ok(SendRecordRequest {
        topic: form.required("topic")?,
        partition: form.number("partition")?,
        key: form.optional("key").map(String::into_bytes),
        value: (!form.is_set("tombstone")).then(|| form.text("value").into_bytes()),
        headers: form.pairs("headers")?.into_iter().map(header).collect(),
        delay_ms: form.optional("delay").as_deref().map(times::duration_ms).transpose()?.map(i64::unsigned_abs),
        uses_topic_subjects: !form.is_set("as_text"),
        key_subject: form.text("key_subject").trim().to_string(),
        value_subject: form.text("value_subject").trim().to_string(),
        ..Default::default()
    })
}

fn registration(form: &Fields) -> Result<RegisterSchemaRequest, String> {
    // A subject in a context has colons too, so only a number at the end is a version. -1 stands for the latest.
    let reference = |(name, target): (String, String)| {
        let numbered = target.rsplit_once(':').and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
        let (subject, version) = numbered.unwrap_or((&target, -1));
        SchemaReference { name, subject: subject.into(), version }
    };
    let schema = SchemaVersion {
        subject: form.required("subject")?,
        format: form.required("format")?,
        text: form.required("schema")?,
        references: form.pairs("references")?.into_iter().map(reference).collect(),
        ..Default::default()
    };
    Ok(RegisterSchemaRequest { schema: Some(schema), normalize: false })
}

fn offset_reset(name: String, execute: bool, form: &Fields) -> Result<ResetOffsetsRequest, String> {
    use reset_offsets_request::To;
    let to = match form.get("to") {
        Some("earliest") => To::Earliest(true),
        Some("latest") => To::Latest(true),
        Some("offset") => To::Offset(form.required_number("offset")?),
        Some("shift") => To::ShiftBy(form.required_number("shift")?),
        _ => To::TimeMs(form.time_ms("time")?.ok_or("give the time from which the group should read")?),
    };
    let selection = form.optional("topic").map(|topic| TopicSelection { topic, partitions: Vec::new() });
    let (all_topics, topics) = (selection.is_none(), selection.into_iter().collect());
    Ok(ResetOffsetsRequest { name, topics, all_topics, to: Some(to), execute, ..Default::default() })
}

fn user(name: String, replace: bool, form: &Fields) -> Result<CreateUserRequest, String> {
    Ok(CreateUserRequest { name, keys: new_keys(&form.required("password")?), replace })
}

fn acls(form: &Fields, is_adding: bool) -> Result<ChangeAclsRequest, String> {
    let acls = sentence::parse(&quoting::split(&form.required("sentence")?)?)?;
    acls.iter().filter(|_| is_adding).try_for_each(sentence::check_effect)?;
    Ok(ChangeAclsRequest { acls: acls.iter().map(acl_message::encode).collect() })
}

fn question(form: &Fields) -> Result<ExplainRequest, String> {
    let [question] = &sentence::parse(&quoting::split(&form.required("sentence")?)?)?[..] else {
        return Err("ask about one operation, as in 'alice may read topic orders'".into());
    };
    let groups = form.get("groups").unwrap_or_default().lines().map(str::trim).filter(|group| !group.is_empty());
    Ok(ExplainRequest { question: Some(acl_message::encode(question)), groups: groups.map(String::from).collect() })
}

/// Each part of the entity has two fields: its name, and `NAME_default` for the default of its kind.
fn quota_change(is_set: bool, form: &Fields) -> Result<AlterQuotasRequest, String> {
    let name =
        |kind: &str| if form.is_set(&format!("{kind}_default")) { Some(String::new()) } else { form.optional(kind) };
    let entity = QuotaEntity { user: name("user"), client_id: name("client_id"), ip: name("ip") };
    let mut request = AlterQuotasRequest { entity: Some(entity), ..Default::default() };
    if is_set {
        request.set.insert(form.required("quota")?, form.required_number("limit")?);
    } else {
        request.remove.push(form.required("quota")?);
    }
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_protection_needs_the_name_of_its_topic() {
        let form = |confirm| Fields::of(&[("topic", "a"), ("name", PROTECTED.name()), ("confirm", confirm)]);
        assert_eq!(["", "a"].map(|typed| call("unset-config", &form(typed)).is_ok()), [false, true]);
    }

    #[test]
    fn destructive_actions_need_the_name_of_their_object() {
        let actions =
            ["delete-topic", "purge-topic", "grow-topic", "reset-offsets", "delete-group", "abort-transaction"];
        let more = ["change-password", "delete-user", "remove-acl", "set-config", "delete-schema", "erase-schema"];
        for action in actions.into_iter().chain(more) {
            let form = |confirm| {
                let names = ["topic", "group", "user", "principal", "subject"].map(|field| (field, "a"));
                let numbers = ["partition", "partitions", "offset", "password"].map(|field| (field, "1"));
                let rest = [
                    ("to", "latest"),
                    ("name", "retention.ms"),
                    ("sentence", "a may read topic t"),
                    ("confirm", confirm),
                ];
                Fields::of(&[&names[..], &numbers, &rest].concat())
            };
            assert!(call(action, &form("A")).is_err_and(|reason| reason.contains("type the name")), "{action}");
            assert!(call(action, &form("a")).is_ok(), "{action}");
        }
    }
}
