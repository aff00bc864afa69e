# The alerts and the dashboard's default expect the job to be named `ottla`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: ottla
    # With logins or ACLs, only a user who may describe the cluster gets the series of topics and groups.
    # basic_auth: { username: prometheus, password_file: /etc/prometheus/ottla-password }
    static_configs:
      - targets: ["localhost:9664"]
