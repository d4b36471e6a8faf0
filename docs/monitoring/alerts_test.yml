# promtool test rules alerts_test.yml
# Each alert is silent at first. Then it fires for the one in trouble, and not for its neighbours.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{instance="a",job="hillock"}', values: 1 0x60}
      - {series: 'up{instance="b",job="hillock"}', values: 1x60}
    alert_rule_test:
      - {alertname: HillockDown, eval_time: 1m}
      - alertname: HillockDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, job: hillock}
            exp_annotations: {summary: "a is unreachable."}
  - interval: 1m
    input_series:
      - {series: 'hillock_ready{instance="a"}', values: 0x60}
      - {series: 'hillock_ready{instance="b"}', values: 1x60}
    alert_rule_test:
      - {alertname: HillockNotReady, eval_time: 1m}
      - alertname: HillockNotReady
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "a is not ready. See its /readyz for the reason."}
  - interval: 1m
    input_series:
      - {series: 'hillock_queue_tasks{vnet="default",queue="mail",state="ready"}', values: 3x60}
      - {series: 'hillock_queue_workers{vnet="default",queue="mail"}', values: 0x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="mail"}', values: 0x60}
      - {series: 'hillock_queue_tasks{vnet="default",queue="served",state="ready"}', values: 3x60}
      - {series: 'hillock_queue_workers{vnet="default",queue="served"}', values: 1x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="served"}', values: 0x60}
      - {series: 'hillock_queue_tasks{vnet="default",queue="paused",state="ready"}', values: 3x60}
      - {series: 'hillock_queue_workers{vnet="default",queue="paused"}', values: 0x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="paused"}', values: 1x60}
      - {series: 'hillock_queue_demand{vnet="default",queue="mail"}', values: 3x60}
      - {series: 'hillock_queue_tasks{vnet="default",queue="limited",state="ready"}', values: 3x60}
      - {series: 'hillock_queue_workers{vnet="default",queue="limited"}', values: 0x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="limited"}', values: 0x60}
      - {series: 'hillock_queue_demand{vnet="default",queue="limited"}', values: 0x60}
      - {series: 'hillock_queue_tasks{vnet="default",queue="empty",state="ready"}', values: 0x60}
      - {series: 'hillock_queue_workers{vnet="default",queue="empty"}', values: 0x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="empty"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockQueueNotServed, eval_time: 1m}
      - alertname: HillockQueueNotServed
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, vnet: default, queue: mail, state: ready}
            exp_annotations: {summary: "default/mail has tasks and no worker."}
  - interval: 1m
    input_series:
      - {series: 'hillock_queue_oldest_ready_age_seconds{vnet="default",queue="mail"}', values: 0+60x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="mail"}', values: 0x60}
      - {series: 'hillock_queue_oldest_ready_age_seconds{vnet="default",queue="limited"}', values: 0+60x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="limited"}', values: 0x60}
      - {series: 'hillock_queue_held_seconds_total{vnet="default",queue="limited",gate="key_rate"}', values: 0+60x60}
      - {series: 'hillock_queue_oldest_ready_age_seconds{vnet="default",queue="quick"}', values: 60x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="quick"}', values: 0x60}
      - {series: 'hillock_queue_oldest_ready_age_seconds{vnet="default",queue="paused"}', values: 0+60x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="paused"}', values: 1x60}
    alert_rule_test:
      - {alertname: HillockQueueOld, eval_time: 1m}
      - alertname: HillockQueueOld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, vnet: default, queue: mail}
            exp_annotations: {summary: "A task of default/mail has waited over 15 minutes. See hillock task why."}
  - interval: 1m
    input_series:
      - {series: 'hillock_queue_tasks{vnet="default",queue="mail",state="dead"}', values: _x25 1x30}
      - {series: 'hillock_queue_dead_total{vnet="default",queue="mail"}', values: _x25 1x30}
      - {series: 'hillock_queue_tasks{vnet="default",queue="old",state="dead"}', values: 0 0 5x60}
      - {series: 'hillock_queue_dead_total{vnet="default",queue="old"}', values: 0 0 5x60}
      - {series: 'hillock_queue_tasks{vnet="default",queue="redriven",state="dead"}', values: 0x60}
      - {series: 'hillock_queue_dead_total{vnet="default",queue="redriven"}', values: 0+1x60}
    alert_rule_test:
      - {alertname: HillockDeadLetters, eval_time: 1m}
      - alertname: HillockDeadLetters
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, vnet: default, queue: mail, state: dead}
            exp_annotations: {summary: "default/mail has new dead letters. See hillock dlq ls."}
  - interval: 1m
    input_series:
      - {series: 'hillock_disk_free_bytes{instance="a"}', values: 2000-10x60}
      - {series: 'hillock_disk_free_bytes{instance="b"}', values: 2000-5x60}
    alert_rule_test:
      - {alertname: HillockDiskFillsUp, eval_time: 1m}
      - alertname: HillockDiskFillsUp
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The disk of a will be full within 4 hours."}
  - interval: 1m
    input_series:
      - {series: 'hillock_log_full{instance="a"}', values: 0 1x60}
      - {series: 'hillock_log_full{instance="b"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockDiskFull, eval_time: 1m}
      - alertname: HillockDiskFull
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "a refuses new tasks because its disk is full."}
  - interval: 1m
    input_series:
      - {series: 'hillock_log_damaged_segments{instance="a"}', values: 0 1x60}
      - {series: 'hillock_log_damaged_segments{instance="b"}', values: 0 1 0x60}
    alert_rule_test:
      - {alertname: HillockLogDamaged, eval_time: 2m}
      - alertname: HillockLogDamaged
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "The log of a has damage that has not been repaired."}
  - interval: 1m
    input_series:
      - {series: 'hillock_log_sync_seconds_bucket{instance="a",le="0.1"}', values: 0+90x60}
      - {series: 'hillock_log_sync_seconds_bucket{instance="a",le="0.5"}', values: 0+100x60}
      - {series: 'hillock_log_sync_seconds_bucket{instance="a",le="+Inf"}', values: 0+100x60}
      - {series: 'hillock_log_sync_seconds_bucket{instance="b",le="0.1"}', values: 0+100x60}
      - {series: 'hillock_log_sync_seconds_bucket{instance="b",le="0.5"}', values: 0+100x60}
      - {series: 'hillock_log_sync_seconds_bucket{instance="b",le="+Inf"}', values: 0+100x60}
    alert_rule_test:
      - {alertname: HillockSlowSyncs, eval_time: 1m}
      - alertname: HillockSlowSyncs
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The disk of a often takes over 100 ms for a write."}
  - interval: 1m
    input_series:
      - {series: 'hillock_memory_pressure{instance="a"}', values: 2x60}
      - {series: 'hillock_memory_pressure{instance="b"}', values: 1x60}
    alert_rule_test:
      - {alertname: HillockMemoryPressure, eval_time: 1m}
      - alertname: HillockMemoryPressure
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a is near memory_cap, and slows or refuses new work."}
  - interval: 1m
    input_series:
      - {series: 'hillock_tls_certificate_expiry_timestamp_seconds{instance="a"}', values: 1000000x60}
      - {series: 'hillock_tls_certificate_expiry_timestamp_seconds{instance="b"}', values: 2000000x60}
      - {series: 'hillock_tls_certificate_expiry_timestamp_seconds{instance="plain"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockCertificateEnds, eval_time: 1m}
      - alertname: HillockCertificateEnds
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The certificate of a has less than 14 days left."}
  - interval: 1m
    input_series:
      - {series: 'hillock_oidc_down_seconds{instance="a"}', values: 60+60x60}
      - {series: 'hillock_oidc_down_seconds{instance="b"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockIdentityProviderDown, eval_time: 1m}
      - alertname: HillockIdentityProviderDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a cannot reach an identity provider. Do not restart brokers or change the leader."}
  - interval: 1m
    input_series:
      - {series: 'hillock_cluster_may_lose{instance="a"}', values: 0x60}
      - {series: 'hillock_cluster_leads{instance="a"}', values: 1x60}
      - {series: 'hillock_cluster_may_lose{instance="follower"}', values: 0x60}
      - {series: 'hillock_cluster_leads{instance="follower"}', values: 0x60}
      - {series: 'hillock_cluster_may_lose{instance="whole"}', values: 1x60}
      - {series: 'hillock_cluster_leads{instance="whole"}', values: 1x60}
    alert_rule_test:
      - {alertname: HillockClusterAtRisk, eval_time: 1m}
      - alertname: HillockClusterAtRisk
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The cluster that a leads stops if one more node fails. See hillock cluster show."}
  - interval: 1m
    input_series:
      - {series: 'hillock_cluster_elections_unplanned_last_hour{job="hillock", cell="main", instance="a"}', values: 0 1 2 2 5x10 0x10}
      - {series: 'hillock_cluster_elections_unplanned_last_hour{job="hillock", cell="main", instance="b"}', values: 0 1 2 2 4x10 0x10}
      - {series: 'hillock_cluster_elections_unplanned_last_hour{job="hillock", cell="calm", instance="c"}', values: 2x25}
    alert_rule_test:
      - {alertname: HillockLeaderKeepsChanging, eval_time: 3m}
      - alertname: HillockLeaderKeepsChanging
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: hillock, cell: main}
            exp_annotations: {summary: "The cluster has had 5 unplanned elections in the last hour. See hillock cluster show."}
      - {alertname: HillockLeaderKeepsChanging, eval_time: 20m}
  - interval: 1m
    input_series:
      - {series: 'hillock_blob_s3_reads_failing_since_seconds{instance="a"}', values: 0x60}
      - {series: 'hillock_blob_s3_writes_failing_since_seconds{instance="a"}', values: 0 60x60}
      - {series: 'hillock_blob_s3_listings_failing_since_seconds{instance="a"}', values: 0x60}
      - {series: 'hillock_blob_s3_objects_missing{instance="a"}', values: 0x60}
      - {series: 'hillock_blob_s3_reads_failing_since_seconds{instance="b"}', values: 0x60}
      - {series: 'hillock_blob_s3_writes_failing_since_seconds{instance="b"}', values: 0x60}
      - {series: 'hillock_blob_s3_listings_failing_since_seconds{instance="b"}', values: 0x60}
      - {series: 'hillock_blob_s3_objects_missing{instance="b"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockBlobStoreFailing, eval_time: 2m}
      - alertname: HillockBlobStoreFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "The S3 blob store of a is failing. See hillock doctor and the broker's log."}
  - interval: 1m
    input_series:
      - {series: 'hillock_limit_used{instance="a",limit="keys"}', values: 85x60}
      - {series: 'hillock_limit_max{instance="a",limit="keys"}', values: 100x60}
      - {series: 'hillock_limit_used{instance="a",limit="blob_store"}', values: 85x60}
      - {series: 'hillock_limit_max{instance="a",limit="blob_store"}', values: 0x60}
      - {series: 'hillock_keys_projected{instance="a"}', values: 150x60}
    alert_rule_test:
      - alertname: HillockLimitNear
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, limit: keys}
            exp_annotations: {summary: "a has used 80 % of its limit on keys. See hillock doctor."}
      - {alertname: HillockKeysWillRunOut, eval_time: 10m}
      - alertname: HillockKeysWillRunOut
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "At this rate a will refuse new idempotency keys. Raise keys_max, or shorten the window."}
  - interval: 1m
    input_series:
      - {series: 'up{instance="a",job="hillock"}', values: 1x5}
    alert_rule_test:
      - {alertname: HillockGone, eval_time: 1m}
      - alertname: HillockGone
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: hillock}
            exp_annotations: {summary: "Prometheus finds no Hillock broker."}
  - interval: 1m
    input_series:
      - {series: 'up{instance="a",job="hillock-gateway"}', values: 1x5}
    alert_rule_test:
      - {alertname: HillockGatewayDown, eval_time: 1m}
      - alertname: HillockGatewayDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: hillock-gateway}
            exp_annotations: {summary: "No Hillock gateway answers."}
  - interval: 1m
    input_series:
      - {series: 'hillock_queue_oldest_ready_age_seconds{vnet="default",queue="mail"}', values: 0+60x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="mail"}', values: 0x60}
      - {series: 'hillock_queue_held_seconds_total{vnet="default",queue="mail",gate="concurrency"}', values: 0+60x60}
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="mail",outcome="done"}', values: 7x60}
      - {series: 'hillock_queue_oldest_ready_age_seconds{vnet="default",queue="moving"}', values: 0+60x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="moving"}', values: 0x60}
      - {series: 'hillock_queue_held_seconds_total{vnet="default",queue="moving",gate="concurrency"}', values: 0+60x60}
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="moving",outcome="done"}', values: 0+1x60}
      - {series: 'hillock_queue_oldest_ready_age_seconds{vnet="default",queue="daily"}', values: 0+60x60}
      - {series: 'hillock_queue_paused{vnet="default",queue="daily"}', values: 0x60}
      - {series: 'hillock_queue_held_seconds_total{vnet="default",queue="daily",gate="rate"}', values: 0+60x60}
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="daily",outcome="done"}', values: 7x60}
    alert_rule_test:
      - {alertname: HillockQueueStalled, eval_time: 1m}
      - alertname: HillockQueueStalled
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, vnet: default, queue: mail}
            exp_annotations: {summary: "default/mail is at a concurrency limit, and no attempt has ended for 15 minutes."}
  - interval: 1m
    input_series:
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="mail",outcome="failed"}', values: 0+10x60}
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="mail",outcome="done"}', values: 0+1x60}
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="busy",outcome="failed"}', values: 0+10x60}
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="busy",outcome="done"}', values: 0+100x60}
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="rare",outcome="failed"}', values: 0x20 1x40}
      - {series: 'hillock_queue_attempts_total{vnet="default",queue="rare",outcome="done"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockQueueFailing, eval_time: 1m}
      - alertname: HillockQueueFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, vnet: default, queue: mail}
            exp_annotations: {summary: "Most attempts in default/mail fail. See hillock doctor."}
  - interval: 1m
    input_series:
      - {series: 'hillock_queue_step_attempts_total{vnet="default",queue="outage",outcome="failed"}', values: 0+60x60}
      - {series: 'hillock_queue_step_attempts_total{vnet="default",queue="outage",outcome="done"}', values: 0+1x60}
      - {series: 'hillock_queue_failing_steps{vnet="default",queue="outage"}', values: 20x60}
      - {series: 'hillock_queue_step_attempts_total{vnet="default",queue="stuck",outcome="failed"}', values: 0+0.2x60}
      - {series: 'hillock_queue_step_attempts_total{vnet="default",queue="stuck",outcome="done"}', values: 0+100x60}
      - {series: 'hillock_queue_failing_steps{vnet="default",queue="stuck"}', values: 1x60}
      - {series: 'hillock_queue_step_attempts_total{vnet="default",queue="flaky",outcome="failed"}', values: 0+120x60}
      - {series: 'hillock_queue_step_attempts_total{vnet="default",queue="flaky",outcome="done"}', values: 0+9000x60}
      - {series: 'hillock_queue_failing_steps{vnet="default",queue="flaky"}', values: 2x60}
      - {series: 'hillock_queue_step_attempts_total{vnet="default",queue="recovered",outcome="failed"}', values: 0 1 2 3 4 5x55}
      - {series: 'hillock_queue_step_attempts_total{vnet="default",queue="recovered",outcome="done"}', values: 0+100x60}
      - {series: 'hillock_queue_failing_steps{vnet="default",queue="recovered"}', values: 0 1 1 1 1 0x55}
    alert_rule_test:
      - {alertname: HillockStepsFailing, eval_time: 1m}
      - alertname: HillockStepsFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, vnet: default, queue: outage}
            exp_annotations: {summary: "Most attempts of steps in default/outage fail. See hillock task ls --failing."}
      - {alertname: HillockStepKeepsFailing, eval_time: 10m}
      - alertname: HillockStepKeepsFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, vnet: default, queue: stuck}
            exp_annotations: {summary: "A step in default/stuck keeps failing. See hillock task ls --failing."}
  - interval: 1m
    input_series:
      - {series: 'hillock_queue_settled_total{vnet="default",queue="mail",outcome="expired"}', values: 0+10x60}
      - {series: 'hillock_queue_settled_total{vnet="default",queue="mail",outcome="done"}', values: 0+1x60}
      - {series: 'hillock_queue_settled_total{vnet="default",queue="busy",outcome="expired"}', values: 0+10x60}
      - {series: 'hillock_queue_settled_total{vnet="default",queue="busy",outcome="done"}', values: 0+100x60}
      - {series: 'hillock_queue_settled_total{vnet="default",queue="rare",outcome="expired"}', values: 0x20 1x40}
      - {series: 'hillock_queue_settled_total{vnet="default",queue="rare",outcome="done"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockTasksExpire, eval_time: 1m}
      - alertname: HillockTasksExpire
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, vnet: default, queue: mail}
            exp_annotations: {summary: "Most tasks of default/mail expire before they run."}
  - interval: 1m
    input_series:
      - {series: 'up{instance="a",job="hillock",namespace="shop"}', values: 1x5}
      - {series: 'up{instance="b",job="hillock",namespace="test"}', values: 1x60}
      - {series: 'hillock_queue_settled_total{vnet="default",queue="celery.results",outcome="expired"}', values: 0+10x60}
      - {series: 'hillock_queue_settled_total{vnet="default",queue="celery.results",outcome="done"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockTasksExpire, eval_time: 30m}
      - alertname: HillockGone
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: hillock, namespace: shop}
            exp_annotations: {summary: "Prometheus finds no Hillock broker."}
  - interval: 1m
    input_series:
      # A standby takes over.
      - {series: 'up{instance="a",job="hillock-outbox",outbox="well"}', values: 1x5 0x55}
      - {series: 'hillock_outbox_active{instance="a",job="hillock-outbox",outbox="well"}', values: 1x5}
      - {series: 'hillock_outbox_database_up{instance="a",job="hillock-outbox",outbox="well"}', values: 1x5}
      - {series: 'hillock_outbox_broker_up{instance="a",job="hillock-outbox",outbox="well"}', values: 1x5}
      - {series: 'up{instance="b",job="hillock-outbox",outbox="well"}', values: 1x60}
      - {series: 'hillock_outbox_active{instance="b",job="hillock-outbox",outbox="well"}', values: 0x6 1x54}
      - {series: 'hillock_outbox_database_up{instance="b",job="hillock-outbox",outbox="well"}', values: 1x60}
      - {series: 'hillock_outbox_broker_up{instance="b",job="hillock-outbox",outbox="well"}', values: 1x60}
      # The relay leaves service discovery, or has never answered.
      - {series: 'up{instance="c",job="hillock-outbox",outbox="gone"}', values: 1x5}
      - {series: 'hillock_outbox_active{instance="c",job="hillock-outbox",outbox="gone"}', values: 1x5}
      - {series: 'hillock_outbox_database_up{instance="c",job="hillock-outbox",outbox="gone"}', values: 1x5}
      - {series: 'hillock_outbox_broker_up{instance="c",job="hillock-outbox",outbox="gone"}', values: 1x5}
      - {series: 'up{instance="d",job="hillock-outbox",outbox="dead"}', values: 0x60}
      # One relay reaches only the database, and the other only the broker.
      - {series: 'up{instance="e",job="hillock-outbox",outbox="split"}', values: 1x60}
      - {series: 'hillock_outbox_active{instance="e",job="hillock-outbox",outbox="split"}', values: 1x60}
      - {series: 'hillock_outbox_database_up{instance="e",job="hillock-outbox",outbox="split"}', values: 1x60}
      - {series: 'hillock_outbox_broker_up{instance="e",job="hillock-outbox",outbox="split"}', values: 0x60}
      - {series: 'up{instance="f",job="hillock-outbox",outbox="split"}', values: 1x60}
      - {series: 'hillock_outbox_database_up{instance="f",job="hillock-outbox",outbox="split"}', values: 0x60}
      - {series: 'hillock_outbox_broker_up{instance="f",job="hillock-outbox",outbox="split"}', values: 1x60}
      # A relay that Prometheus does not know keeps the lock.
      - {series: 'up{instance="g",job="hillock-outbox",outbox="locked"}', values: 1x60}
      - {series: 'hillock_outbox_active{instance="g",job="hillock-outbox",outbox="locked"}', values: 0x60}
      - {series: 'hillock_outbox_database_up{instance="g",job="hillock-outbox",outbox="locked"}', values: 1x60}
      - {series: 'hillock_outbox_broker_up{instance="g",job="hillock-outbox",outbox="locked"}', values: 1x60}
    alert_rule_test:
      - {alertname: HillockOutboxDown, eval_time: 1m}
      - alertname: HillockOutboxDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: hillock-outbox, outbox: gone}
            exp_annotations: {summary: "The outbox gone has no relay that works. See the logs of its relays."}
          - exp_labels: {severity: critical, job: hillock-outbox, outbox: dead}
            exp_annotations: {summary: "The outbox dead has no relay that works. See the logs of its relays."}
          - exp_labels: {severity: critical, job: hillock-outbox, outbox: split}
            exp_annotations: {summary: "The outbox split has no relay that works. See the logs of its relays."}
          - exp_labels: {severity: critical, job: hillock-outbox, outbox: locked}
            exp_annotations: {summary: "The outbox locked has no relay that works. See the logs of its relays."}
  - interval: 1m
    input_series:
      - {series: 'hillock_outbox_oldest_seconds{instance="a",outbox="shop"}', values: 0+60x60}
      - {series: 'hillock_outbox_oldest_seconds{instance="b",outbox="shop"}', values: 0+60x60}
      - {series: 'hillock_outbox_oldest_seconds{instance="c",outbox="busy"}', values: 2x60}
      - {series: 'hillock_outbox_rows{instance="a",outbox="shop",state="failed"}', values: 0x10 1x50}
      - {series: 'hillock_outbox_rows{instance="b",outbox="shop",state="failed"}', values: 0x10 1x50}
      - {series: 'hillock_outbox_rows{instance="a",outbox="shop",state="held"}', values: 0x10 3x50}
      - {series: 'hillock_outbox_rows{instance="c",outbox="busy",state="waiting"}', values: 900x60}
      - {series: 'hillock_outbox_rows{instance="c",outbox="busy",state="failed"}', values: 0x60}
    alert_rule_test:
      - {alertname: HillockOutboxOld, eval_time: 1m}
      - {alertname: HillockOutboxRowsSetAside, eval_time: 1m}
      - alertname: HillockOutboxOld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, outbox: shop}
            exp_annotations: {summary: "A row of the outbox shop has waited over 5 minutes. See hillock outbox status."}
      - alertname: HillockOutboxRowsSetAside
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, outbox: shop, state: failed}
            exp_annotations: {summary: "The outbox shop has failed rows. See hillock outbox ls."}
          - exp_labels: {severity: warning, outbox: shop, state: held}
            exp_annotations: {summary: "The outbox shop has held rows. See hillock outbox ls."}
  - interval: 1m
    input_series:
      - {series: 'hillock_refusing{instance="a",limit="tls_memory_max"}', values: 1x60}
      - {series: 'hillock_refusing{instance="a",limit="payload_max"}', values: 0x28 1 1 0x30}
      - {series: 'hillock_moves_unfinished{instance="a",state="paused"}', values: 1x60}
      - {series: 'hillock_moves_unfinished{instance="b",state="paused"}', values: 0x25 1x5 0x30}
      - {series: 'hillock_history_gap_seconds{instance="a"}', values: 90000-60x60}
      - {series: 'hillock_history_gap_seconds{instance="b"}', values: 90000x20 0x40}
    alert_rule_test:
      - {alertname: HillockRefusesClients, eval_time: 1m}
      - alertname: HillockRefusesClients
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, limit: tls_memory_max}
            exp_annotations: {summary: "a refuses clients because of tls_memory_max. See hillock doctor."}
      - {alertname: HillockNamespacePaused, eval_time: 5m}
      - alertname: HillockNamespacePaused
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, state: paused}
            exp_annotations: {summary: "The move of a namespace on a is still in the state paused. See hillock doctor."}
      - {alertname: HillockHistoryGap, eval_time: 15m}
      - alertname: HillockHistoryGap
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The history of a lacks tasks that it should still have. See hillock doctor."}
