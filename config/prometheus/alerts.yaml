# Prometheus alerting rules. Add this file to `rule_files`. docs/operating/alerts.md has a runbook for each alert.
#
# config/prometheus/alerts.yaml and charts/fairlead/alerts.yaml must be equal, because a chart can read only its own files.
#
# The labels job, namespace, app_kubernetes_io_instance and broker identify a single broker or a cluster. The order of the
# rules matters, because a rule for a consequence reads `ALERTS` to see whether its cause is already reported.
groups:
  - name: fairlead
    rules:
      - record: fairlead:identity
        expr: fairlead_identity_info
      - record: fairlead:steady
        # The brokers and clusters without a recent restart or change of leader.
        expr: >-
          min by (job, namespace, app_kubernetes_io_instance, broker) (
            fairlead:identity * ignoring (broker) group_left () fairlead_uptime_seconds) > 180
          unless on (job, namespace, app_kubernetes_io_instance, broker) (fairlead:identity and on (job, instance) (
            changes(fairlead_group_leader[3m]) > 0 or fairlead_groups_without_leader > 0 or fairlead_cluster_nodes{state!="up"} > 0))
      - record: fairlead:finding
        # Each finding once per cluster. A broker needs over a minute to find a problem again, so earlier samples fill that gap.
        expr: >-
          max by (job, namespace, app_kubernetes_io_instance, broker, code, vhost, queue, exchange, bridge, peer) (
            fairlead_finding or (
              last_over_time(fairlead_finding{vhost!="", code!="queue_down"}[3m])
              unless on (job, namespace, app_kubernetes_io_instance, broker) fairlead:steady))
      - record: fairlead:no_leader
        # The clusters that have had a leader, and in which no node has one now.
        expr: >-
          group by (job, namespace, app_kubernetes_io_instance, broker) (
            fairlead:identity and on (job, instance) (fairlead_cluster_term > 0 and fairlead_stopping == 0))
          unless on (job, namespace, app_kubernetes_io_instance, broker) (
            fairlead:identity and on (job, instance) fairlead_cluster_has_leader == 1)
      - record: fairlead:node_in_outage
        # The present and former targets of those clusters.
        expr: >-
          max by (job, namespace, app_kubernetes_io_instance, broker, pod, instance) (last_over_time(fairlead:identity[1d]))
          and on (job, namespace, app_kubernetes_io_instance, broker) fairlead:no_leader
      - record: fairlead:disk_headroom_bytes
        # The bytes that can be written before the disk alarm.
        expr: fairlead_disk_free_bytes - fairlead_disk_free_limit_bytes

      # Nodes
      - alert: FairleadBrokerDown
        # `up` does not say which targets are brokers, but their earlier metrics do. A pod's address changes, so pods match by name.
        expr: >-
          (
            (up{pod=""} == 0 and on (job, instance) last_over_time(fairlead_uptime_seconds[1d])
              unless on (job, instance) fairlead:node_in_outage)
            or (up{pod!=""} == 0 and on (job, namespace, pod) last_over_time(fairlead_uptime_seconds[1d])
              unless on (job, namespace, pod) fairlead:node_in_outage)
          ) unless on (namespace, app_kubernetes_io_instance) ALERTS{alertname=~"FairleadBrokerClusterUnavailable|FairleadKilledForMemory"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} does not respond to Prometheus"
          runbook: docs/operating/alerts.md#fairleadbrokerdown
      - alert: FairleadBrokerRestarting
        expr: >-
          resets(fairlead_uptime_seconds[30m]) >= 3
          unless on (namespace, app_kubernetes_io_instance) last_over_time(ALERTS{alertname="FairleadKilledForMemory"}[30m])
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
        expr: >-
          fairlead_process_memory_bytes / fairlead_memory_limit_bytes > 0.85
          unless on (job, instance) ALERTS{alertstate="firing", alertname="FairleadMemoryAlarm"}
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
      - alert: FairleadDiskFilling
        # The first three terms look 10 minutes, 1 hour and 4 hours ahead. Each needs two successive periods, because the journal
        # grows in steps of one segment. The last term keeps the alert active between such steps.
        expr: >-
          (
            (fairlead:disk_headroom_bytes < 10 * (fairlead:disk_headroom_bytes offset 1m - fairlead:disk_headroom_bytes)
              and fairlead:disk_headroom_bytes < 10 * (fairlead:disk_headroom_bytes offset 2m - fairlead:disk_headroom_bytes offset 1m))
            or (fairlead:disk_headroom_bytes < 12 * (fairlead:disk_headroom_bytes offset 5m - fairlead:disk_headroom_bytes)
              and fairlead:disk_headroom_bytes < 12 * (fairlead:disk_headroom_bytes offset 10m - fairlead:disk_headroom_bytes offset 5m))
            or (fairlead:disk_headroom_bytes < 8 * (fairlead:disk_headroom_bytes offset 30m - fairlead:disk_headroom_bytes)
              and fairlead:disk_headroom_bytes < 8 * (fairlead:disk_headroom_bytes offset 1h - fairlead:disk_headroom_bytes offset 30m))
            or (fairlead:disk_headroom_bytes < 48 * (fairlead:disk_headroom_bytes offset 10m - fairlead:disk_headroom_bytes)
              and on (job, instance) ALERTS{alertstate="firing", alertname="FairleadDiskFilling"})
          ) unless on (job, instance) ALERTS{alertstate="firing", alertname=~"FairleadDisk(Alarm|Low)"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ or $labels.pod $labels.instance }} is filling up, and will block publishers within hours or sooner"
          runbook: docs/operating/alerts.md#fairleaddiskfilling
      - alert: FairleadDiskLow
        expr: >-
          fairlead_disk_free_bytes < 2 * fairlead_disk_free_limit_bytes and fairlead_disk_alarm == 0
          unless on (job, instance) ALERTS{alertstate="firing", alertname="FairleadDiskFilling"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has {{ $value | humanize1024 }}B of free disk space, and will soon block publishers"
          runbook: docs/operating/alerts.md#fairleaddisklow
      - alert: FairleadDiskStalled
        expr: fairlead_journal_unsynced_seconds >= 8 and fairlead_disk_alarm == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ or $labels.pod $labels.instance }} does not respond"
          runbook: docs/operating/alerts.md#fairleaddiskstalled
      - alert: FairleadDiskSlow
        expr: >-
          fairlead_journal_waiting_connections > 0
          unless on (job, instance) ALERTS{alertstate="firing", alertname=~"FairleadDisk(Alarm|Stalled)"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} publishers on {{ or $labels.pod $labels.instance }} are waiting for disk writes"
          runbook: docs/operating/alerts.md#fairleaddiskslow
      - alert: FairleadMessagesUnreadable
        # The finding also covers a loss before the first scrape.
        expr: >-
          increase(fairlead_messages_unreadable_total[15m]) > 0
          or max without (broker, code) (max_over_time(fairlead_finding{code="messages_unreadable"}[15m]))
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} cannot read messages from its disk"
          runbook: docs/operating/alerts.md#fairleadmessagesunreadable
      - alert: FairleadJournalDamaged
        expr: >-
          (
            increase(fairlead_journal_damage_found_total[15m]) > 0 or increase(fairlead_journal_read_errors_total[15m]) > 0
            or fairlead_journal_damaged_segments > 0
            or max without (broker, code) (max_over_time(fairlead_finding{code=~"journal_damaged|damage_repaired"}[15m]))
          ) unless on (job, instance) ALERTS{alertname="FairleadMessagesUnreadable"}
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ or $labels.pod $labels.instance }} has returned damaged data"
          runbook: docs/operating/alerts.md#fairleadjournaldamaged
      - alert: FairleadClockAhead
        expr: max without (broker, code) (fairlead_finding{code="clock_ahead"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ or $labels.pod $labels.instance }} is ahead of the right time"
          runbook: docs/operating/alerts.md#fairleadclockahead
      - alert: FairleadClocksDiffer
        expr: max without (broker, code) (fairlead_finding{code="clock_differs"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The system clock of {{ or $labels.pod $labels.instance }} differs from those of the other nodes"
          runbook: docs/operating/alerts.md#fairleadclocksdiffer
      - alert: FairleadTransactionInDoubt
        expr: fairlead_distributed_transactions_in_doubt > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} prepared transactions on {{ or $labels.pod $labels.instance }} are waiting for their transaction manager"
          runbook: docs/operating/alerts.md#fairleadtransactionindoubt

      # Clusters
      - alert: FairleadClusterNoLeader
        expr: fairlead:no_leader unless on (namespace, app_kubernetes_io_instance) ALERTS{alertname="FairleadBrokerClusterUnavailable"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.app_kubernetes_io_instance $labels.broker }} has no cluster leader: declarations are unavailable"
          runbook: docs/operating/alerts.md#fairleadclusternoleader
      - alert: FairleadClusterNodeNotServing
        expr: >-
          (fairlead_cluster_cut_off == 1 or fairlead_cluster_joined == 0 or fairlead_cluster_has_leader == 0)
          unless on (job, instance) (
            fairlead_stopping == 1 or fairlead:node_in_outage or ALERTS{alertstate="firing", alertname="FairleadDiskStalled"})
          unless on (namespace, app_kubernetes_io_instance) ALERTS{alertname=~"FairleadBrokerClusterUnavailable|FairleadKilledForMemory"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} is partitioned from its cluster, or has not joined it"
          runbook: docs/operating/alerts.md#fairleadclusternodenotserving
      - record: fairlead:reported_outage
        # The clusters whose missing nodes already have a critical alert.
        expr: >-
          fairlead:no_leader or group by (job, namespace, app_kubernetes_io_instance, broker) (
            (fairlead:identity and on (namespace, app_kubernetes_io_instance)
              ALERTS{alertname=~"FairleadBrokerClusterUnavailable|FairleadKilledForMemory"})
            or (last_over_time(fairlead:identity{pod=""}[1d]) and on (job, instance)
              ALERTS{alertstate="firing", alertname=~"Fairlead(BrokerDown|ClusterNodeNotServing|DiskStalled)"})
            or (last_over_time(fairlead:identity{pod!=""}[1d]) and on (job, namespace, pod)
              ALERTS{alertstate="firing", alertname=~"Fairlead(BrokerDown|ClusterNodeNotServing|DiskStalled)"}))
      - alert: FairleadGroupNoLeader
        # A node that starts or stops reaches no leaders, and its last sample can outlive it.
        expr: >-
          max by (job, namespace, app_kubernetes_io_instance, broker) (
            fairlead:identity * ignoring (broker) group_left () (
              min_over_time(fairlead_groups_without_leader[1m]) > 0 and fairlead_groups_without_leader > 0
              and fairlead_stopping == 0 and fairlead_cluster_joined == 1 and fairlead_cluster_has_leader == 1))
          unless fairlead:reported_outage
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.app_kubernetes_io_instance $labels.broker }} has no leader for {{ $value }} groups: their replicated queues are unavailable"
          runbook: docs/operating/alerts.md#fairleadgroupnoleader
      - alert: FairleadQueuesDown
        expr: >-
          max without (code) (fairlead:finding{code="node_away"})
          and on (job, namespace, app_kubernetes_io_instance, broker) fairlead:finding{code="queue_down"}
          unless on (job, namespace, app_kubernetes_io_instance, broker) (
            fairlead:reported_outage or ALERTS{alertstate="firing", alertname="FairleadGroupNoLeader"})
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.peer }} of {{ or $labels.app_kubernetes_io_instance $labels.broker }} is unavailable, and so are queues"
          runbook: docs/operating/alerts.md#fairleadqueuesdown
      - alert: FairleadClusterNodeAway
        expr: >-
          max without (code) (fairlead:finding{code=~"node_away|link_cut"})
          unless on (job, namespace, app_kubernetes_io_instance, broker) (
            fairlead:reported_outage or ALERTS{alertstate="firing", alertname=~"Fairlead(GroupNoLeader|QueuesDown)"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.peer }}Node {{ . }}{{ else }}A node{{ end }} of {{ or $labels.app_kubernetes_io_instance $labels.broker }} is unavailable"
          runbook: docs/operating/alerts.md#fairleadclusternodeaway
      - alert: FairleadNodeHasNewerData
        expr: max without (code) (fairlead:finding{code="newer_data", peer!=""})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.peer }} of {{ or $labels.app_kubernetes_io_instance $labels.broker }} has messages that the other nodes lack"
          runbook: docs/operating/alerts.md#fairleadnodehasnewerdata
      - alert: FairleadTooFewCopies
        expr: group by (job, namespace, app_kubernetes_io_instance, broker) (fairlead:finding{code="too_few_copies"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queues of {{ or $labels.app_kubernetes_io_instance $labels.broker }} have fewer than three copies"
          runbook: docs/operating/alerts.md#fairleadtoofewcopies
      - alert: FairleadReplicaBehind
        expr: >-
          max by (job, namespace, app_kubernetes_io_instance, broker, replica) (
            fairlead_group_behind_bytes * ignoring (group, replica, broker) group_left (broker) fairlead:identity
          ) > 4 * 1024 * 1024
          unless on (job, namespace, app_kubernetes_io_instance, broker, replica)
          label_replace(fairlead:finding{code="node_away"}, "replica", "$1", "peer", "(.*)")
          unless on (job, namespace, app_kubernetes_io_instance, broker) fairlead:reported_outage
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A replica on node {{ $labels.replica }} of {{ or $labels.app_kubernetes_io_instance $labels.broker }} lacks at least {{ $value | humanize1024 }}B"
          runbook: docs/operating/alerts.md#fairleadreplicabehind

      # MQTT
      - alert: FairleadMqttStalled
        expr: >-
          max without (code) (fairlead:finding{code="mqtt_stalled"})
          unless on (job, namespace, app_kubernetes_io_instance, broker) (
            fairlead:reported_outage or ALERTS{alertstate="firing", alertname=~"Fairlead(GroupNoLeader|QueuesDown)"}
            or (fairlead:identity and on (job, instance) ALERTS{alertstate="firing", alertname=~"Fairlead(Memory|Disk)Alarm"}))
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: "MQTT's wills and retained messages in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} are not processed"
          runbook: docs/operating/alerts.md#fairleadmqttstalled
      - alert: FairleadMqttClientIdContested
        expr: max without (code) (fairlead:finding{code="client_id_contested"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "MQTT clients in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} keep disconnecting each other"
          runbook: docs/operating/alerts.md#fairleadmqttclientidcontested

      # Logins and configuration
      - alert: FairleadLoginBackendDown
        expr: max without (code) (fairlead:finding{code="login_backend"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.app_kubernetes_io_instance $labels.broker }} cannot use a login backend, so its users cannot log in"
          runbook: docs/operating/alerts.md#fairleadloginbackenddown
      - alert: FairleadLoginsRefused
        expr: >-
          sum by (job, namespace, app_kubernetes_io_instance, broker) (
            fairlead:identity * ignoring (broker) group_left () rate(fairlead_logins_refused_total[5m])) > 0.1
          unless ignoring (code) fairlead:finding{code="login_backend"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.app_kubernetes_io_instance $labels.broker }} is repeatedly rejecting logins"
          runbook: docs/operating/alerts.md#fairleadloginsrefused
      - alert: FairleadPublishesLost
        expr: max without (code) (fairlead:finding{code="publishes_lost"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.app_kubernetes_io_instance $labels.broker }} has discarded messages for which it had no room"
          runbook: docs/operating/alerts.md#fairleadpublisheslost
      - alert: FairleadUsersWithoutPermissions
        expr: max without (code) (fairlead:finding{code="no_permissions"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.app_kubernetes_io_instance $labels.broker }} has users that cannot connect, because they have no permissions"
          runbook: docs/operating/alerts.md#fairleaduserswithoutpermissions
      - alert: FairleadConfigurationRefused
        expr: max without (code) (fairlead:finding{code="configuration_refused"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.app_kubernetes_io_instance $labels.broker }} rejected its new configuration and is still using the previous one"
          runbook: docs/operating/alerts.md#fairleadconfigurationrefused
      - alert: FairleadCertificateExpiring
        expr: >-
          min by (job, namespace, app_kubernetes_io_instance, broker, protocol) (
            fairlead_certificate_expiry_timestamp_seconds * ignoring (protocol, broker) group_left (broker) fairlead:identity
          ) - time() < 14 * 24 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.protocol }} certificate of {{ or $labels.app_kubernetes_io_instance $labels.broker }} expires within 14 days"
          runbook: docs/operating/alerts.md#fairleadcertificateexpiring

      # Lost messages
      - alert: FairleadDeadLettersLost
        expr: max without (code) (max_over_time(fairlead:finding{code="dead_letters_lost"}[15m]))
        labels: {severity: critical}
        annotations:
          summary: "{{ if $labels.queue }}Queue {{ $labels.queue }} in {{ $labels.vhost }}{{ else }}A queue{{ end }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} has lost dead letters"
          runbook: docs/operating/alerts.md#fairleaddeadletterslost
      - alert: FairleadDeadLetterTargetMissing
        expr: >-
          max without (code) (fairlead:finding{code="dead_letter_exchange"})
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue) ALERTS{alertname="FairleadDeadLettersLost"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The dead letters of queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} would reach no queue"
          runbook: docs/operating/alerts.md#fairleaddeadlettertargetmissing
      - alert: FairleadPolicyOverruled
        expr: max without (code) (fairlead:finding{code="policy_overruled"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A policy in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} is overruled by another of the same priority"
          runbook: docs/operating/alerts.md#fairleadpolicyoverruled
      - alert: FairleadQueueFull
        expr: max without (code) (max_over_time(fairlead:finding{code=~"limit_refuses|limit_drops"}[15m]))
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} has dropped or refused messages at its length limit"
          runbook: docs/operating/alerts.md#fairleadqueuefull
      - alert: FairleadMessagesDiscarded
        expr: max without (code) (max_over_time(fairlead:finding{code="discards"}[15m]))
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} has discarded messages that expired or failed"
          runbook: docs/operating/alerts.md#fairleadmessagesdiscarded
      - alert: FairleadMessagesUnroutable
        expr: max without (code) (max_over_time(fairlead:finding{code="unroutable"}[15m]))
        labels: {severity: warning}
        annotations:
          summary: "Messages to exchange {{ $labels.exchange }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} have reached no queue"
          runbook: docs/operating/alerts.md#fairleadmessagesunroutable
      - alert: FairleadPublishesRefused
        expr: max without (code) (fairlead:finding{code="publishes_refused"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.queue }}Declarations of queue {{ $labels.queue }}{{ else }}Publishes{{ end }}{{ with $labels.exchange }} to exchange {{ . }}{{ end }}{{ with $labels.vhost }} in {{ . }}{{ end }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} keep being refused"
          runbook: docs/operating/alerts.md#fairleadpublishesrefused
      - alert: FairleadDeduplicationFailing
        expr: max without (code) (max_over_time(fairlead:finding{code=~"retries_dropped|ids_forgotten"}[15m]))
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} may have dropped retries or stored duplicates"
          runbook: docs/operating/alerts.md#fairleaddeduplicationfailing
      - alert: FairleadQuotaReached
        expr: max without (code) (max_over_time(fairlead:finding{code="quota_reached"}[15m]))
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.vhost }}Virtual host {{ . }}{{ else }}A user{{ end }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} has reached a quota"
          runbook: docs/operating/alerts.md#fairleadquotareached
      - alert: FairleadStreamReaderOvertaken
        expr: max without (code) (max_over_time(fairlead:finding{code="reader_overtaken"}[15m]))
        labels: {severity: warning}
        annotations:
          summary: "Stream {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} has removed messages that a reader had not read"
          runbook: docs/operating/alerts.md#fairleadstreamreaderovertaken
      - alert: FairleadStreamUnlimited
        expr: max without (code) (fairlead:finding{code="stream_unlimited"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Stream {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} is large and has no retention"
          runbook: docs/operating/alerts.md#fairleadstreamunlimited

      # Delivery. A queue has at most one of these alerts at a time.
      - alert: FairleadQueuePaused
        expr: >-
          max without (code) (fairlead:finding{code="queue_paused"})
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue)
          ALERTS{alertstate="firing", problem="delivery", alertname!="FairleadQueuePaused"}
        for: 15m
        labels: {severity: warning, problem: delivery}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} is paused while messages wait"
          runbook: docs/operating/alerts.md#fairleadqueuepaused
      - record: fairlead:still_unconsumed
        # A restarted broker has forgotten which queues had consumers, and takes a work queue with a time to live for a delay
        # queue. Its earlier finding therefore stands until the queue is used, or until the broker reports it again.
        expr: >-
          (
            fairlead:still_unconsumed or (
              (fairlead:finding{code="no_consumers"} offset 3m or fairlead:still_unconsumed offset 3m)
              unless on (job, namespace, app_kubernetes_io_instance, broker) fairlead:steady)
          ) and on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue) (
            (fairlead_queue_messages_backlog > 0 and fairlead_queue_consumers == 0
              and fairlead_queue_messages_delivered_total == 0 and fairlead_queue_messages_expired_total == 0)
            * ignoring (vhost, queue, broker) group_left (broker) fairlead:identity)
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue) fairlead_finding{code=~"no_consumers|queue_paused"}
      - alert: FairleadQueueNotConsumed
        expr: >-
          max without (code) (fairlead:finding{code="no_consumers"} or fairlead:still_unconsumed)
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue)
          ALERTS{alertstate="firing", problem="delivery", alertname!="FairleadQueueNotConsumed"}
        for: 15m
        labels: {severity: warning, problem: delivery}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} has ready messages and no consumers"
          runbook: docs/operating/alerts.md#fairleadqueuenotconsumed
      - alert: FairleadConsumersStuck
        expr: >-
          max without (code) (fairlead:finding{code=~"consumers_stalled|consumer_stuck|not_acknowledging|reader_stalled"})
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue)
          ALERTS{alertstate="firing", problem="delivery", alertname!="FairleadConsumersStuck"}
        for: 5m
        labels: {severity: warning, problem: delivery}
        annotations:
          summary: "Consumers of queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} acknowledge nothing"
          runbook: docs/operating/alerts.md#fairleadconsumersstuck
      - alert: FairleadMessagesOld
        expr: >-
          max without (code) (fairlead:finding{code="messages_old"})
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue)
          ALERTS{alertstate="firing", problem="delivery", alertname!="FairleadMessagesOld"}
        for: 1m
        labels: {severity: warning, problem: delivery}
        annotations:
          summary: "Messages of queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} have waited longer than its threshold"
          runbook: docs/operating/alerts.md#fairleadmessagesold
      - alert: FairleadAcknowledgementTimeouts
        expr: >-
          max without (code) (max_over_time(fairlead:finding{code="acknowledgement_timeouts"}[15m]))
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue)
          ALERTS{alertstate="firing", problem="delivery", alertname!="FairleadAcknowledgementTimeouts"}
        labels: {severity: warning, problem: delivery}
        annotations:
          summary: "Deliveries of queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} were not acknowledged in time"
          runbook: docs/operating/alerts.md#fairleadacknowledgementtimeouts
      - alert: FairleadDeliveriesFailing
        expr: >-
          max without (code) (fairlead:finding{code="redeliveries"} or (fairlead:finding{code="dead_letters"}
            unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue) ALERTS{alertname="FairleadDeadLetterTargetMissing"}))
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue) ALERTS{alertname=~"Fairlead(DeadLettersLost|QueueFull)"}
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue)
          ALERTS{alertstate="firing", problem="delivery", alertname!="FairleadDeliveriesFailing"}
        for: 15m
        labels: {severity: warning, problem: delivery}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} keeps redelivering or dead-lettering messages"
          runbook: docs/operating/alerts.md#fairleaddeliveriesfailing
      - alert: FairleadQueueFallingBehind
        expr: >-
          max without (code) (fairlead:finding{code=~"falling_behind|delivery_limited"})
          unless on (job, namespace, app_kubernetes_io_instance, broker, vhost, queue)
          ALERTS{alertstate="firing", problem="delivery", alertname!="FairleadQueueFallingBehind"}
        for: 15m
        labels: {severity: warning, problem: delivery}
        annotations:
          summary: "The backlog of queue {{ $labels.queue }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} keeps growing"
          runbook: docs/operating/alerts.md#fairleadqueuefallingbehind

      # Bridges
      - alert: FairleadBridgeBlocked
        expr: max without (code) (fairlead:finding{code="bridge_stopped"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Bridge {{ $labels.bridge }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} cannot transfer messages"
          runbook: docs/operating/alerts.md#fairleadbridgeblocked
      - alert: FairleadBridgePaused
        expr: max without (code) (fairlead:finding{code="bridge_paused"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Bridge {{ $labels.bridge }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} is paused"
          runbook: docs/operating/alerts.md#fairleadbridgepaused
      - alert: FairleadBridgeMessagesHeld
        expr: max without (code) (fairlead:finding{code="bridge_holds"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Bridge {{ $labels.bridge }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} cannot read some messages"
          runbook: docs/operating/alerts.md#fairleadbridgemessagesheld
      - alert: FairleadBridgeMessagesParked
        expr: label_replace(max without (code) (fairlead:finding{code="bridge_parked"}), "queue", "bridge.$1.parked", "bridge", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Bridge {{ $labels.bridge }} in {{ $labels.vhost }} on {{ or $labels.app_kubernetes_io_instance $labels.broker }} has parked messages that it could not deliver"
          runbook: docs/operating/alerts.md#fairleadbridgemessagesparked

      - alert: FairleadManyFindings
        expr: >-
          max by (job, namespace, app_kubernetes_io_instance, broker, code) (
            max_over_time(fairlead_findings_without_series{code!="queue_down"}[3m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} more objects on {{ or $labels.app_kubernetes_io_instance $labels.broker }} have the finding {{ $labels.code }}, and no alert of their own"
          runbook: docs/operating/alerts.md#fairleadmanyfindings
  # These rules never fire without the Kubernetes operator. They drop the labels of its pods, and use earlier samples while it
  # has no leader, so that an alert outlasts a change of leader.
  - name: fairlead-operator
    rules:
      - alert: FairleadBrokerClusterUnavailable
        expr: >-
          max by (namespace, app_kubernetes_io_instance) (label_replace(label_replace(
            fairlead_operator_cluster_down
            or on (resource_namespace, resource) sgn(last_over_time(fairlead_operator_cluster_missing[2m]))
            or on (resource_namespace, resource) last_over_time(fairlead_operator_cluster_down[2m]),
            "namespace", "$1", "resource_namespace", "(.*)"), "app_kubernetes_io_instance", "$1", "resource", "(.*)")) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The BrokerCluster {{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} serves no clients"
          runbook: docs/operating/alerts.md#fairleadbrokerclusterunavailable
      - alert: FairleadVolumeLost
        expr: >-
          max by (namespace, app_kubernetes_io_instance) (label_replace(label_replace(
            last_over_time(fairlead_operator_resource_degraded{kind="BrokerCluster", reason="VolumeLost"}[3m]),
            "namespace", "$1", "resource_namespace", "(.*)"), "app_kubernetes_io_instance", "$1", "resource", "(.*)"))
        labels: {severity: critical}
        annotations:
          summary: "The BrokerCluster {{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} has lost a volume with its messages"
          runbook: docs/operating/alerts.md#fairleadvolumelost
      - record: fairlead:killed_for_memory
        # The limit in seconds leaves time for the operator and for Prometheus to notice a kill.
        expr: group by (resource_namespace, resource) (time() - fairlead_operator_cluster_last_oom_kill_timestamp_seconds < 180)
      - alert: FairleadKilledForMemory
        expr: >-
          max by (namespace, app_kubernetes_io_instance) (label_replace(label_replace(
            max_over_time(fairlead:killed_for_memory[15m]),
            "namespace", "$1", "resource_namespace", "(.*)"), "app_kubernetes_io_instance", "$1", "resource", "(.*)"))
        labels: {severity: critical}
        annotations:
          summary: "A container of the BrokerCluster {{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} was killed for lack of memory"
          runbook: docs/operating/alerts.md#fairleadkilledformemory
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
      - alert: FairleadBackupFailed
        expr: >-
          max by (backup_namespace, backup) (
            fairlead_operator_backup_failed or on (backup_namespace, backup) last_over_time(fairlead_operator_backup_failed[3m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last attempt of the Backup {{ $labels.backup_namespace }}/{{ $labels.backup }} failed"
          runbook: docs/operating/alerts.md#fairleadbackupfailed
      - alert: FairleadBackupOverdue
        # The subquery finds the longest interval between two successes, so one rule fits all schedules. It is 0 for a single backup.
        expr: >-
          time() - max by (backup_namespace, backup) (last_over_time(fairlead_operator_backup_last_success_timestamp_seconds[3m]))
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
      - alert: FairleadResourcesDegraded
        # Bridges, brokers and backups are left out while they have an alert that names the cause.
        expr: >-
          max by (namespace, kind, resource_namespace, resource) (
            last_over_time(fairlead_operator_resource_degraded{kind!~"BrokerCluster|Backup", reason!~"Blocked|Retrying"}[3m])
            or (last_over_time(fairlead_operator_resource_degraded{kind="BrokerCluster", reason!="OOMKilled"}[3m])
              unless on (resource_namespace, resource) label_replace(label_replace(
                ALERTS{alertstate="firing", severity="critical", queue=""} or ALERTS{alertstate="firing", peer!=""}
                or ALERTS{alertstate="firing", alertname="FairleadConfigurationRefused"},
                "resource_namespace", "$1", "namespace", "(.*)"), "resource", "$1", "app_kubernetes_io_instance", "(.*)"))
            or (last_over_time(fairlead_operator_resource_degraded{kind="Backup"}[3m])
              unless on (resource_namespace, resource) label_replace(label_replace(
                ALERTS{alertname="FairleadBackupFailed"},
                "resource_namespace", "$1", "backup_namespace", "(.*)"), "resource", "$1", "backup", "(.*)")))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.resource_namespace }}/{{ $labels.resource }} is degraded"
          runbook: docs/operating/alerts.md#fairleadresourcesdegraded
      - alert: FairleadResourceWaiting
        expr: max by (namespace, kind, resource_namespace, resource) (last_over_time(fairlead_operator_resource_waiting[3m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.resource_namespace }}/{{ $labels.resource }} is waiting for a missing object or a login"
          runbook: docs/operating/alerts.md#fairleadresourcewaiting
