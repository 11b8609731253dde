//! The objects that a cluster has, in the form of a declaration.

use crate::declaration::Owner;
use highwater_admin_api::access::acl_message;
use highwater_admin_api::members::{self, MODE};
use highwater_config::schedule::target_in;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_metadata::access::acl::Acl;
use highwater_metadata::sets::{Member, unpack};
use highwater_proto::admin::{DescribeDeclaredResponse, SchemaScope, SchemaVersion, ScramKeys};
use highwater_registry::settings::Config;
use highwater_text::words::named;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct ClusterState {
    pub topics: BTreeMap<String, StoredTopic>,
    /// Has no owner without values.
    pub settings: BTreeMap<Owner, BTreeMap<String, String>>,
    pub acls: BTreeSet<Acl>,
    /// The salts of each user, which only admins get.
    pub users: BTreeMap<String, Vec<ScramKeys>>,
    /// The versions of each subject, deleted ones too, the oldest first.
    pub subjects: BTreeMap<String, Vec<SchemaVersion>>,
    pub sets: BTreeMap<String, StoredSet>,
    /// The reason why the cluster cannot store sets.
    pub sets_refusal: Option<String>,
    pub enforces_acls: bool,
    pub allows_without_acl: bool,
    pub awaits_restore: bool,
    /// The ACLs hide some topics, groups or subjects from the caller.
    pub hides_objects: bool,
    /// For each config that single brokers have set for themselves, a sentence that names them.
    pub overridden_configs: BTreeMap<String, String>,
    /// The defaults that topics inherit from a node's file.
    pub file_defaults: BTreeMap<String, String>,
}

#[derive(PartialEq)]
pub(crate) struct StoredTopic {
    pub id: Member,
    pub partitions: i32,
    /// `None` if the partitions differ in it.
    pub replication_factor: Option<i32>,
    pub is_mirror: bool,
}

#[derive(Default)]
pub(crate) struct StoredSet {
    pub run: u64,
    pub members: BTreeSet<Member>,
}

impl ClusterState {
    pub(crate) fn of(
        described: DescribeDeclaredResponse,
        versions: Vec<SchemaVersion>,
        scopes: Vec<SchemaScope>,
    ) -> anyhow::Result<ClusterState> {
        let acls = described.acls.iter().map(acl_message::decode).collect::<Result<_, _>>();
        let sets = described.sets.into_iter();
        let mut state = ClusterState {
            acls: acls.map_err(anyhow::Error::msg)?,
            users: described.users.into_iter().map(|user| (user.name, user.salts)).collect(),
            sets: sets
                .map(|set| (set.name, StoredSet { run: set.run, members: unpack(&set.members).collect() }))
                .collect(),
            sets_refusal: described.sets_refusal,
            enforces_acls: described.enforces_acls,
            allows_without_acl: described.allows_without_acl,
            awaits_restore: described.awaits_restore,
            hides_objects: described.hides_objects,
            overridden_configs: described.overridden_configs.into_iter().collect(),
            file_defaults: described.file_defaults.into_iter().collect(),
            ..ClusterState::default()
        };
        state.add_values(Owner::Cluster, described.cluster_configs);
        for topic in described.topics {
            state.add_values(Owner::Topic(topic.name.clone()), topic.configs);
            let (id, partitions) = (Member::from_slice(&topic.id)?, topic.partitions);
            let stored = StoredTopic {
                id,
                partitions,
                replication_factor: topic.replication_factor,
                is_mirror: topic.is_mirror,
            };
            state.topics.insert(topic.name, stored);
        }
        described.groups.into_iter().for_each(|group| state.add_values(Owner::Group(group.name), group.configs));
        for quota in described.quotas {
            let rates = quota.values.into_iter().map(|(name, rate)| (name, rate.to_string()));
            state.add_values(Owner::of_quota(quota.entity.unwrap_or_default()), rates);
        }
        for SchemaScope { scope, config, mode } in scopes {
            let config: Config = if config.is_empty() { Config::default() } else { serde_json::from_str(&config)? };
            let mut fields = config.as_request();
            if !mode.is_empty() {
                fields[MODE] = mode.into();
            }
            let fields = fields.as_object().into_iter().flatten();
            state.add_values(Owner::Scope(scope), fields.map(|(name, value)| (name.clone(), value.to_string())));
        }
        versions
            .into_iter()
            .for_each(|version| state.subjects.entry(version.subject.clone()).or_default().push(version));
        Ok(state)
    }

    /// Returns a note on the selected schedule topics that could not be created again as they are.
    pub(crate) fn note_on_schedules(&self, is_selected: impl Fn(&str) -> bool) -> Option<String> {
        let unmatched = self.topics.iter().filter(|(name, topic)| {
            let target = target_in(|config| self.settings.get(&Owner::Topic(name.to_string()))?.get(config));
            // A missing target may only be hidden.
            let found = target.map(|it| self.topics.get(it));
            found.is_some_and(|it| it.map_or(!self.hides_objects, |target| target.partitions != topic.partitions))
        });
        let names = Vec::from_iter(unmatched.map(|(name, _)| name).filter(|name| is_selected(name)));
        (!names.is_empty()).then(|| {
            format!(
                "the schedule of {} has no target with as many partitions, so an empty cluster would refuse it",
                named("topic", &names)
            )
        })
    }

    /// Returns the member that stands for a value; `None` for the config of a topic that does not exist.
    pub(crate) fn member_of(&self, owner: &Owner, name: &str) -> Option<Member> {
        Some(match owner {
            Owner::Cluster => members::of_cluster_config(name),
            Owner::Topic(topic) => members::of_topic_config(self.topics.get(topic)?.id, name),
            Owner::Group(group) => members::of_group_config(group, name),
            Owner::Scope(scope) => members::of_schema_setting(scope, name),
            Owner::Quota(entity) => members::of_quota(entity, name),
        })
    }

    /// Tells whether the cluster stores a groups claim. The nodes' files may have one too.
    pub(crate) fn stores_groups_claim(&self) -> bool {
        self.settings.get(&Owner::Cluster).is_some_and(|configs| configs.contains_key(GROUPS_CLAIM.name()))
    }

    /// A value from a node's file or an older release may not be in canonical form.
    fn add_values(&mut self, owner: Owner, values: impl IntoIterator<Item = (String, String)>) {
        let normal = |(name, value): (String, String)| {
            let value = owner.normalise(&name, &value).unwrap_or(value);
            (name, value)
        };
        let values = BTreeMap::from_iter(values.into_iter().map(normal));
        if !values.is_empty() {
            self.settings.insert(owner, values);
        }
    }
}
