# The kind PodLogs for loki.source.podlogs, for clusters that do not have it from Grafana's chart: kubectl create -f podlogs-crd.yaml
# The agent validates the resources itself.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: podlogs.monitoring.grafana.com
spec:
  group: monitoring.grafana.com
  scope: Namespaced
  names: { kind: PodLogs, plural: podlogs }
  versions:
    - name: v1alpha2
      served: true
      storage: true
      schema:
        openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true }
