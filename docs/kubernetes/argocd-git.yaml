# Argo CD: the chart from an OCI registry; values and configuration are files in a Git repository.
#   deploy/values.yaml     values, with alloy.configMap: { create: false, name: alloy-config, key: config.alloy }
#   deploy/config/         kustomization.yaml and config.alloy: see flux-git.yaml
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: alloy
  namespace: argocd
  annotations:
    argocd.argoproj.io/compare-options: ServerSideDiff=true
spec:
  project: default
  sources:
    - repoURL: registry.example.com/charts
      chart: alloy
      targetRevision: 0.7.0
      helm:
        releaseName: alloy
        valueFiles: [$deploy/deploy/values.yaml]
    - repoURL: https://git.example.com/deploy.git
      targetRevision: main
      ref: deploy
    - repoURL: https://git.example.com/deploy.git
      targetRevision: main
      path: deploy/config
  destination:
    server: https://kubernetes.default.svc
    namespace: monitoring
  syncPolicy:
    automated: { prune: true, selfHeal: true }
    syncOptions: [CreateNamespace=true, ServerSideApply=true]
  ignoreDifferences:
    # Only with an autoscaler of your own that the chart does not know of (controller.autoscaling.horizontal.externalHPA says it
    # better).
    - group: apps
      kind: StatefulSet
      jsonPointers: [/spec/replicas]
