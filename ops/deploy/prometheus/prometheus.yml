# Scrapes the nodes and authorizers of one cluster. It expects these files in the same directory:
#   ca.pem       the CA that signs the node certificates (`muster cluster init` writes it)
#   token        an API token with the `viewer` role (`muster token create` creates one)
#   muster.rules.yml, authorizer.rules.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - muster.rules.yml
  - authorizer.rules.yml

scrape_configs:
  - job_name: muster
    scheme: https
    authorization:
      credentials_file: token
    tls_config:
      ca_file: ca.pem
    static_configs:
      - targets:
          - n1.example:7500
          - n2.example:7500
          - n3.example:7500

  # Remove this job if you run no authorizer. Its metrics need no login, and by default it listens only on 127.0.0.1: set
  # `listen` to an address that only the proxy and Prometheus can reach.
  - job_name: muster-authorizer
    static_configs:
      - targets:
          - edge1.example:7600
