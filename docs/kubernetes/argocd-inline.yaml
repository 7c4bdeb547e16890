# Argo CD: the chart from an OCI registry, the configuration inline. `registry.example.com` is yours: nothing is published yet.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: alloy
  namespace: argocd
  annotations:
    # Compares with what the API server would make of it: no drift by defaults.
    argocd.argoproj.io/compare-options: ServerSideDiff=true
spec:
  project: default
  source:
    repoURL: registry.example.com/charts # without oci://
    chart: alloy
    targetRevision: 0.7.0
    helm:
      releaseName: alloy
      valuesObject:
        image:
          registry: registry.example.com
        alloy:
          clustering:
            enabled: true
            name: my-alloy-cluster
          configMap:
            content: |
              prometheus.exporter.self "default" {}

              prometheus.scrape "self" {
                targets    = prometheus.exporter.self.default.targets
                forward_to = [prometheus.remote_write.store.receiver]
              }

              prometheus.remote_write "store" {
                endpoint {
                  url = "http://mimir.mimir:8080/api/v1/push"
                }
              }
        controller:
          type: statefulset
          replicas: 3
          volumeClaimTemplates:
            - metadata:
                name: alloy-wal
              spec:
                accessModes: [ReadWriteOnce]
                resources:
                  requests:
                    storage: 10Gi
  destination:
    server: https://kubernetes.default.svc
    namespace: monitoring
  syncPolicy:
    automated:
      prune: true
      selfHeal: true
    syncOptions: [CreateNamespace=true, ServerSideApply=true, RespectIgnoreDifferences=true]
    retry:
      limit: 5
      backoff: { duration: 5s, factor: 2, maxDuration: 3m }
