# The service `apply` of docker-compose.yml makes the cluster match the files of this directory.
# docs/operate/declare.md has their format.
topics:
  - name: payments
    partitions: 6
    replicationFactor: 3
    configs:
      retention.ms: 604800000
