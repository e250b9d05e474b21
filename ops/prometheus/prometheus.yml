# An example. Copy `rule_files` and `alerting` into your own configuration.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - recording.yml
  - alerts.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["localhost:9093"]

scrape_configs:
  # Every process that uses locks, and `leasehold serve`.
  - job_name: leasehold
    static_configs:
      - targets: ["localhost:8000"]
