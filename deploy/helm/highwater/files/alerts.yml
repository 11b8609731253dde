# Alert rules for Highwater. docs/operate/alerts.md has a runbook for each.
# The rules take all targets of one job, in one Kubernetes namespace if there is any, for one cluster.
groups:
  - name: highwater-availability
    rules:
      # A target counts as a node if it has shown our metrics within a day, or if its job has our name.
      - alert: HighwaterNodeDown
        expr: |-
          up == 0 and on (job, instance) last_over_time(highwater_raft_term[1d])
          or up{job=~".*highwater.*"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
          runbook: docs/operate/alerts.md#highwaternodedown
      - alert: HighwaterBrokerFenced
        expr: max by (namespace, job) (highwater_cluster_brokers{state="fenced"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Fenced brokers: {{ $value }}."
          runbook: docs/operate/alerts.md#highwaterbrokerfenced
      - alert: HighwaterPartitionsOffline
        expr: max by (namespace, job) (highwater_cluster_partitions_offline) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Partitions without a leader: {{ $value }}."
          runbook: docs/operate/alerts.md#highwaterpartitionsoffline
      - alert: HighwaterPartitionsUnderMinIsr
        expr: sum by (namespace, job) (highwater_partitions_under_min_isr) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Partitions that refuse acks=all: {{ $value }}."
          runbook: docs/operate/alerts.md#highwaterpartitionsunderminisr
      - alert: HighwaterPartitionsUnderReplicated
        expr: max by (namespace, job) (highwater_cluster_partitions_under_replicated) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Partitions with a replica out of sync: {{ $value }}."
          runbook: docs/operate/alerts.md#highwaterpartitionsunderreplicated
      - alert: HighwaterNoController
        expr: sum by (namespace, job) (highwater_controller_active) < 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "No node acts as the controller."
          runbook: docs/operate/alerts.md#highwaternocontroller
      - alert: HighwaterQuorumLost
        expr: highwater_quorum_lost > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no contact with a majority of the voters."
          description: >-
            Start the missing voters, or mend the network. Only if a majority has lost its data directories for good, run
            `highwater cluster recover`. Never use it for nodes that are merely down or cut off.
          runbook: docs/operate/alerts.md#highwaterquorumlost
      - alert: HighwaterVoterDead
        expr: max by (namespace, job) (highwater_quorum_voters_silent) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Voters that do not answer the controller: {{ $value }}."
          runbook: docs/operate/alerts.md#highwatervoterdead
  - name: highwater-health
    rules:
      - alert: HighwaterCritical
        expr: max by (namespace, job, check) (highwater_health_check_severity) == 3
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The cluster is critical: see the check {{ $labels.check }} of highwater doctor."
          runbook: docs/operate/alerts.md#highwatercritical
      - alert: HighwaterDegraded
        expr: max by (namespace, job) (highwater_health{verdict="degraded"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The cluster is degraded: see highwater doctor."
          runbook: docs/operate/alerts.md#highwaterdegraded
      - alert: HighwaterHealthUnknown
        expr: min by (namespace, job) (highwater_health{verdict="unknown"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "No node can tell the health of the cluster."
          runbook: docs/operate/alerts.md#highwaterhealthunknown
      - alert: HighwaterTargetsMissing
        expr: |-
          group by (namespace, job) (last_over_time(highwater_raft_term[1d]))
            unless group by (namespace, job) (highwater_raft_term)
          or absent_over_time(highwater_raft_term[1d])
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of the cluster is scraped."
          runbook: docs/operate/alerts.md#highwatertargetsmissing
      - alert: HighwaterNodeCrashing
        expr: max_over_time(highwater_recent_crashes[5m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps crashing."
          runbook: docs/operate/alerts.md#highwaternodecrashing
  - name: highwater-data
    rules:
      - alert: HighwaterUncleanElection
        expr: max by (namespace, job) (increase(highwater_leader_elections_total{reason="unclean"}[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "A replica that was not in sync became a leader."
          runbook: docs/operate/alerts.md#highwateruncleanelection
      - alert: HighwaterDiskOffline
        expr: highwater_log_folder_offline > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.folder }} on {{ $labels.instance }} has failed."
          runbook: docs/operate/alerts.md#highwaterdiskoffline
      - alert: HighwaterDiskFull
        expr: highwater_log_folder_full > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.folder }} on {{ $labels.instance }} is full, and refuses records."
          runbook: docs/operate/alerts.md#highwaterdiskfull
      - alert: HighwaterDiskNearlyFull
        expr: highwater_log_folder_free_bytes / highwater_log_folder_size_bytes < 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.folder }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free."
          runbook: docs/operate/alerts.md#highwaterdisknearlyfull
      - alert: HighwaterReplicasDamaged
        expr: highwater_replicas_damaged > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Damaged replicas on {{ $labels.instance }}: {{ $value }}."
          runbook: docs/operate/alerts.md#highwaterreplicasdamaged
      - alert: HighwaterCompactionFailing
        expr: increase(highwater_compaction_failures_total[30m]) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Compaction keeps failing on {{ $labels.instance }}."
          runbook: docs/operate/alerts.md#highwatercompactionfailing
  - name: highwater-performance
    rules:
      - alert: HighwaterProduceSlow
        expr: histogram_quantile(0.99, rate(highwater_request_duration_seconds_bucket{api="Produce"}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One in a hundred produce requests on {{ $labels.instance }} takes more than half a second."
          runbook: docs/operate/alerts.md#highwaterproduceslow
      - alert: HighwaterRequestsFailing
        expr: |-
          sum by (namespace, job, instance) (rate(highwater_requests_failed_total[5m]))
            / sum by (namespace, job, instance) (rate(highwater_requests_total{api!~"Replica.*"}[5m])) > 0.05
          and sum by (namespace, job, instance) (rate(highwater_requests_failed_total[5m])) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the responses of {{ $labels.instance }} have an error."
          runbook: docs/operate/alerts.md#highwaterrequestsfailing
      - alert: HighwaterDiskSyncSlow
        expr: histogram_quantile(0.9, rate(highwater_disk_sync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Syncs of {{ $labels.file }} files on {{ $labels.instance }} are slow."
          runbook: docs/operate/alerts.md#highwaterdisksyncslow
      - alert: HighwaterMetadataCommitSlow
        expr: histogram_quantile(0.9, rate(highwater_raft_commit_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Changes of metadata are slow to commit on {{ $labels.instance }}."
          runbook: docs/operate/alerts.md#highwatermetadatacommitslow
      - alert: HighwaterBrokerSlow
        expr: highwater_slow_follower > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is kept out of the in-sync replicas, because it is far slower than its peers."
          runbook: docs/operate/alerts.md#highwaterbrokerslow
      - alert: HighwaterFollowerSlow
        expr: max by (namespace, job, follower) (highwater_replication_lag_seconds) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.follower }} is {{ $value | humanizeDuration }} behind its leaders."
          runbook: docs/operate/alerts.md#highwaterfollowerslow
  - name: highwater-links
    rules:
      - alert: HighwaterMirrorBehind
        expr: max by (namespace, job, link) (highwater_mirror_lag_seconds) > 300
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Link {{ $labels.link }} is more than five minutes behind its source."
          runbook: docs/operate/alerts.md#highwatermirrorbehind
      - alert: HighwaterMirrorFailing
        expr: max by (namespace, job, link) (highwater_mirror_problems) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Link {{ $labels.link }} cannot copy everything."
          runbook: docs/operate/alerts.md#highwatermirrorfailing
      - alert: HighwaterMirrorStopped
        expr: max by (namespace, job, link) (highwater_mirror_topics_stopped) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Link {{ $labels.link }} has stopped copying a topic."
          runbook: docs/operate/alerts.md#highwatermirrorstopped
      - alert: HighwaterMirrorSourceWritten
        expr: sum by (namespace, job, link) (highwater_mirror_later_records) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The source of link {{ $labels.link }} has records that came after the promotion."
          runbook: docs/operate/alerts.md#highwatermirrorsourcewritten
  - name: highwater-clients
    rules:
      - alert: HighwaterConsumerLagging
        expr: max by (namespace, job, group) (highwater_group_max_lag_seconds{group!~"highwater-redrive[.].*"}) > 300
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind."
          runbook: docs/operate/alerts.md#highwaterconsumerlagging
      - alert: HighwaterRecordsDying
        expr: sum by (namespace, job) (increase(highwater_share_deaths_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Share groups give up on records."
          runbook: docs/operate/alerts.md#highwaterrecordsdying
      - alert: HighwaterDeadLettersBlocked
        expr: sum by (namespace, job) (highwater_share_dead_letters_blocked) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Dead letters that cannot be written: {{ $value }}."
          runbook: docs/operate/alerts.md#highwaterdeadlettersblocked
      - alert: HighwaterQueueStalled
        expr: sum by (namespace, job) (highwater_share_stalled_partitions) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Partitions of share groups that take no new records: {{ $value }}."
          runbook: docs/operate/alerts.md#highwaterqueuestalled
      - alert: HighwaterScheduleLate
        expr: max by (namespace, job) (highwater_schedule_late_seconds) > 30
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Scheduled records are {{ $value }} seconds late."
          runbook: docs/operate/alerts.md#highwaterschedulelate
      - alert: HighwaterTransactionHanging
        expr: sum by (namespace, job) (highwater_transactions_hanging) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Hanging transactions: {{ $value }}."
          runbook: docs/operate/alerts.md#highwatertransactionhanging
      - alert: HighwaterTransactionOld
        expr: max by (namespace, job) (highwater_transaction_oldest_seconds) > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A transaction has been open for {{ $value | humanizeDuration }}."
          runbook: docs/operate/alerts.md#highwatertransactionold
      - alert: HighwaterClientThrottled
        expr: max by (namespace, job, principal, client_id) (rate(highwater_client_throttle_seconds_total[5m])) > 0.5
        for: 15m
        labels:
          severity: info
        annotations:
          summary: "Quotas hold back client {{ $labels.client_id }} of {{ $labels.principal }}."
          runbook: docs/operate/alerts.md#highwaterclientthrottled
      - alert: HighwaterConnectionsRefused
        expr: rate(highwater_connections_refused_total[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses connections."
          runbook: docs/operate/alerts.md#highwaterconnectionsrefused
      - alert: HighwaterLimitNearlyReached
        expr: max by (namespace, job, limit) (highwater_limit_usage_ratio) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.limit }} is used to {{ $value | humanizePercentage }}."
          runbook: docs/operate/alerts.md#highwaterlimitnearlyreached
  - name: highwater-certificates
    rules:
      # The metric is 0 on a node without TLS.
      - alert: HighwaterCertificateExpiresSoon
        expr: (highwater_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days."
          runbook: docs/operate/alerts.md#highwatercertificateexpiressoon
      - alert: HighwaterCertificateExpiresNow
        expr: (highwater_tls_certificate_expiry_timestamp_seconds > 0) - time() < 2 * 86400
        labels:
          severity: critical
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within two days, or has expired."
          runbook: docs/operate/alerts.md#highwatercertificateexpiresnow
      - alert: HighwaterCertificateReloadFailed
        expr: increase(highwater_tls_reload_failures_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refused changed TLS files."
          runbook: docs/operate/alerts.md#highwatercertificatereloadfailed
  - name: highwater-tiered-storage
    rules:
      - alert: HighwaterBucketUnusable
        expr: highwater_tier_blocked == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket of tiered storage."
          runbook: docs/operate/alerts.md#highwaterbucketunusable
      - alert: HighwaterUploadsFailing
        expr: highwater_tier_failing_partitions > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Uploads of {{ $labels.instance }} fail."
          runbook: docs/operate/alerts.md#highwateruploadsfailing
      - alert: HighwaterCheckpointOld
        expr: highwater_tier_checkpoint_age_seconds > 900
        labels:
          severity: warning
        annotations:
          summary: "The checkpoint in the bucket is out of date."
          runbook: docs/operate/alerts.md#highwatercheckpointold
      - alert: HighwaterBucketObjectDamaged
        expr: increase(highwater_tier_damaged_objects_total[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} found a missing or damaged object in the bucket."
          runbook: docs/operate/alerts.md#highwaterbucketobjectdamaged
