# Run with: promtool test rules alerts_test.yml
# In each test all is well for five minutes, and then the trouble begins.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: HighwaterNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="hw",instance="a"}', values: 1+0x5 0+0x24}
      - {series: 'highwater_raft_term{job="hw",instance="a"}', values: 1+0x5 _x25}
      - {series: 'up{job="web",instance="w"}', values: 0+0x5 0+0x24}
    alert_rule_test:
      - {alertname: HighwaterNodeDown, eval_time: 6m}
      - alertname: HighwaterNodeDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "a does not answer scrapes."
              runbook: docs/operate/alerts.md#highwaternodedown
  - name: HighwaterBrokerFenced
    interval: 1m
    input_series:
      - {series: 'highwater_cluster_brokers{job="hw",instance="a",state="fenced"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterBrokerFenced, eval_time: 6m}
      - alertname: HighwaterBrokerFenced
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "warning"}
            exp_annotations:
              summary: "Fenced brokers: 1."
              runbook: docs/operate/alerts.md#highwaterbrokerfenced
  - name: HighwaterPartitionsOffline
    interval: 1m
    input_series:
      - {series: 'highwater_cluster_partitions_offline{job="hw",instance="a"}', values: 0+0x5 3+0x24}
    alert_rule_test:
      - {alertname: HighwaterPartitionsOffline, eval_time: 6m}
      - alertname: HighwaterPartitionsOffline
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "critical"}
            exp_annotations:
              summary: "Partitions without a leader: 3."
              runbook: docs/operate/alerts.md#highwaterpartitionsoffline
  - name: HighwaterPartitionsUnderMinIsr
    interval: 1m
    input_series:
      - {series: 'highwater_partitions_under_min_isr{job="hw",instance="a"}', values: 0+0x5 2+0x24}
    alert_rule_test:
      - {alertname: HighwaterPartitionsUnderMinIsr, eval_time: 6m}
      - alertname: HighwaterPartitionsUnderMinIsr
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "critical"}
            exp_annotations:
              summary: "Partitions that refuse acks=all: 2."
              runbook: docs/operate/alerts.md#highwaterpartitionsunderminisr
  - name: HighwaterPartitionsUnderReplicated
    interval: 1m
    input_series:
      - {series: 'highwater_cluster_partitions_under_replicated{job="hw",instance="a"}', values: 0+0x5 6+0x24}
    alert_rule_test:
      - {alertname: HighwaterPartitionsUnderReplicated, eval_time: 6m}
      - alertname: HighwaterPartitionsUnderReplicated
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "warning"}
            exp_annotations:
              summary: "Partitions with a replica out of sync: 6."
              runbook: docs/operate/alerts.md#highwaterpartitionsunderreplicated
  - name: HighwaterNoController
    interval: 1m
    input_series:
      - {series: 'highwater_controller_active{job="hw",instance="a"}', values: 1+0x5 0+0x24}
    alert_rule_test:
      - {alertname: HighwaterNoController, eval_time: 6m}
      - alertname: HighwaterNoController
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "critical"}
            exp_annotations:
              summary: "No node acts as the controller."
              runbook: docs/operate/alerts.md#highwaternocontroller
  - name: HighwaterQuorumLost
    interval: 1m
    input_series:
      - {series: 'highwater_quorum_lost{job="hw",instance="a"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterQuorumLost, eval_time: 6m}
      - alertname: HighwaterQuorumLost
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "critical"}
            exp_annotations:
              summary: "a has no contact with a majority of the voters."
              description: >-
                Start the missing voters, or mend the network. Only if a majority has lost its data directories for good, run
                `highwater cluster recover`. Never use it for nodes that are merely down or cut off.
              runbook: docs/operate/alerts.md#highwaterquorumlost
  - name: HighwaterVoterDead
    interval: 1m
    input_series:
      - {series: 'highwater_quorum_voters_silent{job="hw",instance="a"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterVoterDead, eval_time: 6m}
      - alertname: HighwaterVoterDead
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "warning"}
            exp_annotations:
              summary: "Voters that do not answer the controller: 1."
              runbook: docs/operate/alerts.md#highwatervoterdead
  - name: HighwaterUncleanElection
    interval: 1m
    input_series:
      - {series: 'highwater_leader_elections_total{job="hw",instance="a",reason="unclean"}', values: 0+0x5 1+1x24}
    alert_rule_test:
      - {alertname: HighwaterUncleanElection, eval_time: 5m}
      - alertname: HighwaterUncleanElection
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "critical"}
            exp_annotations:
              summary: "A replica that was not in sync became a leader."
              runbook: docs/operate/alerts.md#highwateruncleanelection
  - name: HighwaterDiskOffline
    interval: 1m
    input_series:
      - {series: 'highwater_log_folder_offline{job="hw",instance="a",folder="/d"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterDiskOffline, eval_time: 5m}
      - alertname: HighwaterDiskOffline
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", folder: "/d", severity: "critical"}
            exp_annotations:
              summary: "/d on a has failed."
              runbook: docs/operate/alerts.md#highwaterdiskoffline
  - name: HighwaterDiskFull
    interval: 1m
    input_series:
      - {series: 'highwater_log_folder_full{job="hw",instance="a",folder="/d"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterDiskFull, eval_time: 6m}
      - alertname: HighwaterDiskFull
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", folder: "/d", severity: "warning"}
            exp_annotations:
              summary: "/d on a is full, and refuses records."
              runbook: docs/operate/alerts.md#highwaterdiskfull
  - name: HighwaterDiskNearlyFull
    interval: 1m
    input_series:
      - {series: 'highwater_log_folder_free_bytes{job="hw",instance="a",folder="/d"}', values: 11+0x5 5+0x24}
      - {series: 'highwater_log_folder_size_bytes{job="hw",instance="a",folder="/d"}', values: 100+0x5 100+0x24}
    alert_rule_test:
      - {alertname: HighwaterDiskNearlyFull, eval_time: 6m}
      - alertname: HighwaterDiskNearlyFull
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", folder: "/d", severity: "warning"}
            exp_annotations:
              summary: "/d on a has 5% free."
              runbook: docs/operate/alerts.md#highwaterdisknearlyfull
  - name: HighwaterReplicasDamaged
    interval: 1m
    input_series:
      - {series: 'highwater_replicas_damaged{job="hw",instance="a"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterReplicasDamaged, eval_time: 6m}
      - alertname: HighwaterReplicasDamaged
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "Damaged replicas on a: 1."
              runbook: docs/operate/alerts.md#highwaterreplicasdamaged
  - name: HighwaterCompactionFailing
    interval: 1m
    input_series:
      - {series: 'highwater_compaction_failures_total{job="hw",instance="a"}', values: 0+0x5 1+1x24}
    alert_rule_test:
      - {alertname: HighwaterCompactionFailing, eval_time: 6m}
      - alertname: HighwaterCompactionFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "Compaction keeps failing on a."
              runbook: docs/operate/alerts.md#highwatercompactionfailing
  - name: HighwaterProduceSlow
    interval: 1m
    input_series:
      - {series: 'highwater_request_duration_seconds_bucket{job="hw",instance="a",api="Produce",le="0.5"}', values: 0+600x5 3000+0x24}
      - {series: 'highwater_request_duration_seconds_bucket{job="hw",instance="a",api="Produce",le="2.5"}', values: 0+600x5 3600+600x24}
      - {series: 'highwater_request_duration_seconds_bucket{job="hw",instance="a",api="Produce",le="+Inf"}', values: 0+600x5 3600+600x24}
    alert_rule_test:
      - {alertname: HighwaterProduceSlow, eval_time: 6m}
      - alertname: HighwaterProduceSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", api: "Produce", severity: "warning"}
            exp_annotations:
              summary: "One in a hundred produce requests on a takes more than half a second."
              runbook: docs/operate/alerts.md#highwaterproduceslow
  - name: HighwaterRequestsFailing
    interval: 1m
    input_series:
      - {series: 'highwater_requests_failed_total{job="hw",instance="a"}', values: 0+120x5 2100+1500x24}
      - {series: 'highwater_requests_total{job="hw",instance="a",api="Produce"}', values: 0+6000x5 36000+6000x24}
      - {series: 'highwater_requests_total{job="hw",instance="a",api="ReplicaFetch"}', values: 0+90000x5 540000+90000x24}
    alert_rule_test:
      - {alertname: HighwaterRequestsFailing, eval_time: 6m}
      - alertname: HighwaterRequestsFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "25% of the responses of a have an error."
              runbook: docs/operate/alerts.md#highwaterrequestsfailing
  - name: HighwaterDiskSyncSlow
    interval: 1m
    input_series:
      - {series: 'highwater_disk_sync_seconds_bucket{job="hw",instance="a",file="journal",le="0.25"}', values: 0+600x5 3000+0x24}
      - {series: 'highwater_disk_sync_seconds_bucket{job="hw",instance="a",file="journal",le="2.5"}', values: 0+600x5 3600+600x24}
      - {series: 'highwater_disk_sync_seconds_bucket{job="hw",instance="a",file="journal",le="+Inf"}', values: 0+600x5 3600+600x24}
    alert_rule_test:
      - {alertname: HighwaterDiskSyncSlow, eval_time: 6m}
      - alertname: HighwaterDiskSyncSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", file: "journal", severity: "warning"}
            exp_annotations:
              summary: "Syncs of journal files on a are slow."
              runbook: docs/operate/alerts.md#highwaterdisksyncslow
  - name: HighwaterMetadataCommitSlow
    interval: 1m
    input_series:
      - {series: 'highwater_raft_commit_seconds_bucket{job="hw",instance="a",le="0.5"}', values: 0+600x5 3000+0x24}
      - {series: 'highwater_raft_commit_seconds_bucket{job="hw",instance="a",le="2.5"}', values: 0+600x5 3600+600x24}
      - {series: 'highwater_raft_commit_seconds_bucket{job="hw",instance="a",le="+Inf"}', values: 0+600x5 3600+600x24}
    alert_rule_test:
      - {alertname: HighwaterMetadataCommitSlow, eval_time: 6m}
      - alertname: HighwaterMetadataCommitSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "Changes of metadata are slow to commit on a."
              runbook: docs/operate/alerts.md#highwatermetadatacommitslow
  - name: HighwaterBrokerSlow
    interval: 1m
    input_series:
      - {series: 'highwater_slow_follower{job="hw",instance="a"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterBrokerSlow, eval_time: 8m}
      - alertname: HighwaterBrokerSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "a is kept out of the in-sync replicas, because it is far slower than its peers."
              runbook: docs/operate/alerts.md#highwaterbrokerslow
  - name: HighwaterFollowerSlow
    interval: 1m
    input_series:
      - {series: 'highwater_replication_lag_seconds{job="hw",instance="a",follower="3"}', values: 0.01+0x5 2+0x24}
    alert_rule_test:
      - {alertname: HighwaterFollowerSlow, eval_time: 6m}
      - alertname: HighwaterFollowerSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", follower: "3", severity: "warning"}
            exp_annotations:
              summary: "Broker 3 is 2s behind its leaders."
              runbook: docs/operate/alerts.md#highwaterfollowerslow
  - name: HighwaterConsumerLagging
    interval: 1m
    input_series:
      - {series: 'highwater_group_max_lag_seconds{job="hw",instance="a",group="g"}', values: 5+0x5 600+0x24}
      - {series: 'highwater_group_max_lag_seconds{job="hw",instance="a",group="highwater-redrive.g"}', values: 600+0x30}
    alert_rule_test:
      - {alertname: HighwaterConsumerLagging, eval_time: 6m}
      - alertname: HighwaterConsumerLagging
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", group: "g", severity: "warning"}
            exp_annotations:
              summary: "Group g is 10m 0s behind."
              runbook: docs/operate/alerts.md#highwaterconsumerlagging
  - name: HighwaterRecordsDying
    interval: 1m
    input_series:
      - {series: 'highwater_share_deaths_total{job="hw",instance="a"}', values: 3+0x20 4+0x9}
    alert_rule_test:
      - {alertname: HighwaterRecordsDying, eval_time: 19m}
      - alertname: HighwaterRecordsDying
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "warning"}
            exp_annotations:
              summary: "Share groups give up on records."
              runbook: docs/operate/alerts.md#highwaterrecordsdying
  - name: HighwaterDeadLettersBlocked
    interval: 1m
    input_series:
      - {series: 'highwater_share_dead_letters_blocked{job="hw",instance="a"}', values: 0+0x5 7+0x24}
    alert_rule_test:
      - {alertname: HighwaterDeadLettersBlocked, eval_time: 6m}
      - alertname: HighwaterDeadLettersBlocked
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "critical"}
            exp_annotations:
              summary: "Dead letters that cannot be written: 7."
              runbook: docs/operate/alerts.md#highwaterdeadlettersblocked
  - name: HighwaterQueueStalled
    interval: 1m
    input_series:
      - {series: 'highwater_share_stalled_partitions{job="hw",instance="a"}', values: 0+0x5 2+0x24}
    alert_rule_test:
      - {alertname: HighwaterQueueStalled, eval_time: 6m}
      - alertname: HighwaterQueueStalled
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "warning"}
            exp_annotations:
              summary: "Partitions of share groups that take no new records: 2."
              runbook: docs/operate/alerts.md#highwaterqueuestalled
  - name: HighwaterScheduleLate
    interval: 1m
    input_series:
      - {series: 'highwater_schedule_late_seconds{job="hw",instance="a"}', values: 0+0x5 90+0x24}
    alert_rule_test:
      - {alertname: HighwaterScheduleLate, eval_time: 6m}
      - alertname: HighwaterScheduleLate
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "critical"}
            exp_annotations:
              summary: "Scheduled records are 90 seconds late."
              runbook: docs/operate/alerts.md#highwaterschedulelate
  - name: HighwaterTransactionHanging
    interval: 1m
    input_series:
      - {series: 'highwater_transactions_hanging{job="hw",instance="a"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterTransactionHanging, eval_time: 6m}
      - alertname: HighwaterTransactionHanging
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "critical"}
            exp_annotations:
              summary: "Hanging transactions: 1."
              runbook: docs/operate/alerts.md#highwatertransactionhanging
  - name: HighwaterTransactionOld
    interval: 1m
    input_series:
      - {series: 'highwater_transaction_oldest_seconds{job="hw",instance="a"}', values: 30+0x5 1200+0x24}
    alert_rule_test:
      - {alertname: HighwaterTransactionOld, eval_time: 6m}
      - alertname: HighwaterTransactionOld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "warning"}
            exp_annotations:
              summary: "A transaction has been open for 20m 0s."
              runbook: docs/operate/alerts.md#highwatertransactionold
  - name: HighwaterClientThrottled
    interval: 1m
    input_series:
      - {series: 'highwater_client_throttle_seconds_total{job="hw",instance="a",principal="User:p",client_id="c"}', values: 0+6x5 80+50x24}
    alert_rule_test:
      - {alertname: HighwaterClientThrottled, eval_time: 6m}
      - alertname: HighwaterClientThrottled
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", principal: "User:p", client_id: "c", severity: "info"}
            exp_annotations:
              summary: "Quotas hold back client c of User:p."
              runbook: docs/operate/alerts.md#highwaterclientthrottled
  - name: HighwaterConnectionsRefused
    interval: 1m
    input_series:
      - {series: 'highwater_connections_refused_total{job="hw",instance="a"}', values: 0+0x5 5+5x24}
    alert_rule_test:
      - {alertname: HighwaterConnectionsRefused, eval_time: 6m}
      - alertname: HighwaterConnectionsRefused
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "a refuses connections."
              runbook: docs/operate/alerts.md#highwaterconnectionsrefused
  - name: HighwaterLimitNearlyReached
    interval: 1m
    input_series:
      - {series: 'highwater_limit_usage_ratio{job="hw",instance="a",limit="group.max.size"}', values: 0.5+0x5 0.9+0x24}
    alert_rule_test:
      - {alertname: HighwaterLimitNearlyReached, eval_time: 6m}
      - alertname: HighwaterLimitNearlyReached
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", limit: "group.max.size", severity: "warning"}
            exp_annotations:
              summary: "group.max.size is used to 90%."
              runbook: docs/operate/alerts.md#highwaterlimitnearlyreached
  - name: HighwaterCertificateExpiresSoon
    interval: 1m
    input_series:
      - {series: 'highwater_tls_certificate_expiry_timestamp_seconds{job="hw",instance="a"}', values: 0+0x5 864000+0x24}
    alert_rule_test:
      - {alertname: HighwaterCertificateExpiresSoon, eval_time: 5m}
      - alertname: HighwaterCertificateExpiresSoon
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "A certificate of a expires within 14 days."
              runbook: docs/operate/alerts.md#highwatercertificateexpiressoon
  - name: HighwaterMirrorBehind
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_lag_seconds{job="hw",instance="a",link="old"}', values: 0+0x5 600+0x24}
    alert_rule_test:
      - {alertname: HighwaterMirrorBehind, eval_time: 6m}
      - alertname: HighwaterMirrorBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", link: "old", severity: "warning"}
            exp_annotations:
              summary: "Link old is more than five minutes behind its source."
              runbook: docs/operate/alerts.md#highwatermirrorbehind
  - name: HighwaterMirrorFailing
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_problems{job="hw",instance="a",link="old"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterMirrorFailing, eval_time: 6m}
      - alertname: HighwaterMirrorFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", link: "old", severity: "warning"}
            exp_annotations:
              summary: "Link old cannot copy everything."
              runbook: docs/operate/alerts.md#highwatermirrorfailing
  - name: HighwaterMirrorStopped
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_topics_stopped{job="hw",instance="a",link="old"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterMirrorStopped, eval_time: 6m}
      - alertname: HighwaterMirrorStopped
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", link: "old", severity: "warning"}
            exp_annotations:
              summary: "Link old has stopped copying a topic."
              runbook: docs/operate/alerts.md#highwatermirrorstopped
  - name: HighwaterMirrorSourceWritten
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_later_records{job="hw",instance="a",link="old"}', values: 0+0x5 9+0x24}
    alert_rule_test:
      - {alertname: HighwaterMirrorSourceWritten, eval_time: 6m}
      - alertname: HighwaterMirrorSourceWritten
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", link: "old", severity: "critical"}
            exp_annotations:
              summary: "The source of link old has records that came after the promotion."
              runbook: docs/operate/alerts.md#highwatermirrorsourcewritten
  - name: HighwaterCertificateExpiresNow
    interval: 1m
    input_series:
      - {series: 'highwater_tls_certificate_expiry_timestamp_seconds{job="hw",instance="a"}', values: 864000+0x5 86400+0x24}
    alert_rule_test:
      - {alertname: HighwaterCertificateExpiresNow, eval_time: 5m}
      - alertname: HighwaterCertificateExpiresNow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "critical"}
            exp_annotations:
              summary: "A certificate of a expires within two days, or has expired."
              runbook: docs/operate/alerts.md#highwatercertificateexpiresnow
  - name: HighwaterCertificateReloadFailed
    interval: 1m
    input_series:
      - {series: 'highwater_tls_reload_failures_total{job="hw",instance="a"}', values: 0+0x5 1+1x24}
    alert_rule_test:
      - {alertname: HighwaterCertificateReloadFailed, eval_time: 5m}
      - alertname: HighwaterCertificateReloadFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "a refused changed TLS files."
              runbook: docs/operate/alerts.md#highwatercertificatereloadfailed
  - name: HighwaterBucketUnusable
    interval: 1m
    input_series:
      - {series: 'highwater_tier_blocked{job="hw",instance="a"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterBucketUnusable, eval_time: 5m}
      - alertname: HighwaterBucketUnusable
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "a cannot use the bucket of tiered storage."
              runbook: docs/operate/alerts.md#highwaterbucketunusable
  - name: HighwaterUploadsFailing
    interval: 1m
    input_series:
      - {series: 'highwater_tier_failing_partitions{job="hw",instance="a"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterUploadsFailing, eval_time: 5m}
      - alertname: HighwaterUploadsFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "Uploads of a fail."
              runbook: docs/operate/alerts.md#highwateruploadsfailing
  - name: HighwaterCheckpointOld
    interval: 1m
    input_series:
      - {series: 'highwater_tier_checkpoint_age_seconds{job="hw",instance="a"}', values: 0+60x30}
    alert_rule_test:
      - {alertname: HighwaterCheckpointOld, eval_time: 5m}
      - alertname: HighwaterCheckpointOld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "The checkpoint in the bucket is out of date."
              runbook: docs/operate/alerts.md#highwatercheckpointold
  - name: HighwaterBucketObjectDamaged
    interval: 1m
    input_series:
      - {series: 'highwater_tier_damaged_objects_total{job="hw",instance="a"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterBucketObjectDamaged, eval_time: 5m}
      - alertname: HighwaterBucketObjectDamaged
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "critical"}
            exp_annotations:
              summary: "a found a missing or damaged object in the bucket."
              runbook: docs/operate/alerts.md#highwaterbucketobjectdamaged
  - name: HighwaterCritical
    interval: 1m
    input_series:
      - {series: 'highwater_health_check_severity{job="hw",instance="a",check="disks"}', values: 2+0x5 3+0x24}
    alert_rule_test:
      - {alertname: HighwaterCritical, eval_time: 6m}
      - alertname: HighwaterCritical
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", check: "disks", severity: "critical"}
            exp_annotations:
              summary: "The cluster is critical: see the check disks of highwater doctor."
              runbook: docs/operate/alerts.md#highwatercritical
  - name: HighwaterDegraded
    interval: 1m
    input_series:
      - {series: 'highwater_health{job="hw",instance="a",verdict="degraded"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterDegraded, eval_time: 6m}
      - alertname: HighwaterDegraded
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "warning"}
            exp_annotations:
              summary: "The cluster is degraded: see highwater doctor."
              runbook: docs/operate/alerts.md#highwaterdegraded
  - name: HighwaterHealthUnknown
    interval: 1m
    input_series:
      - {series: 'highwater_health{job="hw",instance="a",verdict="unknown"}', values: 0+0x5 1+0x24}
    alert_rule_test:
      - {alertname: HighwaterHealthUnknown, eval_time: 6m}
      - alertname: HighwaterHealthUnknown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "warning"}
            exp_annotations:
              summary: "No node can tell the health of the cluster."
              runbook: docs/operate/alerts.md#highwaterhealthunknown
  - name: HighwaterTargetsMissing
    interval: 1m
    input_series:
      - {series: 'highwater_raft_term{job="hw",instance="a"}', values: 1+0x5 stale}
      - {series: 'highwater_raft_term{job="other",instance="b"}', values: 1+0x30}
    alert_rule_test:
      - {alertname: HighwaterTargetsMissing, eval_time: 6m}
      - alertname: HighwaterTargetsMissing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", severity: "critical"}
            exp_annotations:
              summary: "No node of the cluster is scraped."
              runbook: docs/operate/alerts.md#highwatertargetsmissing
  - name: HighwaterNodeCrashing
    interval: 1m
    input_series:
      - {series: 'highwater_recent_crashes{job="hw",instance="a"}', values: 2+0x6 14+0x21 stale}
    alert_rule_test:
      - {alertname: HighwaterNodeCrashing, eval_time: 6m}
      - alertname: HighwaterNodeCrashing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: "hw", instance: "a", severity: "warning"}
            exp_annotations:
              summary: "a keeps crashing."
              runbook: docs/operate/alerts.md#highwaternodecrashing
