# Run by test/helm/alerts/alerts.system-test.ts with `promtool test rules`.
rule_files: [../../../helm/sluice/rules/sluice.rules.yaml]
evaluation_interval: 1m
tests:
  - name: fallback decisions fire an alert after six minutes
    interval: 1m
    input_series:
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="per-client",policy="local"}', values: '0x5 0+60x10' }
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="steady",policy="local"}', values: '7x15' }
    alert_rule_test:
      - { eval_time: 6m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - eval_time: 14m
        alertname: SluiceFallbackDecisions
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, limit: per-client, policy: local }
            exp_annotations:
              summary: 'Limit per-client has repeatedly made decisions without its shared counter (onFailure: local)'
              description: '60.0 decisions per minute were recently made without the shared counter, because Redis or other instances were unreachable.'

  - name: a circuit breaker that is half open during its probes, and one that opens only briefly
    interval: 1m
    input_series:
      - { series: 'sluice_store_circuit_state{job="sluice",instance="a",state="open"}', values: '1 1 0 1 0' }
      - { series: 'sluice_store_circuit_state{job="sluice",instance="a",state="half_open"}', values: '0 0 1 0 0' }
      - { series: 'sluice_store_circuit_state{job="sluice",instance="a",state="closed"}', values: '0 0 0 0 1' }
      - { series: 'sluice_store_circuit_state{job="sluice",instance="b",state="open"}', values: '0 1 0 0 0' }
    alert_rule_test:
      - eval_time: 2m
        alertname: SluiceCircuitOpen
        exp_alerts: &circuit-open
          - exp_labels: { severity: critical, job: sluice, node: any address }
            exp_annotations:
              summary: sluice cannot use Redis at any address
              description: 'Affected instances: 1. They reconnect automatically.'
      - { eval_time: 3m, alertname: SluiceCircuitOpen, exp_alerts: *circuit-open }
      - { eval_time: 4m, alertname: SluiceCircuitOpen, exp_alerts: [] }

  - name: a failed shard, a failed shard without traffic, a failed single server, and a failover
    interval: 1m
    input_series:
      - { series: 'sluice_store_circuit_state{job="sluice",instance="a",state="open"}', values: '1x5' }
      - { series: 'sluice_store_node_up{job="sluice",instance="a",node="10.0.0.1:6379"}', values: '0x5' }
      - { series: 'sluice_store_node_up{job="sluice",instance="a",node="10.0.0.2:6379"}', values: '1x5' }
      - { series: 'sluice_store_circuit_state{job="sluice",instance="idle",state="open"}', values: '0x5' }
      - { series: 'sluice_store_node_up{job="sluice",instance="idle",node="10.0.0.1:6379"}', values: '0x5' }
      - { series: 'sluice_store_circuit_state{job="single",instance="b",state="open"}', values: '1x5' }
      - { series: 'sluice_store_node_up{job="single",instance="b",node="redis:6379"}', values: '0x5' }
      - { series: 'sluice_store_node_up{job="failover",instance="c",node="10.0.0.3:6379"}', values: '1 1 0 stale' }
      - { series: 'sluice_store_node_up{job="failover",instance="c",node="10.0.0.4:6379"}', values: '_ _ _ 1 1' }
    alert_rule_test:
      - eval_time: 3m
        alertname: SluiceCircuitOpen
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, node: '10.0.0.1:6379' }
            exp_annotations:
              summary: sluice cannot use Redis at 10.0.0.1:6379
              description: 'Affected instances: 2. They reconnect automatically.'
          - exp_labels: { severity: critical, job: single, node: 'redis:6379' }
            exp_annotations:
              summary: single cannot use Redis at redis:6379
              description: 'Affected instances: 1. They reconnect automatically.'

  - name: an open circuit breaker, and slow and failed Redis calls
    interval: 1m
    input_series:
      - { series: 'sluice_store_circuit_state{job="sluice",instance="a",state="open"}', values: '0 0 1x20' }
      - { series: 'sluice_store_circuit_state{job="sluice",instance="b",state="open"}', values: '0x22' }
      - { series: 'sluice_store_errors_total{job="sluice",instance="a",kind="timeout"}', values: '0+6x22' }
      - { series: 'sluice_store_errors_total{job="sluice",instance="a",kind="circuit_open"}', values: '0+600x22' }
      - { series: 'sluice_store_roundtrip_seconds_count{job="sluice",instance="a"}', values: '0+114x22' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="sluice",instance="a",le="0.02"}', values: '0+100x22' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="sluice",instance="a",le="0.05"}', values: '0+114x22' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="sluice",instance="a",le="+Inf"}', values: '0+114x22' }
    alert_rule_test:
      - eval_time: 10m
        alertname: SluiceCircuitOpen
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, node: any address }
            exp_annotations:
              summary: sluice cannot use Redis at any address
              description: 'Affected instances: 1. They reconnect automatically.'
      - eval_time: 15m
        alertname: SluiceStoreErrors
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, kind: timeout }
            exp_annotations:
              summary: 5% of the Redis calls fail (timeout)
              description: When a Redis call fails, the onFailure setting of each limit decides what happens to the affected requests.
      - eval_time: 20m
        alertname: SluiceStoreSlow
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice }
            exp_annotations:
              summary: The p99 latency of Redis calls is 47.56ms
              description: Slow Redis calls delay requests. Each call can take up to redis.timeout.

  - name: failed background calls of an idle fleet only fire an alert if they persist
    interval: 1m
    input_series:
      - { series: 'sluice_store_errors_total{job="broken",instance="a",kind="background"}', values: '0+60x20' }
      - { series: 'sluice_store_errors_total{job="failover",instance="a",kind="background"}', values: '0x2 60 120x17' }
      - { series: 'sluice_store_roundtrip_seconds_count{job="broken",instance="a"}', values: '0x20' }
    alert_rule_test:
      - { eval_time: 8m, alertname: SluiceBackgroundCallsFailing, exp_alerts: [] }
      - { eval_time: 14m, alertname: SluiceStoreErrors, exp_alerts: [] }
      - eval_time: 14m
        alertname: SluiceBackgroundCallsFailing
        exp_alerts:
          - exp_labels: { severity: warning, job: broken }
            exp_annotations:
              summary: Background calls from broken to Redis keep failing
              description: Sluice may be unable to store usage data for invoices. The log shows which Redis script failed, and why.

  - name: several fleets and both strategies with 64 partitions each, and a short change of leaders
    interval: 1m
    input_series:
      - { series: 'sluice_leader_partitions{job="a",instance="1",sharing="leader"}', values: '30x2 10 30x2' }
      - { series: 'sluice_leader_partitions{job="a",instance="2",sharing="leader"}', values: '34x6' }
      - { series: 'sluice_leader_partitions{job="a",instance="1",sharing="random-leaders"}', values: '64x6' }
      - { series: 'sluice_leader_partitions{job="a",instance="2",sharing="random-leaders"}', values: '0x6' }
      - { series: 'sluice_leader_partitions{job="b",instance="3",sharing="leader"}', values: '64x6' }
      - { series: 'sluice_leader_partitions{namespace="shop",job="b",instance="4",sharing="leader"}', values: '64x6' }
      - { series: 'sluice_leader_partitions{cluster="west",namespace="shop",job="b",instance="5",sharing="leader"}', values: '64x6' }
      # A reload removes the last limit with this strategy.
      - { series: 'sluice_leader_partitions{job="c",instance="6",sharing="leader"}', values: '64x1 stale' }
    alert_rule_test:
      - { eval_time: 3m, alertname: SluiceLeadersInconsistent, exp_alerts: [] }
      - { eval_time: 4m, alertname: SluiceLeadersInconsistent, exp_alerts: [] }
      - { eval_time: 6m, alertname: SluiceLeadersInconsistent, exp_alerts: [] }

  - name: too few and no leaders fire an alert after a minute, and too many 90 seconds later
    interval: 1m
    input_series:
      - { series: 'sluice_leader_partitions{job="a",instance="1",sharing="leader"}', values: '64x1 40x4' }
      - { series: 'sluice_leader_partitions{job="a",instance="1",sharing="random-leaders"}', values: '32x1 64x4' }
      - { series: 'sluice_leader_partitions{job="a",instance="2",sharing="random-leaders"}', values: '32x1 24x4' }
      - { series: 'sluice_leader_partitions{job="b",instance="3",sharing="leader"}', values: '64x1 0x4' }
    alert_rule_test:
      - { eval_time: 2m, alertname: SluiceLeadersInconsistent, exp_alerts: [] }
      - eval_time: 3m
        alertname: SluiceLeadersInconsistent
        exp_alerts:
          - &too-few-leaders
            exp_labels: { severity: critical, job: a, sharing: leader }
            exp_annotations:
              summary: The instances of a lead 40 partitions instead of 64 (leader)
              description: Sluice divides the keys into 64 partitions, and each partition needs exactly one leader. If a key has no leader, its limit follows the onFailure setting. If a key has several leaders, it can exceed its limit.
          - &no-leaders
            exp_labels: { severity: critical, job: b, sharing: leader }
            exp_annotations:
              summary: The instances of b lead 0 partitions instead of 64 (leader)
              description: Sluice divides the keys into 64 partitions, and each partition needs exactly one leader. If a key has no leader, its limit follows the onFailure setting. If a key has several leaders, it can exceed its limit.
      - eval_time: 5m
        alertname: SluiceLeadersInconsistent
        exp_alerts:
          - *too-few-leaders
          - *no-leaders
          - exp_labels: { severity: critical, job: a, sharing: random-leaders }
            exp_annotations:
              summary: The instances of a lead 88 partitions instead of 64 (random-leaders)
              description: Sluice divides the keys into 64 partitions, and each partition needs exactly one leader. If a key has no leader, its limit follows the onFailure setting. If a key has several leaders, it can exceed its limit.

  - name: an isolated instance fires an alert, but a fleet that starts slowly does not
    interval: 1m
    input_series:
      - { series: 'sluice_instance_isolated{job="sluice",instance="a"}', values: '1x10' }
      - { series: 'sluice_instance_isolated{job="sluice",instance="b"}', values: '0x10' }
      - { series: 'sluice_instance_isolated{job="starting",instance="a"}', values: '1x4 0x5' }
    alert_rule_test:
      - { eval_time: 4m, alertname: SluiceInstanceIsolated, exp_alerts: [] }
      - eval_time: 5m
        alertname: SluiceInstanceIsolated
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, instance: a }
            exp_annotations:
              summary: a cannot reach any of its peers
              description: Discovery lists other instances, but none of them responds, or another instance advertises the same address. If they are running, this instance may allow the whole limit in addition to what they allow.

  - name: unreachable and rejected peers, a missing leader, stale counters
    interval: 1m
    input_series:
      - { series: 'sluice_peers{job="sluice",instance="a",state="dead"}', values: '0x3 1x20' }
      - { series: 'sluice_peers{job="sluice",instance="b",state="dead"}', values: '0x23' }
      - { series: 'sluice_peer_rejections_total{job="sluice",instance="a",reason="clock"}', values: '0+60x23' }
      - { series: 'sluice_peer_rejections_total{job="sluice",instance="a",reason="replayed"}', values: '0+60x23' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="sluice",sharing="gossip",le="2.5"}', values: '0+0x23' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="sluice",sharing="gossip",le="5"}', values: '0+60x23' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="sluice",sharing="gossip",le="+Inf"}', values: '0+60x23' }
    alert_rule_test:
      - eval_time: 10m
        alertname: SluicePeersUnreachable
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, instance: a }
            exp_annotations:
              summary: a cannot reach 1 of its peers
              description: These peers have crashed, or the network is partitioned. Until they are reachable again, limits that use mesh or gossip follow their onFailure setting.
      - eval_time: 10m
        alertname: SluicePeerMessagesRejected
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, instance: a, reason: clock }
            exp_annotations:
              summary: a rejects messages from peers (clock)
              description: The sender uses a different peer secret or version, its clock is out of sync, or it does not belong to this cluster.
      - eval_time: 20m
        alertname: SluiceCountersStale
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, sharing: gossip }
            exp_annotations:
              summary: Counter updates from peers arrive 4.975s late (gossip)
              description: Instances are deciding with outdated counts. The longer the delay, the more requests they may allow above the limit.

  - name: limits that deny many requests or are nearly exhausted, and evicted counters
    interval: 1m
    input_series:
      - { series: 'sluice_decisions_total{job="sluice",limit="tight",sharing="redis",result="allowed"}', values: '0+600x60' }
      - { series: 'sluice_decisions_total{job="sluice",limit="tight",sharing="redis",result="denied"}', values: '0+600x60' }
      - { series: 'sluice_decisions_total{job="sluice",limit="wide",sharing="redis",result="allowed"}', values: '0+600x60' }
      - { series: 'sluice_decisions_total{job="sluice",limit="wide",sharing="redis",result="denied"}', values: '0+6x60' }
      - { series: 'sluice_decisions_total{job="sluice",limit="idle",sharing="redis",result="denied"}', values: '0+1x60' }
      - { series: 'sluice_limit_used_ratio_bucket{job="sluice",limit="wide",le="0.9"}', values: '0+240x60' }
      - { series: 'sluice_limit_used_ratio_count{job="sluice",limit="wide"}', values: '0+600x60' }
      - { series: 'sluice_counters_evicted_total{job="sluice",instance="a",sharing="local"}', values: '0+10x60' }
    alert_rule_test:
      - eval_time: 30m
        alertname: SluiceManyDenials
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, limit: tight }
            exp_annotations:
              summary: Limit tight denies 50% of its requests
              description: Possible causes are an attack, a faulty client, or a limit that is too low. GET /v1/top lists the most throttled keys. If Sluice runs behind an Ingress or a load balancer that is not in trustedProxies, all clients count as one IP address.
      - eval_time: 50m
        alertname: SluiceLimitNearExhaustion
        exp_alerts:
          - exp_labels: { severity: info, job: sluice, limit: wide }
            exp_annotations:
              summary: Limit wide is at least 90% used for 60% of its requests
              description: These requests come from clients that have almost used up their quota, and that will soon be throttled.
      - eval_time: 30m
        alertname: SluiceCountersEvicted
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, instance: a, sharing: local }
            exp_annotations:
              summary: a lost counters before they expired
              description: Counters were evicted in the last 15 minutes, so their clients started again with a full quota. If the sharing label is redis, Redis ran out of memory. Otherwise, the instance reached memory.maxKeys or had no memory left for counters.

  - name: one instance sheds load for a moment, and another never does
    interval: 1m
    input_series:
      - { series: 'sluice_load_shed_total{job="sluice",instance="a",action="refused"}', values: '0x4 40x20' }
      - { series: 'sluice_load_shed_total{job="sluice",instance="a",action="evicted"}', values: '0x4 3x20' }
      - { series: 'sluice_load_shed_total{job="sluice",instance="b",action="refused"}', values: '0x25' }
    alert_rule_test:
      - eval_time: 6m
        alertname: SluiceSheddingLoad
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, instance: a }
            exp_annotations:
              summary: a ran low on memory
              description: In the last 10 minutes, the instance refused requests or closed connections to avoid a crash.
      - { eval_time: 20m, alertname: SluiceSheddingLoad, exp_alerts: [] }

  - name: one instance cannot save its data, and another has failed once
    interval: 1m
    input_series:
      - { series: 'sluice_data_save_failures_total{job="sluice",instance="a"}', values: '0+12x15 180x15' }
      - { series: 'sluice_data_save_failures_total{job="sluice",instance="b"}', values: '0x3 1x26' }
    alert_rule_test:
      - eval_time: 8m
        alertname: SluiceDataNotSaved
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, instance: a }
            exp_annotations:
              summary: a cannot save its data
              description: Customers, blocks and counts that are not in Redis will not survive a restart. The log and the dashboard show the cause.
      - { eval_time: 25m, alertname: SluiceDataNotSaved, exp_alerts: [] }

  - name: the records are near the limit of one instance, until it is replaced by a larger one
    interval: 1m
    input_series:
      - { series: 'sluice_records_used_ratio{job="sluice",instance="a"}', values: '0.9x15 stale' }
      - { series: 'sluice_records_used_ratio{job="sluice",instance="b"}', values: '0.45x30' }
    alert_rule_test:
      - eval_time: 12m
        alertname: SluiceRecordsNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice }
            exp_annotations:
              summary: The records of sluice use 90% of their limit
              description: At 100%, the admin API refuses new customers, teams, overrides and exemptions. Give all instances more memory.
      - { eval_time: 18m, alertname: SluiceRecordsNearLimit, exp_alerts: [] }

  - name: all instances of a release have stopped
    interval: 1m
    input_series:
      - { series: 'sluice_build_info{job="shop",instance="a",version="1"}', values: '1x5 stale' }
      - { series: 'sluice_build_info{job="shop",instance="b",version="1"}', values: '1x8 stale' }
      - { series: 'sluice_build_info{job="api",instance="c",version="1"}', values: '1x5 stale' }
      - { series: 'sluice_build_info{job="api",instance="d",version="2"}', values: '1x20' }
    alert_rule_test:
      - { eval_time: 10m, alertname: SluiceDown, exp_alerts: [] }
      - eval_time: 12m
        alertname: SluiceDown
        exp_alerts:
          - exp_labels: { severity: critical, job: shop }
            exp_annotations:
              summary: No instance of shop is running
              description: Prometheus no longer receives metrics from any instance of this job.

  - name: a fleet is down for as long as its scrapes fail, but not after it was removed
    interval: 1m
    input_series:
      # The failing pod is replaced after 390 minutes, and the fleet recovers after 420.
      - { series: 'sluice_build_info{job="shop",instance="a"}', values: '1x10 stale' }
      - { series: 'up{job="shop",instance="a"}', values: '1x10 0x379 stale' }
      - { series: 'sluice_build_info{job="shop",instance="b"}', values: '_x420 1x9' }
      - { series: 'up{job="shop",instance="b"}', values: '_x393 0x26 1x9' }
      - { series: 'sluice_build_info{job="removed",instance="c"}', values: '1x10 stale' }
      - { series: 'up{job="removed",instance="c"}', values: '1x10 stale' }
      - { series: 'up{job="removed",instance="another-program"}', values: '1x430' }
      - { series: 'sluice_build_info{job="removed-later",instance="d"}', values: '1x10 stale' }
      - { series: 'up{job="removed-later",instance="d"}', values: '1x10 0x369 stale' }
      - { series: 'up{job="another-program",instance="e"}', values: '1x10 0x420' }
      - { series: 'up{namespace="other",job="removed",instance="f"}', values: '0x430' }
    alert_rule_test:
      - eval_time: 392m
        alertname: SluiceDown
        exp_alerts: &shop-down
          - exp_labels: { severity: critical, job: shop }
            exp_annotations:
              summary: No instance of shop is running
              description: Prometheus no longer receives metrics from any instance of this job.
      - { eval_time: 419m, alertname: SluiceDown, exp_alerts: *shop-down }
      - { eval_time: 420m, alertname: SluiceDown, exp_alerts: [] }

  - name: a fleet is still down after Prometheus itself was stopped for an hour
    interval: 1m
    input_series:
      - { series: 'ALERTS{alertname="SluiceDown",alertstate="firing",severity="critical",job="shop"}', values: '1' }
      - { series: 'up{job="shop",instance="a"}', values: '_x60 0x5' }
    alert_rule_test:
      - { eval_time: 62m, alertname: SluiceDown, exp_alerts: *shop-down }

  - name: an instance is down for as long as its scrapes fail, but not after it was removed
    interval: 1m
    input_series:
      - { series: 'sluice_build_info{job="shop",instance="a",version="1"}', values: '1x800' }
      - { series: 'up{job="shop",instance="a"}', values: '1x800' }
      - { series: 'sluice_build_info{job="shop",instance="b",version="1"}', values: '1x800' }
      - { series: 'up{job="shop",instance="b"}', values: '1x800' }
      - { series: 'sluice_build_info{job="shop",instance="c",version="1"}', values: '1x9 stale' }
      - { series: 'up{job="shop",instance="c"}', values: '1x9 0x780 stale' }
      - { series: 'up{job="shop",instance="never-answered"}', values: '0x800' }
      - { series: 'up{job="shop",instance="another-program"}', values: '1x9 0x790' }
      - { series: 'up{job="another-job",instance="c"}', values: '1x9 0x790' }
    alert_rule_test:
      - { eval_time: 14m, alertname: SluiceInstanceDown, exp_alerts: [] }
      - eval_time: 15m
        alertname: SluiceInstanceDown
        exp_alerts: &c-down
          - exp_labels: { severity: warning, job: shop, instance: c }
            exp_annotations: &c-annotations
              summary: Instance c of shop is down
              description: Prometheus has not been able to scrape this instance for five minutes. If you have retired the instance, remove it from the targets of Prometheus.
      - { eval_time: 372m, alertname: SluiceInstanceDown, exp_alerts: *c-down }
      - { eval_time: 790m, alertname: SluiceInstanceDown, exp_alerts: *c-down }
      - { eval_time: 792m, alertname: SluiceInstanceDown, exp_alerts: [] }

  - name: an instance stays down after the rest of its fleet has returned from a long outage
    interval: 1m
    input_series:
      - { series: 'sluice_build_info{job="shop",instance="a"}', values: '1x9 stale _x409 1x10' }
      - { series: 'up{job="shop",instance="a"}', values: '1x9 0x409 1x10' }
      - { series: 'sluice_build_info{job="shop",instance="c"}', values: '1x9 stale' }
      - { series: 'up{job="shop",instance="c"}', values: '1x9 0x420' }
    alert_rule_test:
      - { eval_time: 419m, alertname: SluiceInstanceDown, exp_alerts: [] }
      - { eval_time: 425m, alertname: SluiceInstanceDown, exp_alerts: *c-down }

  - name: an instance is down, while releases with the same name are down or new elsewhere
    interval: 1m
    input_series:
      - { series: 'sluice_build_info{cluster="east",namespace="production",job="shop",instance="a"}', values: '1x30' }
      - { series: 'sluice_build_info{cluster="east",namespace="production",job="shop",instance="c"}', values: '1x9 stale' }
      - { series: 'up{cluster="east",namespace="production",job="shop",instance="c"}', values: '1x9 0x20' }
      - { series: 'sluice_build_info{cluster="east",namespace="staging",job="shop",instance="c"}', values: '1x9 stale' }
      - { series: 'up{cluster="east",namespace="staging",job="shop",instance="c"}', values: '1x9 0x20' }
      - { series: 'sluice_build_info{cluster="west",namespace="production",job="shop",instance="c"}', values: '1x9 stale' }
      - { series: 'up{cluster="west",namespace="production",job="shop",instance="c"}', values: '1x9 0x20' }
      - { series: 'up{cluster="north",namespace="production",job="shop",instance="c"}', values: '0x30' }
    alert_rule_test:
      - eval_time: 30m
        alertname: SluiceInstanceDown
        exp_alerts:
          - exp_labels: { severity: warning, cluster: east, namespace: production, job: shop, instance: c }
            exp_annotations: *c-annotations

  - name: different fingerprints fire an alert, but not during a rollout or across fleets
    interval: 1m
    input_series:
      - { series: 'sluice_config_fingerprint{job="stale",instance="a"}', values: '4294967295x45' }
      - { series: 'sluice_config_fingerprint{job="stale",instance="b"}', values: '4294967295x45' }
      - { series: 'sluice_config_fingerprint{job="stale",instance="c"}', values: '4294967294x39 4294967295x5' }
      - { series: 'sluice_config_fingerprint{job="rollout",instance="old"}', values: '1x25 stale' }
      - { series: 'sluice_config_fingerprint{job="rollout",instance="new"}', values: '2x45' }
      - { series: 'sluice_config_fingerprint{job="sluice",namespace="production",instance="a"}', values: '1x45' }
      - { series: 'sluice_config_fingerprint{job="sluice",namespace="staging",instance="a"}', values: '2x45' }
    alert_rule_test:
      - { eval_time: 29m, alertname: SluiceConfigurationsDiffer, exp_alerts: [] }
      - eval_time: 30m
        alertname: SluiceConfigurationsDiffer
        exp_alerts:
          - exp_labels: { severity: warning, job: stale }
            exp_annotations:
              summary: The instances of stale run 2 different sets of limits and routes
              description: An instance has missed a change, or a rollout is stuck. sluice status --fleet shows which instances differ.
      - { eval_time: 40m, alertname: SluiceConfigurationsDiffer, exp_alerts: [] }

  - name: a rejected configuration, and an overloaded instance
    interval: 1m
    input_series:
      - { series: 'sluice_config_reloads_total{job="sluice",instance="a",result="failure"}', values: '0x5 1x40' }
      - { series: 'sluice_config_last_reload_successful{job="sluice",instance="a"}', values: '1x5 0x32 1x7' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="sluice",instance="a",le="0.1"}', values: '0+60x45' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="sluice",instance="a",le="0.5"}', values: '0+120x45' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="sluice",instance="a",le="+Inf"}', values: '0+120x45' }
    alert_rule_test:
      - { eval_time: 14m, alertname: SluiceReloadFailed, exp_alerts: [] }
      - eval_time: 18m
        alertname: SluiceReloadFailed
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, instance: a }
            exp_annotations:
              summary: a has rejected a configuration
              description: The previous configuration stays active. The log and POST /v1/reload show the errors.
      - { eval_time: 40m, alertname: SluiceReloadFailed, exp_alerts: [] }
      - eval_time: 20m
        alertname: SluiceEventLoopLag
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, instance: a }
            exp_annotations:
              summary: a is overloaded
              description: Timers fire 492ms late. Run more workers or instances.

  - name: an upstream that is slow for any instance, but not for a moment
    interval: 1m
    input_series:
      - { series: 'sluice_upstream_slow{job="sluice",instance="a",upstream="shop"}', values: '0x4 1x5 0x10' }
      - { series: 'sluice_upstream_slow{job="sluice",instance="b",upstream="shop"}', values: '0x20' }
      - { series: 'sluice_upstream_slow{job="sluice",instance="a",upstream="llm"}', values: '0x7 1 0x11' }
    alert_rule_test:
      - { eval_time: 6m, alertname: SluiceUpstreamLatencyHigh, exp_alerts: [] }
      - eval_time: 8m
        alertname: SluiceUpstreamLatencyHigh
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, upstream: shop }
            exp_annotations:
              summary: shop is much slower than usual, or hangs
              description: Most requests on a route wait at least three times as long as usual, or most clients give up. If one client uses much more upstream time than the others, the Sluice dashboard names that client.
      - { eval_time: 12m, alertname: SluiceUpstreamLatencyHigh, exp_alerts: [] }

  - name: an upstream that hangs from the start, but not long polls or a few canceled requests
    interval: 1m
    input_series:
      - { series: 'sluice_upstream_slow{job="sluice",upstream="shop"}', values: '0x90' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="shop",code="2xx"}', values: '0+6x90' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="shop",code="abandoned"}', values: '0+60x90' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="chat",code="2xx"}', values: '0+60x90' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="chat",code="abandoned"}', values: '0+40x90' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="quiet",code="abandoned"}', values: '0+3x90' }
    alert_rule_test:
      - eval_time: 5m
        alertname: SluiceUpstreamLatencyHigh
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, upstream: shop }
            exp_annotations:
              summary: shop is much slower than usual, or hangs
              description: Most requests on a route wait at least three times as long as usual, or most clients give up. If one client uses much more upstream time than the others, the Sluice dashboard names that client.
      - { eval_time: 90m, alertname: SluiceUpstreamErrorsFast, exp_alerts: [] }

  - name: a server that is unhealthy for all instances
    interval: 1m
    input_series:
      - { series: 'sluice_upstream_server_healthy{job="sluice",instance="a",upstream="shop",server="http://x"}', values: '1x2 0x20' }
      - { series: 'sluice_upstream_server_healthy{job="sluice",instance="b",upstream="shop",server="http://x"}', values: '1x4 0x18' }
      - { series: 'sluice_upstream_server_healthy{job="sluice",instance="a",upstream="shop",server="http://y"}', values: '0x22' }
      - { series: 'sluice_upstream_server_healthy{job="sluice",instance="b",upstream="shop",server="http://y"}', values: '1x22' }
    alert_rule_test:
      - { eval_time: 9m, alertname: SluiceServerUnhealthy, exp_alerts: [] }
      - eval_time: 15m
        alertname: SluiceServerUnhealthy
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, upstream: shop, server: 'http://x' }
            exp_annotations:
              summary: Server http://x of shop is unhealthy
              description: The server fails its health checks, or all instances have ejected it. Sluice sends the requests to the healthy servers of the upstream instead.

  - name: workers that crash repeatedly, but not once
    interval: 1m
    input_series:
      - { series: 'sluice_worker_exits_total{job="sluice",instance="a"}', values: '0x5 1 2 3x30' }
      - { series: 'sluice_worker_exits_total{job="sluice",instance="b"}', values: '0x5 1x32' }
    alert_rule_test:
      - { eval_time: 7m, alertname: SluiceWorkersCrash, exp_alerts: [] }
      - eval_time: 15m
        alertname: SluiceWorkersCrash
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, instance: a }
            exp_annotations:
              summary: Workers of a crashed repeatedly
              description: 3 workers exited in 15 minutes. Each time, the requests in flight on the worker failed.
      - { eval_time: 30m, alertname: SluiceWorkersCrash, exp_alerts: [] }

  - name: the number of crashes is whole, although increase() extrapolates
    interval: 40s
    input_series:
      - { series: 'sluice_worker_exits_total{job="sluice",instance="a"}', values: '1x20 4x20' }
    alert_rule_test:
      - eval_time: 20m
        alertname: SluiceWorkersCrash
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, instance: a }
            exp_annotations:
              summary: Workers of a crashed repeatedly
              description: 3 workers exited in 15 minutes. Each time, the requests in flight on the worker failed.

  - name: upstream errors, without throttled requests
    interval: 1m
    input_series:
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="bad",code="2xx"}', values: '0+900x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="bad",code="5xx"}', values: '0+60x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="bad",code="failed"}', values: '0+40x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="bad",code="abandoned"}', values: '0+9000x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="flaky",code="2xx"}', values: '0+990x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="flaky",code="5xx"}', values: '0+10x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="good",code="2xx"}', values: '0+1000x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="good",code="4xx"}', values: '0+500x400' }
      - { series: 'sluice_requests_total{job="sluice",route="r",outcome="denied"}', values: '0+90000x400' }
    alert_rule_test:
      - eval_time: 90m
        alertname: SluiceUpstreamErrorsFast
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, upstream: bad }
            exp_annotations:
              summary: bad fails 10% of its requests
              description: An error rate of 1.44% uses up a monthly error budget of 0.1% in two days. The error rate excludes throttled requests.
      - eval_time: 390m
        alertname: SluiceUpstreamErrorsSlow
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, upstream: bad }
            exp_annotations:
              summary: bad failed 10% of its requests in the last 6 hours
              description: An error rate of 0.6% uses up a monthly error budget of 0.1% in five days. The error rate excludes throttled requests.
          - exp_labels: { severity: warning, job: sluice, upstream: flaky }
            exp_annotations:
              summary: flaky failed 1% of its requests in the last 6 hours
              description: An error rate of 0.6% uses up a monthly error budget of 0.1% in five days. The error rate excludes throttled requests.

  - name: the alert about upstream errors gives the current ratio
    interval: 15s
    input_series:
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="down",code="2xx"}', values: '0+100x240 24000x20' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="down",code="failed"}', values: '0x240 100+100x20' }
      # The last minute has no failure, but too few responses to count as a recovery.
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="quiet",code="2xx"}', values: '100x233 101x3 102x3 103x3 104x3 105x3 106x6' }
      - { series: 'sluice_upstream_responses_total{job="sluice",upstream="quiet",code="failed"}', values: '100x240 115x20' }
    alert_rule_test:
      - eval_time: 64m
        alertname: SluiceUpstreamErrorsFast
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, upstream: down }
            exp_annotations:
              summary: down fails 100% of its requests
              description: An error rate of 1.44% uses up a monthly error budget of 0.1% in two days. The error rate excludes throttled requests.
          - exp_labels: { severity: critical, job: sluice, upstream: quiet }
            exp_annotations:
              summary: quiet fails 75% of its requests
              description: An error rate of 1.44% uses up a monthly error budget of 0.1% in two days. The error rate excludes throttled requests.

  - name: upstream errors need five failures, of all instances together
    interval: 1m
    input_series:
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="one",code="2xx"}', values: '0+1x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="one",code="5xx"}', values: '90x369 91x30' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="four",code="2xx"}', values: '0+1x400' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="four",code="5xx"}', values: '0x369 4x30' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="five",code="5xx"}', values: '0x369 3x30' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="b",upstream="five",code="failed"}', values: '0x369 2x30' }
      # For series that have just begun, increase() extrapolates, and misses the first value.
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="c",upstream="new-four",code="5xx"}', values: '_x369 0 4x30' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="c",upstream="new-five",code="5xx"}', values: '_x369 3 5x30' }
    alert_rule_test:
      - eval_time: 374m
        alertname: SluiceUpstreamErrorsFast
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, upstream: five }
            exp_annotations:
              summary: five fails 100% of its requests
              description: An error rate of 1.44% uses up a monthly error budget of 0.1% in two days. The error rate excludes throttled requests.
          - exp_labels: { severity: critical, job: sluice, upstream: new-five }
            exp_annotations:
              summary: new-five fails 100% of its requests
              description: An error rate of 1.44% uses up a monthly error budget of 0.1% in two days. The error rate excludes throttled requests.
      - eval_time: 388m
        alertname: SluiceUpstreamErrorsSlow
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, upstream: five }
            exp_annotations:
              summary: five failed 100% of its requests in the last 6 hours
              description: An error rate of 0.6% uses up a monthly error budget of 0.1% in five days. The error rate excludes throttled requests.
          - exp_labels: { severity: warning, job: sluice, upstream: new-five }
            exp_annotations:
              summary: new-five failed 100% of its requests in the last 6 hours
              description: An error rate of 0.6% uses up a monthly error budget of 0.1% in five days. The error rate excludes throttled requests.

  - name: a single bad event on an idle instance fires no alert on a ratio or a quantile
    interval: 1m
    input_series:
      - { series: 'sluice_store_errors_total{job="sluice",instance="a",kind="timeout"}', values: '0x9 1x50' }
      - { series: 'sluice_store_roundtrip_seconds_count{job="sluice",instance="a"}', values: '0x9 1x50' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="sluice",instance="a",le="1"}', values: '0x9 1x50' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="sluice",instance="a",le="+Inf"}', values: '0x9 1x50' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="sluice",instance="a",sharing="gossip",le="60"}', values: '0x9 1x50' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="sluice",instance="a",sharing="gossip",le="+Inf"}', values: '0x9 1x50' }
      - { series: 'sluice_decisions_total{job="sluice",instance="a",limit="api",result="denied"}', values: '0x9 1x50' }
      - { series: 'sluice_limit_used_ratio_bucket{job="sluice",instance="a",limit="api",le="0.9"}', values: '0x60' }
      - { series: 'sluice_limit_used_ratio_count{job="sluice",instance="a",limit="api"}', values: '0x9 1x50' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="shop",code="abandoned"}', values: '0x9 1x50' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="shop",code="5xx"}', values: '0x9 1x50' }
    alert_rule_test: []
    promql_expr_test:
      - { eval_time: 60m, expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', exp_samples: [] }

  - name: certificates of a day and of six days that are renewed when a third of their lifetime is left
    interval: 5m
    input_series:
      - { series: 'sluice_certificate_expiry_timestamp_seconds{job="daily",instance="a",certificate="tls.certificates[0]"}', values: '32400x11 90000x12' }
      - { series: 'sluice_certificate_lifetime_seconds{job="daily",instance="a",certificate="tls.certificates[0]"}', values: '86400x24' }
      - { series: 'sluice_certificate_expiry_timestamp_seconds{job="short",instance="a",certificate="tls.certificates[0]"}', values: '176400x11 522000x12' }
      - { series: 'sluice_certificate_lifetime_seconds{job="short",instance="a",certificate="tls.certificates[0]"}', values: '518400x24' }
      # A certificate of a year has 16 days left, which is far less than a sixth.
      - { series: 'sluice_certificate_expiry_timestamp_seconds{job="yearly",instance="a",certificate="tls.certificates[0]"}', values: '1382400x24' }
      - { series: 'sluice_certificate_lifetime_seconds{job="yearly",instance="a",certificate="tls.certificates[0]"}', values: '31536000x24' }
    alert_rule_test:
      - { eval_time: 55m, alertname: SluiceCertificateExpiring, exp_alerts: [] }
    promql_expr_test:
      - { eval_time: 2h, expr: 'count_over_time(ALERTS[2h])', exp_samples: [] }

  - name: certificates that are not renewed, or not on all instances
    interval: 5m
    input_series:
      - { series: 'sluice_certificate_expiry_timestamp_seconds{job="daily",instance="a",certificate="tls.certificates[0]"}', values: '18000x24' }
      - { series: 'sluice_certificate_lifetime_seconds{job="daily",instance="a",certificate="tls.certificates[0]"}', values: '86400x24' }
      - { series: 'sluice_certificate_expiry_timestamp_seconds{job="daily",instance="b",certificate="tls.certificates[0]"}', values: '75600x24' }
      - { series: 'sluice_certificate_lifetime_seconds{job="daily",instance="b",certificate="tls.certificates[0]"}', values: '86400x24' }
      - { series: 'sluice_certificate_expiry_timestamp_seconds{job="short",instance="a",certificate="tls.certificates[0]"}', values: '90000x24' }
      - { series: 'sluice_certificate_lifetime_seconds{job="short",instance="a",certificate="tls.certificates[0]"}', values: '518400x24' }
      - { series: 'sluice_certificate_expiry_timestamp_seconds{job="yearly",instance="a",certificate="tls.certificates[1]"}', values: '1213200x24' }
      - { series: 'sluice_certificate_lifetime_seconds{job="yearly",instance="a",certificate="tls.certificates[1]"}', values: '31536000x24' }
    alert_rule_test:
      - { eval_time: 30m, alertname: SluiceCertificateExpiring, exp_alerts: [] }
      - eval_time: 90m
        alertname: SluiceCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, job: daily, certificate: 'tls.certificates[0]' }
            exp_annotations:
              summary: 'The certificate tls.certificates[0] of daily needs renewal'
              description: Clients will reject the certificate after 1970-01-01 05:00:00 +0000 UTC.
          - exp_labels: { severity: warning, job: short, certificate: 'tls.certificates[0]' }
            exp_annotations:
              summary: 'The certificate tls.certificates[0] of short needs renewal'
              description: Clients will reject the certificate after 1970-01-02 01:00:00 +0000 UTC.
          - exp_labels: { severity: warning, job: yearly, certificate: 'tls.certificates[1]' }
            exp_annotations:
              summary: 'The certificate tls.certificates[1] of yearly needs renewal'
              description: Clients will reject the certificate after 1970-01-15 01:00:00 +0000 UTC.

  - name: a certificate that has expired
    interval: 5m
    input_series:
      - { series: 'sluice_certificate_expiry_timestamp_seconds{job="sluice",instance="a",certificate="tls.certificates[0]"}', values: '60x2' }
      - { series: 'sluice_certificate_lifetime_seconds{job="sluice",instance="a",certificate="tls.certificates[0]"}', values: '86400x2' }
    alert_rule_test:
      - eval_time: 10m
        alertname: SluiceCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, certificate: 'tls.certificates[0]' }
            exp_annotations:
              summary: 'The certificate tls.certificates[0] of sluice needs renewal'
              description: Clients will reject the certificate after 1970-01-01 00:01:00 +0000 UTC.

  - name: a single fallback, a rollout and two rollouts in a row page nobody
    interval: 1m
    input_series:
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="single",policy="local"}', values: '0x10 1x40' }
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="rollout",policy="local"}', values: '0x10 40 stale' }
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="b",limit="rollout",policy="local"}', values: '0x11 25 stale' }
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="c",limit="rollout",policy="local"}', values: '0x12 30x38' }
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="twice",policy="local"}', values: '0x10 5x7 9x32' }
    alert_rule_test:
      - { eval_time: 13m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 15m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 17m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 19m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 21m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 24m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 27m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 30m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 33m, alertname: SluiceFallbackDecisions, exp_alerts: [] }

  - name: a slow rollout with a fallback for each pod stays silent
    interval: 1m
    input_series:
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="api",policy="local"}', values: '0x10 1+1x30' }
      - { series: 'sluice_decisions_total{job="sluice",instance="a",limit="api",result="allowed"}', values: '0+600x41' }
    alert_rule_test:
      - { eval_time: 20m, alertname: SluiceFallbackDecisions, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceFallbackDecisions, exp_alerts: [] }

  - name: a few lasting fallbacks fire if they fail their requests
    interval: 1m
    input_series:
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="api",policy="deny"}', values: '0+60x20' }
      - { series: 'sluice_decisions_total{job="sluice",instance="b",limit="api",result="allowed"}', values: '0+60000x20' }
    alert_rule_test:
      - eval_time: 15m
        alertname: SluiceFallbackDecisions
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, limit: api, policy: deny }
            exp_annotations:
              summary: 'Limit api has repeatedly made decisions without its shared counter (onFailure: deny)'
              description: '60.0 decisions per minute were recently made without the shared counter, because Redis or other instances were unreachable.'

  - name: three short failovers fire with a text that claims no lasting outage
    interval: 1m
    input_series:
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="api",policy="local"}', values: '0x20 900x2 1800x2 2700x10' }
    alert_rule_test:
      - eval_time: 28m
        alertname: SluiceFallbackDecisions
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, limit: api, policy: local }
            exp_annotations:
              summary: 'Limit api has repeatedly made decisions without its shared counter (onFailure: local)'
              description: '300.0 decisions per minute were recently made without the shared counter, because Redis or other instances were unreachable.'

  - name: a lasting outage with one request in eight minutes fires, and ends
    interval: 1m
    input_series:
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="quiet",policy="local"}', values: '_x5 1x7 2x7 3x7 4x7 5x7 6x20' }
      - { series: 'sluice_decisions_total{job="sluice",instance="a",limit="quiet",result="allowed"}', values: '_x5 1x7 2x7 3x7 4x7 5x7 6x20' }
    alert_rule_test:
      - eval_time: 41m
        alertname: SluiceFallbackDecisions
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, limit: quiet, policy: local }
            exp_annotations:
              summary: 'Limit quiet has repeatedly made decisions without its shared counter (onFailure: local)'
              description: 0.1 decisions per minute were recently made without the shared counter, because Redis or other instances were unreachable.
      - eval_time: 43m
        alertname: SluiceFallbackDecisions
        exp_alerts:
          - exp_labels: { severity: critical, job: sluice, limit: quiet, policy: local }
            exp_annotations:
              summary: 'Limit quiet has repeatedly made decisions without its shared counter (onFailure: local)'
              description: 0.1 decisions per minute were recently made without the shared counter, because Redis or other instances were unreachable.
      - { eval_time: 60m, alertname: SluiceFallbackDecisions, exp_alerts: [] }

  - name: production is down, while releases with the same name run elsewhere
    interval: 1m
    input_series:
      - { series: 'sluice_build_info{cluster="east",namespace="production",job="sluice",instance="a"}', values: '1x10 stale' }
      - { series: 'sluice_build_info{cluster="east",namespace="staging",job="sluice",instance="b"}', values: '1x30' }
      - { series: 'sluice_build_info{cluster="west",namespace="production",job="sluice",instance="c"}', values: '1x30' }
    alert_rule_test:
      - eval_time: 30m
        alertname: SluiceDown
        exp_alerts:
          - exp_labels: { severity: critical, cluster: east, namespace: production, job: sluice }
            exp_annotations:
              summary: No instance of sluice is running
              description: Prometheus no longer receives metrics from any instance of this job.

  - name: an instance that rejected a configuration has been replaced
    interval: 1m
    input_series:
      - { series: 'sluice_config_reloads_total{job="sluice",instance="old",result="failure"}', values: '0x10 1 stale' }
      - { series: 'sluice_config_reloads_total{job="sluice",instance="new",result="failure"}', values: '_x12 0x20' }
    alert_rule_test:
      - { eval_time: 25m, alertname: SluiceReloadFailed, exp_alerts: [] }

  - name: a rejected configuration fires until it is corrected, and no longer
    interval: 1m
    input_series:
      - { series: 'sluice_config_reloads_total{job="sluice",instance="corrected",result="failure"}', values: '0x5 1x60' }
      - { series: 'sluice_config_last_reload_successful{job="sluice",instance="corrected"}', values: '1x5 0 1x59' }
      - { series: 'sluice_config_reloads_total{job="sluice",instance="invalid",result="failure"}', values: '0x20 1x45' }
      - { series: 'sluice_config_last_reload_successful{job="sluice",instance="invalid"}', values: '1x20 0x45' }
    alert_rule_test:
      - { eval_time: 20m, alertname: SluiceReloadFailed, exp_alerts: [] }
      - eval_time: 60m
        alertname: SluiceReloadFailed
        exp_alerts:
          - exp_labels: { severity: warning, job: sluice, instance: invalid }
            exp_annotations:
              summary: invalid has rejected a configuration
              description: The previous configuration stays active. The log and POST /v1/reload show the errors.

  - name: usage is lost before the first scrape of one instance, and long after that of another
    interval: 1m
    input_series:
      - { series: 'sluice_usage_losses_total{job="new",instance="a"}', values: '_x5 1x190' }
      - { series: 'sluice_usage_losses_total{job="old",instance="b"}', values: '0x100 1x95' }
    alert_rule_test:
      - { eval_time: 4m, alertname: SluiceUsageLost, exp_alerts: [] }
      - eval_time: 6m
        alertname: SluiceUsageLost
        exp_alerts:
          - exp_labels: { severity: warning, job: new }
            exp_annotations:
              summary: The billing usage recorded by new is incomplete
              description: A process has crashed or Redis has lost data, so invoices may be too low. In the usage list, the incompleteSince field marks the affected rows.
      - { eval_time: 90m, alertname: SluiceUsageLost, exp_alerts: [] }
      - eval_time: 102m
        alertname: SluiceUsageLost
        exp_alerts:
          - exp_labels: { severity: warning, job: old }
            exp_annotations:
              summary: The billing usage recorded by old is incomplete
              description: A process has crashed or Redis has lost data, so invoices may be too low. In the usage list, the incompleteSince field marks the affected rows.
      - { eval_time: 170m, alertname: SluiceUsageLost, exp_alerts: [] }

  - name: a planned failover of Redis raises no alert
    interval: 1m
    input_series:
      - { series: 'sluice_store_rollbacks_total{job="sluice",instance="a"}', values: '0x5 1x20' }
      - { series: 'sluice_counters_restored_total{job="sluice",instance="a"}', values: '0x5 3x20' }
      - { series: 'sluice_fallback_decisions_total{job="sluice",instance="a",limit="api",policy="local"}', values: '0x5 4x20' }
    alert_rule_test: []
    promql_expr_test:
      - { eval_time: 25m, expr: 'count_over_time(ALERTS{alertstate="firing"}[25m])', exp_samples: [] }

  - name: short troubles and values just below the thresholds stay silent
    interval: 1m
    input_series:
      # The circuit breaker opens for a moment, and a peer is replaced.
      - { series: 'sluice_store_circuit_state{job="sluice",instance="a",state="open"}', values: '0x39 1 0x20' }
      - { series: 'sluice_peers{job="sluice",instance="a",state="dead"}', values: '0x38 1 1 0x20' }
      - { series: 'sluice_peer_rejections_total{job="sluice",instance="a",reason="version"}', values: '0x36 9x23' }
      - { series: 'sluice_peer_rejections_total{job="sluice",instance="a",reason="replayed"}', values: '0+60x60' }
      # 0.5% of the calls fail, and 0.5% of all durations are long.
      - { series: 'sluice_store_errors_total{job="sluice",instance="a",kind="timeout"}', values: '0+5x60' }
      - { series: 'sluice_store_roundtrip_seconds_count{job="sluice",instance="a"}', values: '0+1000x60' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="sluice",instance="a",le="0.02"}', values: '0+995x60' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="sluice",instance="a",le="0.05"}', values: '0+1000x60' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="sluice",instance="a",le="+Inf"}', values: '0+1000x60' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="sluice",instance="a",sharing="gossip",le="1"}', values: '0+995x60' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="sluice",instance="a",sharing="gossip",le="5"}', values: '0+1000x60' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="sluice",instance="a",sharing="gossip",le="+Inf"}', values: '0+1000x60' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="sluice",instance="a",le="0.1"}', values: '0+995x60' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="sluice",instance="a",le="0.5"}', values: '0+1000x60' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="sluice",instance="a",le="+Inf"}', values: '0+1000x60' }
      # 25% of the requests are denied, and 40% are near the limit.
      - { series: 'sluice_decisions_total{job="sluice",instance="a",limit="api",result="allowed"}', values: '0+750x60' }
      - { series: 'sluice_decisions_total{job="sluice",instance="a",limit="api",result="denied"}', values: '0+250x60' }
      - { series: 'sluice_limit_used_ratio_bucket{job="sluice",instance="a",limit="api",le="0.9"}', values: '0+600x60' }
      - { series: 'sluice_limit_used_ratio_count{job="sluice",instance="a",limit="api"}', values: '0+1000x60' }
      # Counters were evicted long ago.
      - { series: 'sluice_counters_evicted_total{job="sluice",instance="a",sharing="redis"}', values: '0x5 80x54' }
      # 0.5% of the responses are errors.
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="shop",code="2xx"}', values: '0+995x60' }
      - { series: 'sluice_upstream_responses_total{job="sluice",instance="a",upstream="shop",code="5xx"}', values: '0+5x60' }
    alert_rule_test:
      - { eval_time: 40m, alertname: SluiceCircuitOpen, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluicePeersUnreachable, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluicePeerMessagesRejected, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceStoreErrors, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceStoreSlow, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceCountersStale, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceEventLoopLag, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceManyDenials, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceLimitNearExhaustion, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceCountersEvicted, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceUpstreamErrorsFast, exp_alerts: [] }
      - { eval_time: 40m, alertname: SluiceUpstreamErrorsSlow, exp_alerts: [] }

  # Each problem of the job "ended" stops two minutes before its alert would fire.
  - name: an alert about an ongoing problem does not begin after the recovery
    interval: 15s
    input_series:
      # SluiceFallbackDecisions
      - { series: 'sluice_fallback_decisions_total{job="ended",limit="a",policy="local"}', values: '0+100x19 2000+0x120' }
      - { series: 'sluice_decisions_total{job="ended",limit="a",result="allowed"}', values: '0+100x140' }
      - { series: 'sluice_fallback_decisions_total{job="ongoing",limit="a",policy="local"}', values: '0+100x140' }
      - { series: 'sluice_decisions_total{job="ongoing",limit="a",result="allowed"}', values: '0+100x140' }
      # SluiceStoreErrors
      - { series: 'sluice_store_errors_total{job="ended",kind="timeout"}', values: '0+100x15 1600+0x124' }
      - { series: 'sluice_store_roundtrip_seconds_count{job="ended"}', values: '0+0x15 0+100x124' }
      - { series: 'sluice_store_errors_total{job="ongoing",kind="timeout"}', values: '0+100x140' }
      - { series: 'sluice_store_roundtrip_seconds_count{job="ongoing"}', values: '0+0x140' }
      # SluiceBackgroundCallsFailing
      - { series: 'sluice_store_errors_total{job="ended",kind="background"}', values: '0+10x35 360+0x104' }
      - { series: 'sluice_store_errors_total{job="ongoing",kind="background"}', values: '0+10x140' }
      # SluiceStoreSlow
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="ended",le="0.01"}', values: '0+0x35 0+100x104' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="ended",le="1"}', values: '0+100x140' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="ended",le="+Inf"}', values: '0+100x140' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="ongoing",le="0.01"}', values: '0+0x140' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="ongoing",le="1"}', values: '0+100x140' }
      - { series: 'sluice_store_roundtrip_seconds_bucket{job="ongoing",le="+Inf"}', values: '0+100x140' }
      # SluicePeerMessagesRejected
      - { series: 'sluice_peer_rejections_total{job="ended",reason="clock"}', values: '0+10x15 160+0x124' }
      - { series: 'sluice_peer_rejections_total{job="ongoing",reason="clock"}', values: '0+10x140' }
      # SluiceCountersStale
      - { series: 'sluice_peer_staleness_seconds_bucket{job="ended",le="1"}', values: '0+0x35 0+100x104' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="ended",le="5"}', values: '0+100x140' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="ended",le="+Inf"}', values: '0+100x140' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="ongoing",le="1"}', values: '0+0x140' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="ongoing",le="5"}', values: '0+100x140' }
      - { series: 'sluice_peer_staleness_seconds_bucket{job="ongoing",le="+Inf"}', values: '0+100x140' }
      # SluiceManyDenials
      - { series: 'sluice_decisions_total{job="ended",limit="b",result="denied"}', values: '0+100x55 5600+0x84' }
      - { series: 'sluice_decisions_total{job="ended",limit="b",result="allowed"}', values: '0+0x55 0+100x84' }
      - { series: 'sluice_decisions_total{job="ongoing",limit="b",result="denied"}', values: '0+100x140' }
      - { series: 'sluice_decisions_total{job="ongoing",limit="b",result="allowed"}', values: '0+0x140' }
      # SluiceLimitNearExhaustion
      - { series: 'sluice_limit_used_ratio_bucket{job="ended",limit="a",le="0.9"}', values: '0+0x115 0+100x24' }
      - { series: 'sluice_limit_used_ratio_count{job="ended",limit="a"}', values: '0+100x140' }
      - { series: 'sluice_limit_used_ratio_bucket{job="ongoing",limit="a",le="0.9"}', values: '0+0x140' }
      - { series: 'sluice_limit_used_ratio_count{job="ongoing",limit="a"}', values: '0+100x140' }
      # SluiceDataNotSaved
      - { series: 'sluice_data_save_failures_total{job="ended"}', values: '0+3x19 60+0x120' }
      - { series: 'sluice_data_save_failures_total{job="ongoing"}', values: '0+3x140' }
      # SluiceUpstreamErrorsFast
      - { series: 'sluice_upstream_responses_total{job="ended",upstream="a",code="5xx"}', values: '0+100x3 400+0x136' }
      - { series: 'sluice_upstream_responses_total{job="ended",upstream="a",code="2xx"}', values: '0+0x3 0+100x136' }
      - { series: 'sluice_upstream_responses_total{job="ongoing",upstream="a",code="5xx"}', values: '0+100x140' }
      - { series: 'sluice_upstream_responses_total{job="ongoing",upstream="a",code="2xx"}', values: '0+0x140' }
      # SluiceUpstreamLatencyHigh
      - { series: 'sluice_upstream_responses_total{job="ended",upstream="b",code="abandoned"}', values: '0+100x3 400+0x136' }
      - { series: 'sluice_upstream_responses_total{job="ended",upstream="b",code="2xx"}', values: '0+0x3 0+10x136' }
      - { series: 'sluice_upstream_responses_total{job="ongoing",upstream="b",code="abandoned"}', values: '0+100x140' }
      - { series: 'sluice_upstream_responses_total{job="ongoing",upstream="b",code="2xx"}', values: '0+0x140' }
      # SluiceEventLoopLag
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="ended",le="0.05"}', values: '0+0x35 0+100x104' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="ended",le="1"}', values: '0+100x140' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="ended",le="+Inf"}', values: '0+100x140' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="ongoing",le="0.05"}', values: '0+0x140' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="ongoing",le="1"}', values: '0+100x140' }
      - { series: 'sluice_event_loop_lag_seconds_bucket{job="ongoing",le="+Inf"}', values: '0+100x140' }
    alert_rule_test: []
    promql_expr_test:
      - eval_time: 35m
        # SluiceUpstreamErrorsSlow reports the past six hours.
        expr: group by (job, alertname) (count_over_time(ALERTS{alertstate="firing",alertname!="SluiceUpstreamErrorsSlow"}[35m]))
        exp_samples:
          - { labels: '{job="ongoing",alertname="SluiceFallbackDecisions"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceStoreErrors"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceBackgroundCallsFailing"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceStoreSlow"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluicePeerMessagesRejected"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceCountersStale"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceManyDenials"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceLimitNearExhaustion"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceDataNotSaved"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceUpstreamErrorsFast"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceUpstreamLatencyHigh"}', value: 1 }
          - { labels: '{job="ongoing",alertname="SluiceEventLoopLag"}', value: 1 }

  - name: an intermittent outage pages without interruption, and an ended outage of a quiet limit does not page
    interval: 15s
    input_series:
      - { series: 'sluice_fallback_decisions_total{job="sluice",limit="intermittent",policy="deny"}', values: '0x3 1x7 2x7 3x7 4x7 5x7 6x7 7x7' }
      - { series: 'sluice_decisions_total{job="sluice",limit="intermittent",result="allowed"}', values: '0+100x59' }
      - { series: 'sluice_fallback_decisions_total{job="sluice",limit="quiet",policy="local"}', values: '0x3 1x3 2x3 3x3 4x3 5x39' }
    alert_rule_test: []
    promql_expr_test:
      - eval_time: 14m
        expr: sum by (limit) (count_over_time(ALERTS{alertname="SluiceFallbackDecisions"}[14m]))
        exp_samples: [{ labels: '{limit="intermittent"}', value: 8 }]
