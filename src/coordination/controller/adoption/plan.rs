//! The plan itself: the changes, the topics with their configs, and the facts that cannot be adopted.

use super::changes;
use super::inherited::{self, ClusterConfigs};
use super::logins::{self, LoginConfigs};
use highwater_config::topic_tiering::ENABLE;
use highwater_ids::BrokerId;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::command::ConfigChange;
use highwater_metadata::image::Image;
use highwater_metadata::image::configs::Configs;
use highwater_platform::clock;
use highwater_text::words::named;
use highwater_tier::backup::checkpoint::contents::{ConfigsByResource, Contents, SavedTopic, Secrets};
use highwater_tier::backup::checkpoint::format::Checkpoint;
use highwater_tier::backup::checkpoint::offsets::GroupOffsets;
use highwater_tier::backup::checkpoint::supplement::SavedConfigs;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WayBack {
    /// The image is an earlier state of the same cluster, so all that only it has was deleted since.
    Recovery,
    /// The image is that of a new cluster, which keeps the users and configs of its own.
    ClusterRestore,
    TopicRestore,
}

pub struct AdoptionFacts<'a> {
    pub way: WayBack,
    pub image: &'a Image,
    pub checkpoint: &'a Checkpoint,
    /// The facts to adopt: the checkpoint's or a part of them, or the image's own if those are newer.
    pub contents: Contents,
    /// `None` if they cannot be read. The image then keeps its own.
    pub secrets: Option<&'a Secrets>,
    /// The configs in the files of the brokers that go on. They are `None` for a broker that has not told them.
    pub files: BTreeMap<BrokerId, Option<SavedConfigs>>,
}

pub struct Adoption {
    /// Its topics have the configs that they get.
    pub contents: Contents,
    pub access: Vec<AccessChange>,
    /// The changes of all configs but those of topics.
    pub configs: Vec<ConfigChange>,
    /// The configs that topics inherit afterwards.
    pub inherited: ClusterConfigs,
    pub warnings: Vec<String>,
}

/// Costs O(image).
pub fn make(AdoptionFacts { way, image, checkpoint, mut contents, secrets, files }: AdoptionFacts<'_>) -> Adoption {
    let is_recovery = way == WayBack::Recovery;
    let old_files = checkpoint.supplement.broker_configs.clone();
    let saved_logins = LoginConfigs::saved(&contents, old_files.iter().flat_map(BTreeMap::values));
    let left_out = logins::leave_out_newer(image, &mut contents);
    let (own_contents, own_secrets) = (Contents::of(image, GroupOffsets::new()), Secrets::of(image));
    let (own, saved) = ((&own_contents, &own_secrets), (&contents, secrets.unwrap_or(&own_secrets)));
    let (access, configs) = (changes::access(own, saved, is_recovery), changes::configs(own, saved, is_recovery));

    let knows_files = old_files.is_some();
    let old_stored = if way == WayBack::TopicRestore { &checkpoint.contents.configs } else { &contents.configs };
    let old = ClusterConfigs::new(Configs::default(), old_stored, &old_files.unwrap_or_default());
    let silent = Vec::from_iter(files.iter().filter(|(_, told)| told.is_none()).map(|(id, _)| *id));
    let files: BTreeMap<_, _> = files.into_iter().map(|(id, told)| (id, told.unwrap_or_default())).collect();
    let after = logins::image_after(image, &access, &configs);
    let new = ClusterConfigs::new(after.configs.clone(), &ConfigsByResource::new(), &files);

    // The survivors' files are better than a guess.
    let pins = knows_files || !is_recovery;
    let mut warnings = if pins { pin_configs(&mut contents.topics, &old, &new, knows_files) } else { Vec::new() };
    warnings.extend(resume_tiering(&mut contents.topics));
    if !silent.is_empty() {
        let brokers = named("broker", &silent);
        warnings.push(format!("cannot read the configs of {brokers}, whose own retention may delete restored records"));
    }
    if way != WayBack::TopicRestore {
        let changed = if knows_files { inherited::changed_file_configs(&old, &new) } else { Vec::new() };
        warnings.extend((!changed.is_empty()).then(|| {
            format!("the old nodes had other configs, which only their files can set: {}", changed.join(", "))
        }));
        if !contents.acls.is_empty() && !inherited::checks_acls(&new) {
            warnings
                .push("the ACLs will have no effect, because authorizer.class.name is not set on all brokers".into());
        }
        let [own_logins, new_logins] = [image, &after].map(|image| LoginConfigs::in_force(image, files.values()));
        warnings.extend(left_out.into_iter().chain(logins::lost_settings(&saved_logins, &new_logins)));
        if !is_recovery {
            warnings.extend(logins::of_restore(&after, [&saved_logins, &own_logins, &new_logins]));
        }
        if !is_recovery || checkpoint.supplement.mirrors.is_none() {
            warnings.extend(unknown_links(image, &contents));
        }
    }
    Adoption { contents, access, configs, inherited: new, warnings }
}

