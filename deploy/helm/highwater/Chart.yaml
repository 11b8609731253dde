apiVersion: v2
name: highwater
description: A Kafka-compatible, clustered event-streaming broker
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.27.0-0"
keywords: [kafka, streaming]
