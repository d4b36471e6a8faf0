# Alert rules of Prometheus for Hillock. They expect the jobs to be called "hillock", "hillock-gateway" and "hillock-outbox".
groups:
  - name: hillock
    rules:
      - alert: HillockDown
        expr: up{job="hillock"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is unreachable."
      - alert: HillockGone
        expr: >-
          absent(up{job="hillock"})
          or (count by (job, namespace) (max_over_time(up{job="hillock"}[1d])) unless on (job, namespace) up{job="hillock"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no Hillock broker."
      - alert: HillockGatewayDown
        expr: >-
          count by (job, namespace) (max_over_time(up{job="hillock-gateway"}[1d]))
          unless on (job, namespace) up{job="hillock-gateway"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No Hillock gateway answers."
      - alert: HillockNotReady
        expr: hillock_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready. See its /readyz for the reason."
      - alert: HillockRefusesClients
        expr: hillock_refusing == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses clients because of {{ $labels.limit }}. See hillock doctor."
      - alert: HillockNamespacePaused
        expr: hillock_moves_unfinished > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The move of a namespace on {{ $labels.instance }} is still in the state {{ $labels.state }}. See hillock doctor."
      - alert: HillockQueueNotServed
        expr: >-
          hillock_queue_tasks{state="ready"} > 0 and ignoring (state) hillock_queue_workers + hillock_queue_paused == 0
          unless ignoring (state) hillock_queue_demand == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.vnet }}/{{ $labels.queue }} has tasks and no worker."
      - alert: HillockQueueOld
        expr: >-
          hillock_queue_oldest_ready_age_seconds > 900 and hillock_queue_paused == 0
          unless ignoring (gate) increase(hillock_queue_held_seconds_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A task of {{ $labels.vnet }}/{{ $labels.queue }} has waited over 15 minutes. See hillock task why."
      - alert: HillockQueueStalled
        expr: >-
          hillock_queue_oldest_ready_age_seconds > 900 and hillock_queue_paused == 0
          and ignoring (gate) increase(hillock_queue_held_seconds_total{gate=~"concurrency|key_concurrency"}[5m]) > 0
          unless ignoring (outcome, instance, pod) increase(hillock_queue_attempts_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.vnet }}/{{ $labels.queue }} is at a concurrency limit, and no attempt has ended for 15 minutes."
      - alert: HillockQueueFailing
        expr: >-
          increase(hillock_queue_attempts_total{outcome="failed"}[15m]) >= 3
          > ignoring (outcome) increase(hillock_queue_attempts_total{outcome="done"}[15m])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Most attempts in {{ $labels.vnet }}/{{ $labels.queue }} fail. See hillock doctor."
      - alert: HillockStepsFailing
        expr: >-
          increase(hillock_queue_step_attempts_total{outcome="failed"}[15m]) >= 3
          > ignoring (outcome) increase(hillock_queue_step_attempts_total{outcome="done"}[15m])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Most attempts of steps in {{ $labels.vnet }}/{{ $labels.queue }} fail. See hillock task ls --failing."
      # Waiting tasks divided by failures per second is the mean wait for the next attempt, which grows only if a step fails repeatedly.
      - alert: HillockStepKeepsFailing
        expr: >-
          avg_over_time(hillock_queue_failing_steps[15m]) > 0.5
          > ignoring (outcome) 60 * rate(hillock_queue_step_attempts_total{outcome="failed"}[15m])
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A step in {{ $labels.vnet }}/{{ $labels.queue }} keeps failing. See hillock task ls --failing."
      - alert: HillockTasksExpire
        expr: >-
          increase(hillock_queue_settled_total{outcome="expired",queue!="celery.results"}[15m]) >= 3
          > ignoring (outcome) increase(hillock_queue_settled_total{outcome="done"}[15m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Most tasks of {{ $labels.vnet }}/{{ $labels.queue }} expire before they run."
      - alert: HillockDeadLetters
        expr: hillock_queue_tasks{state="dead"} > 0 unless ignoring (state) hillock_queue_dead_total == hillock_queue_dead_total offset 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.vnet }}/{{ $labels.queue }} has new dead letters. See hillock dlq ls."
      - alert: HillockDiskFillsUp
        expr: predict_linear(hillock_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within 4 hours."
      - alert: HillockDiskFull
        expr: hillock_log_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses new tasks because its disk is full."
      - alert: HillockLogDamaged
        expr: hillock_log_damaged_segments > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.instance }} has damage that has not been repaired."
      - alert: HillockHistoryGap
        expr: hillock_history_gap_seconds > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The history of {{ $labels.instance }} lacks tasks that it should still have. See hillock doctor."
      - alert: HillockSlowSyncs
        expr: histogram_quantile(0.99, rate(hillock_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} often takes over 100 ms for a write."
      - alert: HillockMemoryPressure
        expr: hillock_memory_pressure >= 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near memory_cap, and slows or refuses new work."
      - alert: HillockLimitNear
        expr: hillock_limit_used / (hillock_limit_max > 0) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used 80 % of its limit on {{ $labels.limit }}. See hillock doctor."
      - alert: HillockKeysWillRunOut
        expr: hillock_keys_projected > ignoring(limit) hillock_limit_max{limit="keys"}
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "At this rate {{ $labels.instance }} will refuse new idempotency keys. Raise keys_max, or shorten the window."
      - alert: HillockCertificateEnds
        expr: (hillock_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has less than 14 days left."
      - alert: HillockIdentityProviderDown
        expr: hillock_oidc_down_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach an identity provider. Do not restart brokers or change the leader."
      - alert: HillockBlobStoreFailing
        expr: >-
          hillock_blob_s3_reads_failing_since_seconds + hillock_blob_s3_writes_failing_since_seconds
          + hillock_blob_s3_listings_failing_since_seconds + hillock_blob_s3_objects_missing > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The S3 blob store of {{ $labels.instance }} is failing. See hillock doctor and the broker's log."
      - alert: HillockClusterAtRisk
        expr: hillock_cluster_may_lose == 0 and hillock_cluster_leads == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster that {{ $labels.instance }} leads stops if one more node fails. See hillock cluster show."
      - alert: HillockLeaderKeepsChanging
        expr: max without (instance, pod) (hillock_cluster_elections_unplanned_last_hour) >= 3
        labels: {severity: warning}
        annotations:
          summary: "The cluster has had {{ $value }} unplanned elections in the last hour. See hillock cluster show."
      - alert: HillockOutboxDown
        expr: >-
          count by (job, namespace, outbox) (max_over_time(up{job="hillock-outbox"}[1d]))
          unless on (job, namespace, outbox)
          (hillock_outbox_active == 1 and hillock_outbox_database_up == 1 and hillock_outbox_broker_up == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The outbox {{ $labels.outbox }} has no relay that works. See the logs of its relays."
      - alert: HillockOutboxOld
        expr: max by (job, namespace, outbox) (hillock_outbox_oldest_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A row of the outbox {{ $labels.outbox }} has waited over 5 minutes. See hillock outbox status."
      - alert: HillockOutboxRowsSetAside
        expr: max by (job, namespace, outbox, state) (hillock_outbox_rows{state=~"failed|held"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The outbox {{ $labels.outbox }} has {{ $labels.state }} rows. See hillock outbox ls."
