# Flux: the configuration is a file in a Git repository; a ConfigMap is made of it, and the agents follow it without a restart.
# In the repository, deploy/config/kustomization.yaml says:
#   resources: [namespace.yaml]      # monitoring
#   configMapGenerator:
#     - name: alloy-config
#       namespace: monitoring
#       files: [config.alloy]
#   generatorOptions:
#     disableNameSuffixHash: true   # with the suffix every change of the file would be another ConfigMap, and restart all pods
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: deploy
  namespace: flux-system
spec:
  interval: 1m
  url: https://git.example.com/deploy.git
  ref:
    branch: main
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: alloy-config
  namespace: flux-system
spec:
  interval: 10m
  path: ./deploy/config
  prune: true
  sourceRef:
    kind: GitRepository
    name: deploy
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmRepository
metadata:
  name: charts
  namespace: flux-system
spec:
  interval: 1h
  type: oci
  url: oci://registry.example.com/charts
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
  chart:
    spec:
      chart: alloy
      version: ">=0.7.0 <1.0.0"
      interval: 10m
      sourceRef:
        kind: HelmRepository
        name: charts
  upgrade:
    strategy: { name: RetryOnFailure }
  driftDetection:
    mode: enabled
  values:
    image:
      registry: registry.example.com
    alloy:
      clustering:
        enabled: true
      configMap:
        create: false
        name: alloy-config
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
