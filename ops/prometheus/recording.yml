# Series per lock group, over all processes: a holder and its waiters are often in different services.
# A ratio is absent while its denominator is zero.
groups:
  - name: leasehold.recording
    rules:
      - record: group:leasehold_calls:rate5m
        expr: sum by (group) (rate(leasehold_calls_total[5m]))

      # A busy lock is not a failure for a call that does not wait.
      - record: group:leasehold_failures:ratio_rate5m
        expr: |
          (
            sum by (group) (rate(leasehold_timeouts_total[5m]))
            + sum by (group) (rate(leasehold_deadlocks_total[5m]))
            + sum by (group) (rate(leasehold_failures_total[5m]))
          ) / (group:leasehold_calls:rate5m > 0)

      - record: group:leasehold_renewals:ratio_rate5m
        expr: |
          sum by (group) (rate(leasehold_renewals_total[5m]))
          / (sum by (group) (rate(leasehold_renewals_total[5m]) + rate(leasehold_renewal_failures_total[5m])) > 0)

      - record: group:leasehold_wait_seconds:p95_5m
        expr: histogram_quantile(0.95, sum by (group, le) (rate(leasehold_wait_seconds_bucket[5m])))

      - record: group:leasehold_acquire_seconds:mean5m
        expr: |
          sum by (group) (rate(leasehold_acquire_seconds_sum[5m]))
          / (sum by (group) (rate(leasehold_acquire_seconds_count[5m])) > 0)

      # The next two use the clients' view and the store's, whichever is available and larger.
      - record: group:leasehold_waiters:max
        expr: max by (group) (sum by (group) (leasehold_waiters) or sum without (store) (leasehold_store_waiters))

      - record: group:leasehold_longest_hold_seconds:max
        expr: max by (group) (leasehold_longest_hold_seconds or leasehold_store_longest_hold_seconds)

  - name: leasehold.baseline
    interval: 2m
    rules:
      # Four standard deviations above the previous day's mean, and at least twice that mean. The latest
      # hour is left out, so that an incident does not raise its own limit. It needs 100 samples.
      - record: group:leasehold_acquire_seconds:upper_bound
        expr: |
          (
            avg_over_time(group:leasehold_acquire_seconds:mean5m[1d] offset 1h)
            + (
              4 * stddev_over_time(group:leasehold_acquire_seconds:mean5m[1d] offset 1h)
                > avg_over_time(group:leasehold_acquire_seconds:mean5m[1d] offset 1h)
              or avg_over_time(group:leasehold_acquire_seconds:mean5m[1d] offset 1h)
            )
          )
          and count_over_time(group:leasehold_acquire_seconds:mean5m[1d] offset 1h) >= 100
