# Replace the two webhooks with your own receivers.
route:
  receiver: chat
  # One notification per alert and lock group, however many reasons or processes are involved.
  group_by: [alertname, group]
  group_wait: 30s
  group_interval: 5m
  repeat_interval: 12h
  routes:
    # A leader holds its lock indefinitely while the other candidates wait. List your elections here.
    - receiver: discard
      matchers:
        - alertname =~ "Leasehold(StuckHolder|HighWait|AcquireTimeAnomaly)"
        - group =~ "(leader|election).*"
    - receiver: pager
      matchers: [severity = "critical"]
      group_wait: 10s
      repeat_interval: 1h

inhibit_rules:
  # An outage of all stores explains every other alert.
  - source_matchers: [alertname = "LeaseholdStoreUnreachable", outage = "total"]
    target_matchers: [alertname =~ "Leasehold.+", alertname != "LeaseholdStoreUnreachable"]
  # A stuck holder explains the symptoms in its own group.
  - source_matchers: [alertname = "LeaseholdStuckHolder"]
    target_matchers: [alertname =~ "Leasehold(HighFailureRate|HighWait|QueueGrowing|AcquireTimeAnomaly)"]
    equal: [group]

receivers:
  - name: discard
  - name: pager
    webhook_configs:
      - url: http://localhost:5001/pager
  - name: chat
    webhook_configs:
      - url: http://localhost:5001/chat
