# Prometheus alerting rules. Add this file to `rule_files`. docs/operating/alerts.md has a runbook for each alert.
groups:
  - name: fairlead
    rules:
      - alert: FairleadMemoryAlarm
        expr: fairlead_memory_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has blocked publishers: messages use too much memory"
          runbook: docs/operating/alerts.md#fairleadmemoryalarm
      - alert: FairleadDiskAlarm
        expr: fairlead_disk_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has blocked publishers: its disk is nearly full"
          runbook: docs/operating/alerts.md#fairleaddiskalarm
      - alert: FairleadDiskLow
        expr: fairlead_disk_free_bytes < 2 * fairlead_disk_free_limit_bytes and fairlead_disk_alarm == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space, and will soon block publishers"
          runbook: docs/operating/alerts.md#fairleaddisklow
      - alert: FairleadDiskSlow
        expr: fairlead_journal_waiting_connections > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} publishers on {{ $labels.instance }} are waiting for disk writes"
          runbook: docs/operating/alerts.md#fairleaddiskslow
      - alert: FairleadMessagesUnreadable
        expr: increase(fairlead_journal_read_errors_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read messages from its disk"
          runbook: docs/operating/alerts.md#fairleadmessagesunreadable
      - alert: FairleadDeadLettersLost
        expr: increase(fairlead_messages_dead_letters_refused_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is losing dead letters because their target queue is full"
          runbook: docs/operating/alerts.md#fairleaddeadletterslost
      - alert: FairleadQueueNotConsumed
        expr: fairlead_queue_messages_ready > 1000 and fairlead_queue_consumers == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} on {{ $labels.instance }} has {{ $value }} ready messages and no consumers"
          runbook: docs/operating/alerts.md#fairleadqueuenotconsumed
      - alert: FairleadLoginsRefused
        expr: rate(fairlead_logins_refused_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is repeatedly rejecting logins"
          runbook: docs/operating/alerts.md#fairleadloginsrefused
      - alert: FairleadConfigurationRefused
        expr: fairlead_configuration_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected its new configuration and is still using the previous one"
          runbook: docs/operating/alerts.md#fairleadconfigurationrefused
      - alert: FairleadTransactionInDoubt
        expr: fairlead_distributed_transactions_in_doubt > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} prepared transactions on {{ $labels.instance }} are waiting for their transaction manager"
          runbook: docs/operating/alerts.md#fairleadtransactionindoubt
      - alert: FairleadClusterNodeAway
        expr: fairlead_cluster_nodes{state!="up"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} nodes in state {{ $labels.state }}: their local queues are unavailable"
          runbook: docs/operating/alerts.md#fairleadclusternodeaway
      - alert: FairleadClusterNoLeader
        expr: fairlead_cluster_has_leader == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no cluster leader: declarations are unavailable"
          runbook: docs/operating/alerts.md#fairleadclusternoleader
      - alert: FairleadGroupNoLeader
        expr: fairlead_groups_without_leader > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no leader for {{ $value }} groups: their replicated queues are unavailable"
          runbook: docs/operating/alerts.md#fairleadgroupnoleader
      - alert: FairleadClusterNodeNotServing
        expr: fairlead_cluster_cut_off == 1 or fairlead_cluster_joined == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is partitioned from its cluster, or has not joined it"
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
          summary: "The {{ $labels.protocol }} certificate of {{ $labels.instance }} expires within 14 days"
          runbook: docs/operating/alerts.md#fairleadcertificateexpiring