/// Tiers the topics again whose tiering was about to end. The disks that were to keep their records may be lost.
fn resume_tiering(topics: &mut [SavedTopic]) -> Option<String> {
    let mut resumed = Vec::new();
    for topic in topics.iter_mut().filter(|topic| topic.has_tiered_records()) {
        if topic.configs.insert(ENABLE.name().to_string(), "true".to_string()).is_none_or(|before| before != "true") {
            resumed.push(topic.name.clone());
        }
    }
    let topics = named("topic", &resumed);
    (!resumed.is_empty()).then(|| format!("the tiering of {topics} had not ended yet, and is turned on again"))
}

/// Names the links and mirrors that the image lacks, where they are not adopted.
fn unknown_links(image: &Image, contents: &Contents) -> Vec<String> {
    let links = Vec::from_iter(contents.links.iter().filter(|link| !image.mirrors.links.contains_key(*link)));
    let mirrors = |is_kept: bool| {
        let unknown = contents.topics.iter().filter(|topic| topic.is_mirror && !image.mirrors.is_read_only(topic.id));
        let chosen = unknown.filter(|topic| (!topic.is_left_to_link() || image.topic(topic.id).is_some()) == is_kept);
        let names = Vec::from_iter(chosen.map(|topic| &topic.name));
        (!names.is_empty()).then(|| named("topic", &names))
    };
    let advice = match contents.topics.iter().any(|topic| topic.is_mirror) {
        true => format!("create {} again", named("mirror link", &links)),
        false => format!("{} copied no topic any more, and will not come back", named("mirror link", &links)),
    };
    let warnings = [
        (!links.is_empty()).then_some(advice),
        mirrors(true).map(|topics| format!("the mirror {topics} will take writes, as after a failover")),
        mirrors(false).map(|topics| format!("the untiered mirror {topics} will be left to a new link")),
    ];
    warnings.into_iter().flatten().collect()
}

/// Gives the topics the inherited values that would change otherwise. Returns the warnings about that.
fn pin_configs(
    topics: &mut [SavedTopic],
    old: &ClusterConfigs,
    new: &ClusterConfigs,
    knows_files: bool,
) -> Vec<String> {
    let [usual, cautious] = [true, false].map(|trusts_new| match knows_files {
        true => inherited::pinned(old, new),
        false => inherited::pinned_without_files(old, new, trusts_new),
    });
    let (mut set, mut changed) = (BTreeSet::new(), Vec::new());
    for topic in topics.iter_mut() {
        // Without the old files only the records at stake justify a guess.
        if !knows_files && !topic.has_tiered_records() {
            continue;
        }
        let pins = if !knows_files && would_lose_records(topic, new) { &cautious } else { &usual };
        let before = topic.configs.len();
        for (name, value) in pins {
            topic.configs.entry(name.clone()).or_insert_with(|| {
                set.insert(format!("{name}={value}"));
                value.clone()
            });
        }
        changed.extend((topic.configs.len() > before).then(|| topic.name.clone()));
    }
    let (set, topics) = (Vec::from_iter(set).join(", "), named("topic", &changed));
    const UNKNOWN: &str = "the checkpoint lacks the configs of the old nodes' files, such as log.retention.ms";
    match (knows_files, changed.is_empty()) {
        (true, true) => Vec::new(),
        (true, false) => vec![format!("{set} will be set on {topics}, as inherited from the old brokers' configs")],
        (false, true) => vec![format!("{UNKNOWN}; topics inherit those of this cluster")],
        (false, false) => vec![format!(
            "{UNKNOWN}. To keep all records, {set} will be set on {topics}; check retention and cleanup.policy afterwards"
        )],
    }
}

/// Tells whether the topic's oldest segment in some partition is beyond the retention that it would inherit.
fn would_lose_records(topic: &SavedTopic, new: &ClusterConfigs) -> bool {
    let (retention, now_ms) = (new.retention(&topic.configs), clock::wall_ms());
    let mut summaries = topic.partitions.iter().filter_map(|partition| partition.tiered?.stored);
    summaries.any(|stored| retention.certainly_expired_bytes(stored, now_ms) > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::TopicId;

    #[test]
    fn only_a_link_that_still_had_mirrors_is_to_be_created_again() {
        let advice = [true, false].map(|is_mirror| {
            let (id, configs) = (TopicId::default(), Default::default());
            let topics = vec![SavedTopic { id, name: "orders".into(), configs, is_mirror, partitions: Vec::new() }];
            let contents = Contents { topics, links: vec!["old".into()], ..Contents::default() };
            unknown_links(&Image::default(), &contents).remove(0)
        });
        assert_eq!(advice.map(|advice| advice.starts_with("create")), [true, false]);
    }
}
