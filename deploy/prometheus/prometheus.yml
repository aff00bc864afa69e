# The alerts and the dashboard's default expect the job to be named `ottla`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: ottla
    static_configs:
      - targets: ["localhost:9664"]
