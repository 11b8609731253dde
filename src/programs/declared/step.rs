//! A plan and its steps.

use crate::error::Place;
use highwater_metadata::sets::Member;
use highwater_proto::admin::MoveTopicRequest;
use highwater_proto::admin::declared_change::Kind;
use std::collections::BTreeSet;

#[derive(Default)]
pub(crate) struct Plan {
    /// In the order in which they are made.
    pub steps: Vec<Step>,
    /// The users that the cluster lacks, and that cannot be created without a password.
    pub missing_users: Vec<String>,
    pub notes: Vec<String>,
    /// The members that the set gains before the first step.
    pub claimed: BTreeSet<Member>,
    /// The members that the set loses: objects that are gone, or that are left to others.
    pub released: BTreeSet<Member>,
}

pub(crate) struct Step {
    pub phase: Phase,
    /// `None` for a difference that no change can remove. The step then has a refusal.
    pub action: Option<Action>,
    pub verb: Verb,
    /// For people, such as "topic orders".
    pub object: String,
    pub details: Vec<String>,
    /// `None` for an object that no file has.
    pub place: Option<Place>,
    /// The members that this step removes from the cluster.
    pub pruned: Vec<Member>,
    /// The consequences that need consent.
    pub losses: Vec<String>,
    pub refusal: Option<String>,
    pub may_pass_later: bool,
    /// The step has the last declared version of a subject, and the cluster has a later one.
    pub is_superseded: bool,
}

pub(crate) enum Action {
    Change(Kind),
    Move(MoveTopicRequest),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verb {
    Create,
    Change,
    Delete,
}

/// The order of steps. After each phase no client has a permission that it has neither before nor after the plan, and no
/// topic has such a retention. Deletions come last, so a plan that fails has deleted as little as it can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    AddDenials,
    /// Only with the next phase, because other people could use these permissions after it.
    RemovePermissionsFirst,
    /// The issuer, the claims and the admin port's logins.
    LoginConfigs,
    AddPermissions,
    Quotas,
    Passwords,
    /// A topic gets a retention of its own before the cluster's changes.
    TopicConfigsFirst,
    ClusterConfigs,
    CreateTopics,
    /// The other changes may rest on the cluster's new configs, or on new topics.
    Configs,
    GrowTopics,
    MoveTopics,
    /// The settings under which the new versions are checked.
    SchemaSettings,
    SchemaVersions,
    DeleteSubjects,
    /// The modes that would refuse the changes before them.
    SchemaLocks,
    RemovePermissions,
    RemoveDenials,
    DeleteUsers,
    DeleteTopics,
}

impl Step {
    pub(crate) fn new(
        phase: Phase,
        verb: Verb,
        object: impl ToString,
        place: Option<&Place>,
        kind: Option<Kind>,
    ) -> Step {
        Step {
            phase,
            action: kind.map(Action::Change),
            verb,
            object: object.to_string(),
            details: Vec::new(),
            place: place.cloned(),
            pruned: Vec::new(),
            losses: Vec::new(),
            refusal: None,
            may_pass_later: false,
            is_superseded: false,
        }
    }

    /// Returns the topic that the step creates, changes or deletes.
    pub(crate) fn topic(&self) -> Option<&str> {
        match self.kind()? {
            Kind::CreateTopic(request) => Some(&request.name),
            Kind::GrowTopic(request) => Some(&request.topic),
            Kind::AlterConfigs(request) => request.topic.as_deref(),
            Kind::PruneTopic(request) => Some(&request.name),
            _ => None,
        }
    }

    pub(crate) fn kind(&self) -> Option<&Kind> {
        match &self.action {
            Some(Action::Change(kind)) => Some(kind),
            _ => None,
        }
    }
}

impl Verb {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Verb::Create => "create",
            Verb::Change => "change",
            Verb::Delete => "delete",
        }
    }
}
