# Flux: the chart from an OCI registry, values and configuration inline. `registry.example.com` is yours: nothing is published yet.
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata:
  name: alloy
  namespace: flux-system
spec:
  interval: 10m
  url: oci://registry.example.com/charts/alloy
  layerSelector:
    mediaType: application/vnd.cncf.helm.chart.content.v1.tar+gzip
    operation: copy
  ref:
    semver: ">=0.7.0 <1.0.0"
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: alloy
  namespace: flux-system
spec:
  interval: 10m
  timeout: 15m
  releaseName: alloy
  targetNamespace: monitoring
  chartRef:
    kind: OCIRepository
    name: alloy
  install:
    createNamespace: true
    # A StatefulSet that comes up slowly is not taken down again.
    strategy: { name: RetryOnFailure }
  upgrade:
    strategy: { name: RetryOnFailure }
  test:
    enable: true
  driftDetection:
    mode: enabled
  values:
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
