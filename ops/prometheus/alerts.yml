# The thresholds suit locks that are held for seconds. ../runbook.md explains how to change them.
groups:
  - name: leasehold.alerts
    rules:
      # Only a total outage inhibits other alerts, because those do not say which store they concern.
      - alert: LeaseholdStoreUnreachable
        expr: |
          label_replace(
            max by (job, store) (leasehold_store_reachable) == 0 unless on (job) leasehold_store_reachable == 1,
            "outage", "total", "", ""
          )
          or on (job, store) max by (job, store) (leasehold_store_reachable) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The lock store {{ $labels.store }} does not respond.
          runbook: runbook.md#leaseholdstoreunreachable

      # A long hold is an incident only if it blocks another caller.
      - alert: LeaseholdStuckHolder
        expr: |
          group:leasehold_longest_hold_seconds:max > 300
          and on (group) (
            leasehold_longest_wait_seconds > 1
            or rate(leasehold_timeouts_total[5m]) > 0
            or leasehold_store_waiters > 0
          )
        labels: { severity: critical }
        annotations:
          summary: A lock in {{ $labels.group }} has been held for {{ $value | humanizeDuration }}, and callers are blocked.
          runbook: runbook.md#leaseholdstuckholder

      - alert: LeaseholdRenewalsFailing
        expr: group:leasehold_renewals:ratio_rate5m < 0.95
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Only {{ $value | humanizePercentage }} of the renewals in {{ $labels.group }} succeed.
          runbook: runbook.md#leaseholdrenewalsfailing

      - alert: LeaseholdHighFailureRate
        expr: group:leasehold_failures:ratio_rate5m > 0.05
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the acquires in {{ $labels.group }} fail."
          runbook: runbook.md#leaseholdhighfailurerate

      # `leasehold serve` reads this from the job's record, so it also fires if no process runs the job.
      - alert: LeaseholdJobOverdue
        expr: max by (store, job_name) (leasehold_store_job_overdue_seconds) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The job {{ $labels.job_name }} should have started {{ $value | humanizeDuration }} ago.
          runbook: runbook.md#leaseholdjoboverdue

      - alert: LeaseholdLeasesLost
        expr: sum by (group, reason) (increase(leasehold_losses_total{reason!~"shutdown|store_recovered"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: A lease in {{ $labels.group }} was lost ({{ $labels.reason }}).
          runbook: runbook.md#leaseholdleaseslost

      - alert: LeaseholdDeadlocks
        expr: sum by (group) (increase(leasehold_deadlocks_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: An acquire in {{ $labels.group }} failed because of a deadlock.
          runbook: runbook.md#leaseholddeadlocks

      - alert: LeaseholdHighWait
        expr: group:leasehold_wait_seconds:p95_5m > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The 95th percentile of waits in {{ $labels.group }} is {{ $value | humanizeDuration }}.
          runbook: runbook.md#leaseholdhighwait

      - alert: LeaseholdQueueGrowing
        expr: group:leasehold_waiters:max > 20 and deriv(group:leasehold_waiters:max[5m]) > 1 / 60
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} callers wait in {{ $labels.group }}, and their number keeps growing."
          runbook: runbook.md#leaseholdqueuegrowing

      # Below 50 ms, a change is not worth an alert however unusual it is.
      - alert: LeaseholdAcquireTimeAnomaly
        expr: (group:leasehold_acquire_seconds:mean5m > 0.05) > group:leasehold_acquire_seconds:upper_bound
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Acquires in {{ $labels.group }} take {{ $value | humanizeDuration }}, far more than in the past day.
          runbook: runbook.md#leaseholdacquiretimeanomaly
