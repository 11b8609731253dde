//! Tells whether the cluster is healthy enough for new moves.

use highwater_ids::*;
use highwater_metadata::image::Image;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Health {
    /// For people: the reason why nothing may begin to move.
    pub trouble: Option<String>,
    /// Partitions that are being moved, by anybody.
    pub moving: usize,
}

impl Health {
    /// Looks at every partition.
    pub(crate) fn of(image: &Image) -> Health {
        let (mut moving, mut unhealthy, mut example) = (0, 0, None);
        for topic in image.topics.values() {
            for (number, partition) in topic.partitions.iter().enumerate() {
                moving += usize::from(partition.reassignment.is_some());
                let fault = match partition.adding().iter().find(|broker| !image.is_active(**broker)) {
                    _ if partition.leader.is_none() => "has no leader (`highwater doctor` says what to do)",
                    _ if partition.is_under_replicated() => "has a replica out of sync",
                    Some(_) => "is being moved to a broker that is down",
                    None => continue,
                };
                unhealthy += 1;
                example.get_or_insert_with(|| format!("{}-{number} {fault}", topic.name));
            }
        }
        let trouble = example.map(|example| match unhealthy {
            1 => example,
            _ => format!("{unhealthy} partitions are unhealthy; {example}"),
        });
        Health { trouble, moving }
    }
}

/// Tells cheaply whether two images have the same brokers, partitions and configs. It may say no for equal ones.
pub(crate) fn is_unchanged(old: &Image, new: &Image) -> bool {
    old.topics.ptr_eq(&new.topics)
        && old.brokers.ptr_eq(&new.brokers)
        && old.configs.overrides.ptr_eq(&new.configs.overrides)
}

/// The brokers that take replicas, with their racks. A plan is outdated once they change.
pub(crate) type Roster = Vec<(BrokerId, Option<String>)>;

pub(crate) fn roster(image: &Image) -> Roster {
    let takers = image.brokers.iter().filter(|(_, broker)| broker.takes_replicas());
    takers.map(|(id, broker)| (*id, broker.registration.rack.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{edit, image_with, topic};

    #[test]
    fn the_trouble_names_a_partition() {
        let mut image = image_with(&[1, 2]);
        let id = topic(&mut image, "t", 1, &[&[1, 2], &[2, 1]]);
        assert_eq!(Health::of(&image), Health::default());
        let before = image.clone();
        assert!(is_unchanged(&before, &image));
        edit(&mut image, TopicPartition::new(id, 1), |p| p.isr.truncate(1));
        assert!(!is_unchanged(&before, &image));
        assert_eq!(Health::of(&image).trouble.unwrap(), "t-1 has a replica out of sync");
        edit(&mut image, TopicPartition::new(id, 0), |p| p.leader = None);
        assert!(Health::of(&image).trouble.unwrap().starts_with("2 partitions are unhealthy; t-0 has no leader"));
    }
}
