//! The replicas that a request to move a topic names.

use highwater_proto::admin::MoveTopicRequest;

/// Returns the replicas that a request with a list of brokers gives a partition.
pub fn named_replicas(request: &MoveTopicRequest, partition: i32) -> Vec<i32> {
    rotated_replicas(&request.replicas, if request.partition.is_some() { 0 } else { partition })
}

/// Returns the replicas of a partition: partition n prefers the n-th broker, and the others follow in turn.
fn rotated_replicas(replicas: &[i32], partition: i32) -> Vec<i32> {
    let mut turned = replicas.to_vec();
    let by = usize::try_from(partition).unwrap_or(0) % turned.len().max(1);
    turned.rotate_left(by);
    turned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_prefer_the_brokers_in_turn() {
        assert_eq!(rotated_replicas(&[1, 2, 4], 0), [1, 2, 4]);
        assert_eq!(rotated_replicas(&[1, 2, 4], 1), [2, 4, 1]);
        assert_eq!(rotated_replicas(&[1, 2, 4], 5), [4, 1, 2]);
    }
}
