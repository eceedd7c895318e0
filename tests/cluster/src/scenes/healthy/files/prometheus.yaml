global:
  # Shorter than the defaults, so that one minute has enough samples for a rate.
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [/files/rules-*.yaml]
scrape_configs:
  - job_name: tracer
    honor_labels: true
    file_sd_configs:
      - files: [/files/agents.json]
  - job_name: prometheus
    scrape_interval: 15s
    static_configs:
      - targets: ["localhost:9090"]
