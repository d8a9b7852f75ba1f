# Prometheus alerting rules. Add this file to `rule_files`. docs/operating/alerts.md has a runbook for each alert.
#
# config/prometheus/alerts.yaml and charts/fairlead/alerts.yaml must be equal, because a chart can read only its own files.
groups:
  - name: fairlead
    rules:
      - alert: FairleadBrokerDown
        # `up` does not say which targets are brokers, but their earlier metrics do. A pod's address changes, so pods match by name.
        expr: >-
          (up{pod=""} == 0 and on (job, instance) last_over_time(fairlead_uptime_seconds[1d]))
          or (up{pod!=""} == 0 and on (job, namespace, pod) last_over_time(fairlead_uptime_seconds[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} does not respond to Prometheus"
          runbook: docs/operating/alerts.md#fairleadbrokerdown
      - alert: FairleadBrokerRestarting
        expr: resets(fairlead_uptime_seconds[30m]) >= 3
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has restarted {{ $value }} times in 30 minutes"
          runbook: docs/operating/alerts.md#fairleadbrokerrestarting
      - alert: FairleadMemoryAlarm
        expr: fairlead_memory_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has blocked publishers: it is short of memory"
          runbook: docs/operating/alerts.md#fairleadmemoryalarm
      - alert: FairleadMemoryNearLimit
        expr: fairlead_process_memory_bytes / fairlead_memory_limit_bytes > 0.85
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          runbook: docs/operating/alerts.md#fairleadmemorynearlimit
      - alert: FairleadDiskAlarm
        expr: fairlead_disk_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has blocked publishers: its disk is nearly full"
          runbook: docs/operating/alerts.md#fairleaddiskalarm
      - alert: FairleadDiskLow
        expr: fairlead_disk_free_bytes < 2 * fairlead_disk_free_limit_bytes and fairlead_disk_alarm == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has {{ $value | humanize1024 }}B of free disk space, and will soon block publishers"
          runbook: docs/operating/alerts.md#fairleaddisklow
      - alert: FairleadDiskSlow
        expr: fairlead_journal_waiting_connections > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} publishers on {{ or $labels.pod $labels.instance }} are waiting for disk writes"
          runbook: docs/operating/alerts.md#fairleaddiskslow
      - alert: FairleadDiskStalled
        expr: fairlead_journal_unsynced_seconds >= 8 and fairlead_disk_alarm == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ or $labels.pod $labels.instance }} does not respond"
          runbook: docs/operating/alerts.md#fairleaddiskstalled
      - alert: FairleadMessagesUnreadable
        expr: increase(fairlead_messages_unreadable_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} cannot read messages from its disk"
          runbook: docs/operating/alerts.md#fairleadmessagesunreadable
      - alert: FairleadJournalDamaged
        expr: >-
          (increase(fairlead_journal_damage_found_total[15m]) > 0 or increase(fairlead_journal_read_errors_total[15m]) > 0
          or fairlead_journal_damaged_segments > 0) unless increase(fairlead_messages_unreadable_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ or $labels.pod $labels.instance }} has returned damaged data"
          runbook: docs/operating/alerts.md#fairleadjournaldamaged
      - alert: FairleadDeadLettersLost
        expr: increase(fairlead_messages_dead_letters_refused_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} is losing dead letters because their target queue is full"
          runbook: docs/operating/alerts.md#fairleaddeadletterslost
      - alert: FairleadQueueNotConsumed
        # Only streams have the last series, and their messages are no backlog.
        expr: fairlead_queue_messages_ready > 1000 and fairlead_queue_consumers == 0 unless fairlead_stream_skipped_total
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.pod $labels.instance }} has {{ $value }} ready messages and no consumers"
          runbook: docs/operating/alerts.md#fairleadqueuenotconsumed
      - alert: FairleadLoginsRefused
        expr: rate(fairlead_logins_refused_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} is repeatedly rejecting logins"
          runbook: docs/operating/alerts.md#fairleadloginsrefused
      - alert: FairleadConfigurationRefused
        expr: fairlead_configuration_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} rejected its new configuration and is still using the previous one"
          runbook: docs/operating/alerts.md#fairleadconfigurationrefused
      - alert: FairleadTransactionInDoubt
        expr: fairlead_distributed_transactions_in_doubt > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} prepared transactions on {{ or $labels.pod $labels.instance }} are waiting for their transaction manager"
          runbook: docs/operating/alerts.md#fairleadtransactionindoubt
      - alert: FairleadClusterNodeAway
        # The sum keeps the alert active while a node that fails repeatedly moves between the states.
        expr: sum without (state) (fairlead_cluster_nodes{state!="up"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} reports {{ $value }} nodes that are not up: their local queues are unavailable"
          runbook: docs/operating/alerts.md#fairleadclusternodeaway
      - alert: FairleadClusterNoLeader
        expr: fairlead_cluster_has_leader == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has no cluster leader: declarations are unavailable"
          runbook: docs/operating/alerts.md#fairleadclusternoleader
      - alert: FairleadGroupNoLeader
        expr: fairlead_groups_without_leader > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} reaches no leader for {{ $value }} groups: their replicated queues are unavailable"
          runbook: docs/operating/alerts.md#fairleadgroupnoleader
      - alert: FairleadClusterNodeNotServing
        expr: fairlead_cluster_cut_off == 1 or fairlead_cluster_joined == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} is partitioned from its cluster, or has not joined it"
          runbook: docs/operating/alerts.md#fairleadclusternodenotserving
      - alert: FairleadReplicaBehind
        expr: fairlead_group_behind_bytes > 4 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The replica of group {{ $labels.group }} on {{ $labels.replica }} lacks {{ $value | humanize1024 }}B"
          runbook: docs/operating/alerts.md#fairleadreplicabehind
      - alert: FairleadCertificateExpiring
        expr: fairlead_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.protocol }} certificate of {{ or $labels.pod $labels.instance }} expires within 14 days"
          runbook: docs/operating/alerts.md#fairleadcertificateexpiring
      - alert: FairleadBridgeBlocked
        # The sum keeps the alert active while a bridge moves between the two states.
        expr: sum without (state) (fairlead_bridge_state{state=~"blocked|retrying"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Bridge {{ $labels.bridge }} in {{ $labels.vhost }} on {{ or $labels.pod $labels.instance }} cannot transfer messages"
          runbook: docs/operating/alerts.md#fairleadbridgeblocked
      - alert: FairleadBridgeMessagesHeld
        expr: fairlead_bridge_held_messages > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Bridge {{ $labels.bridge }} in {{ $labels.vhost }} on {{ or $labels.pod $labels.instance }} cannot read {{ $value }} messages"
          runbook: docs/operating/alerts.md#fairleadbridgemessagesheld
      - alert: FairleadBridgeMessagesParked
        # Unlike the bridge's counter, the length of the queue survives a restart, and stays until the messages are handled.
        expr: fairlead_queue_messages_ready{queue=~"bridge[.].+[.]parked"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.pod $labels.instance }} has {{ $value }} messages that a bridge could not deliver"
          runbook: docs/operating/alerts.md#fairleadbridgemessagesparked
  # These rules never fire without the Kubernetes operator. They drop the labels of its pods, so that an alert outlasts a change of leader.
  - name: fairlead-operator
    rules:
      - alert: FairleadBrokerNotScraped
        # The name of a BrokerCluster is taken from its pods' names, which every scrape configuration provides.
        expr: >-
          sum(max by (namespace) (fairlead_operator_resources{kind="BrokerCluster", state="ready"}))
          - (
            count(count by (namespace, name) (label_replace(fairlead_uptime_seconds{pod!=""}, "name", "$1", "pod", "(.+)-[0-9]+")))
            or vector(0)
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus has no metrics of {{ $value }} ready BrokerClusters, so their alerts cannot fire"
          runbook: docs/operating/alerts.md#fairleadbrokernotscraped
      - alert: FairleadOperatorNoLeader
        # Earlier samples keep the alert active when the operator has no pods left.
        expr: group by (namespace) (last_over_time(fairlead_operator_leading[1d])) unless on (namespace) fairlead_operator_leading == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The operator in {{ $labels.namespace }} has no leader: changes to resources are not applied"
          runbook: docs/operating/alerts.md#fairleadoperatornoleader
      - alert: FairleadOperatorSeveralLeaders
        # A pod that two jobs scrape counts once.
        expr: sum by (namespace) (max by (namespace, instance) (fairlead_operator_leading)) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The operator in {{ $labels.namespace }} has {{ $value }} leaders"
          runbook: docs/operating/alerts.md#fairleadoperatorseveralleaders
      - alert: FairleadResourcesDegraded
        expr: max by (namespace, kind) (fairlead_operator_resources{state="degraded"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The operator in {{ $labels.namespace }} reports {{ $value }} degraded resources of kind {{ $labels.kind }}"
          runbook: docs/operating/alerts.md#fairleadresourcesdegraded
      - alert: FairleadBackupFailed
        expr: max by (backup_namespace, backup) (fairlead_operator_backup_failed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last attempt of the Backup {{ $labels.backup_namespace }}/{{ $labels.backup }} failed"
          runbook: docs/operating/alerts.md#fairleadbackupfailed
      - alert: FairleadBackupOverdue
        # The subquery finds the longest interval between two successes, so one rule fits all schedules. It is 0 for a single backup.
        expr: >-
          time() - max by (backup_namespace, backup) (fairlead_operator_backup_last_success_timestamp_seconds)
          > 1800 + 1.25 * (
            max_over_time((
              max by (backup_namespace, backup) (fairlead_operator_backup_last_success_timestamp_seconds)
              - max by (backup_namespace, backup) (fairlead_operator_backup_last_success_timestamp_seconds offset 10m)
            )[15d:10m]) > 0
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The Backup {{ $labels.backup_namespace }}/{{ $labels.backup }} last succeeded {{ $value | humanizeDuration }} ago"
          runbook: docs/operating/alerts.md#fairleadbackupoverdue
