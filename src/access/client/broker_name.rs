//! The client id of a broker on another broker's replica port. It names the caller's cluster and history.
//!
//! Topic ids and epochs do not keep two clusters apart, because a restore, a copied data directory and a recovery keep
//! them.

use highwater_metadata::image::Image;

/// The name under which brokers send markers, verifications and share states. Followers call themselves `replica-N`.
pub(crate) const COORDINATOR: &str = "highwater-broker";

/// Returns `NAME@LINEAGE`.
pub fn of(name: &str, image: &Image) -> String {
    format!("{name}@{}", image.lineage())
}

/// Tells whether a caller is a broker of another cluster or history. A broker without a lineage has a skipped release.
pub fn is_foreign(client_id: &str, image: &Image) -> bool {
    match client_id.split_once('@') {
        Some((_, lineage)) => lineage.parse() != Ok(image.lineage()),
        None => client_id == COORDINATOR || client_id.starts_with("replica-"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::ClusterId;
    use highwater_proto::metadata::{Recoveries, Recovery};
    use std::sync::Arc;
    use uuid::Uuid;

    #[test]
    fn only_brokers_of_the_same_cluster_and_history_are_served() {
        let image = Image { cluster_id: ClusterId(Uuid::from_u128(1)), ..Image::default() };
        let other = Image { cluster_id: ClusterId(Uuid::from_u128(2)), ..Image::default() };
        let all = vec![Recovery { id: Uuid::from_u128(3).to_string(), ..Recovery::default() }];
        let recovered = Image { recoveries: Arc::new(Recoveries { all, ..Default::default() }), ..image.clone() };
        for (caller, receiver) in [(&image, &other), (&image, &recovered), (&recovered, &image)] {
            assert!(is_foreign(&of("replica-2", caller), receiver) && !is_foreign(&of("replica-2", caller), caller));
        }
        assert!(is_foreign("replica-2", &image));
        assert!(!is_foreign("highwater-canary", &recovered));
    }
}
