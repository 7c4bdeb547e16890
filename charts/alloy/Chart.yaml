apiVersion: v2
name: alloy
description: A telemetry agent that works in clusters, with Grafana Alloy's configuration and its chart's values
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.25.0-0"
keywords: [telemetry, metrics, logs, prometheus, loki, alloy]
annotations:
  artifacthub.io/category: monitoring-logging
  artifacthub.io/license: Apache-2.0
