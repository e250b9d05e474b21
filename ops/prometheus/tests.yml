# For `promtool test rules`. In each test, the group `bad` must fire and the other groups must not.
rule_files: [recording.yml, alerts.yml]
evaluation_interval: 1m
group_eval_order: [leasehold.recording, leasehold.baseline, leasehold.alerts]

tests:
  - name: a store is unreachable only if no instance reaches it, and the outage is total if all stores are
    input_series:
      - { series: 'leasehold_store_reachable{job="bad",store="main",instance="a"}', values: 1 0x5 }
      - { series: 'leasehold_store_reachable{job="partial",store="main",instance="a"}', values: 1x6 }
      - { series: 'leasehold_store_reachable{job="partial",store="other",instance="a"}', values: 1 0x5 }
      - { series: 'leasehold_store_reachable{job="good",store="main",instance="a"}', values: 1 0x5 }
      - { series: 'leasehold_store_reachable{job="good",store="main",instance="b"}', values: 1x6 }
    alert_rule_test:
      - { eval_time: 1m, alertname: LeaseholdStoreUnreachable }
      - eval_time: 3m
        alertname: LeaseholdStoreUnreachable
        exp_alerts:
          - exp_labels: { job: bad, store: main, outage: total, severity: critical }
            exp_annotations:
              summary: The lock store main does not respond.
              runbook: runbook.md#leaseholdstoreunreachable
          - exp_labels: { job: partial, store: other, severity: critical }
            exp_annotations:
              summary: The lock store other does not respond.
              runbook: runbook.md#leaseholdstoreunreachable

  - name: a job stays overdue until it is retired, unlike one that is briefly late
    input_series:
      - { series: 'leasehold_store_job_overdue_seconds{store="main",job_name="bad",instance="a"}', values: 0+60x10 stale }
      - { series: 'leasehold_store_job_overdue_seconds{store="main",job_name="bad",instance="b"}', values: 0+60x10 stale }
      - { series: 'leasehold_store_job_overdue_seconds{store="main",job_name="good",instance="a"}', values: 0x7 60 120 180 0 }
    alert_rule_test:
      - eval_time: 10m
        alertname: LeaseholdJobOverdue
        exp_alerts:
          - exp_labels: { store: main, job_name: bad, severity: warning }
            exp_annotations:
              summary: The job bad should have started 10m 0s ago.
              runbook: runbook.md#leaseholdjoboverdue
      - { eval_time: 12m, alertname: LeaseholdJobOverdue }

  - name: a long hold needs a blocked caller, in any process or in the store's view
    input_series:
      - { series: 'leasehold_longest_hold_seconds{group="bad",job="a"}', values: 0+60x10 }
      - { series: 'leasehold_longest_wait_seconds{group="bad",job="b"}', values: 0+60x10 }
      - { series: 'leasehold_longest_hold_seconds{group="bad-timeouts",job="a"}', values: 0+60x10 }
      - { series: 'leasehold_timeouts_total{group="bad-timeouts",job="b"}', values: 0+1x10 }
      - { series: 'leasehold_store_longest_hold_seconds{group="bad-store",job="c"}', values: 0+60x10 }
      - { series: 'leasehold_store_waiters{group="bad-store",job="c"}', values: 1x10 }
      - { series: 'leasehold_longest_hold_seconds{group="good",job="a"}', values: 0+60x10 }
      - { series: 'leasehold_longest_wait_seconds{group="good",job="b"}', values: 0.01x10 }
    promql_expr_test:
      - { eval_time: 5m, expr: 'ALERTS{alertname="LeaseholdStuckHolder"}' }
      - eval_time: 6m
        expr: &firing count by (alertname, group) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="LeaseholdStuckHolder",group="bad"}', value: 1 }
          - { labels: '{alertname="LeaseholdStuckHolder",group="bad-timeouts"}', value: 1 }
          - { labels: '{alertname="LeaseholdStuckHolder",group="bad-store"}', value: 1 }

  - name: renewals fail
    input_series:
      - { series: 'leasehold_renewals_total{group="bad"}', values: 0+90x10 }
      - { series: 'leasehold_renewal_failures_total{group="bad"}', values: 0+10x10 }
      - { series: 'leasehold_renewals_total{group="good"}', values: 0+99x10 }
      - { series: 'leasehold_renewal_failures_total{group="good"}', values: 0+1x10 }
      - { series: 'leasehold_renewals_total{group="idle"}', values: 0x10 }
      - { series: 'leasehold_renewal_failures_total{group="idle"}', values: 0x10 }
    alert_rule_test:
      - eval_time: 10m
        alertname: LeaseholdRenewalsFailing
        exp_alerts:
          - exp_labels: { group: bad, severity: critical }
            exp_annotations:
              summary: Only 90% of the renewals in bad succeed.
              runbook: runbook.md#leaseholdrenewalsfailing

  - name: timeouts and errors add up to the failure rate
    input_series:
      - { series: 'leasehold_calls_total{group="bad"}', values: 0+100x10 }
      - { series: 'leasehold_timeouts_total{group="bad"}', values: 0+4x10 }
      - { series: 'leasehold_deadlocks_total{group="bad"}', values: 0x10 }
      - { series: 'leasehold_failures_total{group="bad",reason="queue_full"}', values: 0+4x10 }
      - { series: 'leasehold_calls_total{group="good"}', values: 0+100x10 }
      - { series: 'leasehold_timeouts_total{group="good"}', values: 0+4x10 }
      - { series: 'leasehold_deadlocks_total{group="good"}', values: 0x10 }
      - { series: 'leasehold_failures_total{group="good",reason="queue_full"}', values: 0x10 }
    alert_rule_test:
      - eval_time: 10m
        alertname: LeaseholdHighFailureRate
        exp_alerts:
          - exp_labels: { group: bad, severity: critical }
            exp_annotations:
              summary: 8% of the acquires in bad fail.
              runbook: runbook.md#leaseholdhighfailurerate

  - name: one loss or deadlock fires and then resolves, but a shutdown does not
    input_series:
      - { series: 'leasehold_losses_total{group="bad",reason="expired"}', values: 0 0 1x20 }
      - { series: 'leasehold_deadlocks_total{group="bad"}', values: 0 0 1x20 }
      - { series: 'leasehold_losses_total{group="good",reason="shutdown"}', values: 0 0 1x20 }
    promql_expr_test:
      - eval_time: 3m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="LeaseholdLeasesLost",group="bad"}', value: 1 }
          - { labels: '{alertname="LeaseholdDeadlocks",group="bad"}', value: 1 }
      - { eval_time: 15m, expr: *firing }

  - name: waits are long
    input_series:
      - { series: 'leasehold_wait_seconds_bucket{group="bad",le="5.0"}', values: 0+90x15 }
      - { series: 'leasehold_wait_seconds_bucket{group="bad",le="10.0"}', values: 0+100x15 }
      - { series: 'leasehold_wait_seconds_bucket{group="bad",le="+Inf"}', values: 0+100x15 }
      - { series: 'leasehold_wait_seconds_bucket{group="good",le="5.0"}', values: 0+99x15 }
      - { series: 'leasehold_wait_seconds_bucket{group="good",le="10.0"}', values: 0+100x15 }
      - { series: 'leasehold_wait_seconds_bucket{group="good",le="+Inf"}', values: 0+100x15 }
    promql_expr_test:
      - eval_time: 15m
        expr: *firing
        exp_samples: [{ labels: '{alertname="LeaseholdHighWait",group="bad"}', value: 1 }]

  - name: a queue grows over several processes or stores, unlike a long but steady one
    input_series:
      - { series: 'leasehold_waiters{group="bad",instance="a"}', values: 0+1x25 }
      - { series: 'leasehold_waiters{group="bad",instance="b"}', values: 0+1x25 }
      - { series: 'leasehold_store_waiters{group="bad-store",store="a",instance="c"}', values: 0+1x25 }
      - { series: 'leasehold_store_waiters{group="bad-store",store="b",instance="c"}', values: 0+1x25 }
      - { series: 'leasehold_waiters{group="good",instance="a"}', values: 500x25 }
    promql_expr_test:
      - eval_time: 25m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="LeaseholdQueueGrowing",group="bad"}', value: 1 }
          - { labels: '{alertname="LeaseholdQueueGrowing",group="bad-store"}', value: 1 }

  # All groups end at 200 ms per acquire. That is usual for `slow`, and `new` has no baseline yet.
  - name: the acquire time is compared with the group's own past
    input_series:
      - { series: 'leasehold_acquire_seconds_sum{group="bad"}', values: 0+1x200 220+20x20 }
      - { series: 'leasehold_acquire_seconds_count{group="bad"}', values: 0+100x221 }
      - { series: 'leasehold_acquire_seconds_sum{group="slow"}', values: 0+15x200 3020+20x20 }
      - { series: 'leasehold_acquire_seconds_count{group="slow"}', values: 0+100x221 }
      - { series: 'leasehold_acquire_seconds_sum{group="new"}', values: _x100 0+1x100 120+20x20 }
      - { series: 'leasehold_acquire_seconds_count{group="new"}', values: _x100 0+100x121 }
    promql_expr_test:
      - { eval_time: 200m, expr: *firing }
      - eval_time: 220m
        expr: *firing
        exp_samples: [{ labels: '{alertname="LeaseholdAcquireTimeAnomaly",group="bad"}', value: 1 }]
