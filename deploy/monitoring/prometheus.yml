global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: highwater
    static_configs:
      - targets: ["highwater-1:9094", "highwater-2:9094", "highwater-3:9094"]
