# The names are those of Grafana Alloy's chart. A comment that begins with `# --` describes the value below it.

# -- Replaces the chart's name in the names of objects.
nameOverride: null
# -- The whole name of all objects.
fullnameOverride: null
# -- The namespace of all objects, instead of the release's.
namespaceOverride: null

global:
  image:
    # -- Overrides `image.registry`.
    registry: ""
    # -- Overrides `image.pullPolicy`.
    pullPolicy: ""
    # -- Overrides `image.pullSecrets`.
    pullSecrets: []
  # -- The pod's security context. `auto` is uid and gid 65532, or root if the agent needs it: for folders of the node,
  # capabilities, or an init container that prepares its folder. `null` leaves a field out.
  podSecurityContext:
    runAsNonRoot: auto
    runAsUser: auto
    runAsGroup: auto
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault

crds:
  # -- No effect: this chart installs no CRDs. `podlogs-crd.yaml` has the one for `loki.source.podlogs`.
  create: true

alloy:
  configMap:
    # -- Create a ConfigMap from `content` and `files`. With `false`, it must exist.
    create: true
    # -- The configuration.
    content: ""
    # -- More files by name, for `import.file` or `folder`.
    files: {}
    # -- Run all `*.alloy` files of the ConfigMap as one configuration.
    folder: false
    # -- Let Helm expand `{{ }}` in `content` and `files`. If not set, it expands `content` that is written for it: with
    # `.Values`, `.Release`, escaped braces, or braces outside a string.
    tpl: null
    # -- The ConfigMap's name; that of the other objects if not set.
    name: null
    # -- The key of the configuration; `config.alloy` if not set.
    key: null
    # -- Run `alloy validate` in a Job before each upgrade, and let `helm test` fail if the agents refuse the configuration.
    check: true
  # -- Try a changed configuration, and go back if a pipeline stops. One pod tries it first, and then all. A fault that shows only
  # on all pods, such as a bad discovery rule, hits all of them until it is found, which can take minutes. After a refusal, a pod
  # without a saved version (a new one, or one replaced without a claim) stays unready until you correct or revert the change.
  stagedRollout: false
  clustering:
    # -- Distribute targets and log files among the pods.
    enabled: false
    # -- Without clustering, on a volume that is deleted with the pod: a stopping pod hands its undelivered data to another one,
    # on the next free port after `alloy.listenPort`. The pods of a Deployment also pass pushed series and traces to one owner, and
    # share the targets of components with `aggregate`. If not set, they do so, except with `controller.hostNetwork`, and in a
    # Deployment whose HTTP server is protected (password, TLS, loopback) and that has no `keysSecret.name`.
    handover: null
    # -- The cluster's name. Members with another name are refused, and so are the pods of other releases.
    name: ""
    # -- The name of the TCP port of the headless Service.
    portName: http
    # -- Scrape each target from a pod in its own zone, while there is one. Pods and targets get the zones of their nodes.
    zoneAware: false
    # -- The pod's label that contains its failure domain. Kubernetes sets the default label from 1.35 on.
    zoneLabel: topology.kubernetes.io/zone
    keysSecret:
      # -- Your own Secret with the keys that encrypt the traffic between members. Changes take effect without a restart. To add
      # keys to running members, follow the steps in the release's notes: a Secret with only a key would split the cluster.
      name: ""
      # -- That Secret's key.
      key: keys
      # -- Without keys of your own, give a new cluster a random key in the Secret `NAME-member-keys`. Members that already run
      # without keys get none, and `helm template` and Argo CD generate none. The pods use that Secret whenever it exists.
      generate: true
  # -- DaemonSet without clustering: `discovery.kubernetes` finds the pods of the agent's `node`, or of the whole `cluster`.
  # `auto` is `node`, with a toleration for all taints, so that every node has an agent; it is `cluster` if
  # `controller.nodeSelector` or `.affinity` excludes nodes.
  discoveryScope: auto
  # -- No effect: all features are available at every level.
  stabilityLevel: generally-available
  # -- The folder for write-ahead logs (WALs) and positions. A volume of `alloy.mounts.extra` at this path takes precedence,
  # then the first claim without a mount, then a folder of the node, then a volume above this path or at /tmp/alloy,
  # then an emptyDir.
  storagePath: /var/lib/alloy
  storage:
    # -- The space for all WALs together, as a size or a share of the volume. If not set: 80% of a claim or
    # of an emptyDir's limit, otherwise 4GiB. Except on a claim, a tenth of the disk then stays free.
    maxSize: ""
    # -- DaemonSet: the node's folder for `alloy.storagePath`, which the agent's user must be able to write. If not set:
    # `/var/lib/alloy/NAMESPACE-NAME` if the agent reads the node's logs as root.
    hostPath: ""
    # -- The size of the emptyDir above which the pod is evicted.
    emptyDirSizeLimit: 5Gi
  # -- Declare the HTTP server's port, and probe it.
  enableHttpServerPort: true
  # -- The HTTP server's address.
  listenAddr: 0.0.0.0
  # -- The HTTP server's port. Members also use it for their traffic, over TCP and UDP, but see `networkPolicy.ingress`.
  listenPort: 12345
  # -- `HTTPS` if the configuration's `http` block has TLS.
  listenScheme: HTTP
  # -- The delay of the readiness probe, which starts after the startup probe.
  initialDelaySeconds: 0
  # -- The timeout of the readiness and startup probes.
  timeoutSeconds: 1
  # -- The path below which the pages are served.
  uiPathPrefix: /
  # -- No effect: the agent sends no usage reports.
  enableReporting: true
  # -- More environment variables. With one from a ConfigMap or Secret, a crashed container cannot restart while the API server is away.
  extraEnv: []
  # -- Environment variables from ConfigMaps and Secrets. They do not change while the container runs, and its start needs the API server.
  envFrom: []
  # -- The container's command.
  command: []
  # -- More arguments, after the chart's. The last of repeated flags counts.
  extraArgs: []
  # -- More ports of the container and both Services: name, port, targetPort, protocol, appProtocol, nodePort, hostPort.
  extraPorts: []
  # -- The pod's hostAliases.
  hostAliases: []
  mounts:
    # -- Mount the node's /var/log, read-only.
    varlog: false
    # -- Mount the node's /var/lib/docker/containers, read-only.
    dockercontainers: false
    # -- More volumeMounts, for `controller.volumes.extra` or claims.
    extra: []
  # -- The container's security context. `auto` is no escalation, a read-only root file system and no capabilities, unless
  # other values need more. With `runAsUser: 0` or `privileged`, no capability is dropped.
  securityContext:
    allowPrivilegeEscalation: auto
    readOnlyRootFilesystem: auto
    capabilities:
      drop: auto
  # -- The container's resizePolicy. The agent reads its memory limit only at the start.
  resizePolicy: []
  # -- The container's resources. These requests are lowered to a smaller limit.
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
  # -- The container's lifecycle.
  lifecycle: {}
  # -- The container's liveness probe. It needs none, because the agent restarts failed components, or exits.
  livenessProbe: {}
  # -- Fields of the readiness probe that replace the chart's, such as `periodSeconds` or `httpGet.httpHeaders`.
  readinessProbe: {}
  # -- Fields of the startup probe that replace the chart's.
  startupProbe: {}
  # -- The longest start, in periods of 5 s. Reading a long WAL takes time. 0: no startup probe.
  startupFailureThreshold: 120

image:
  # -- The registry. No image is published, so set yours.
  registry: ""
  # -- The repository. `grafana/alloy` is replaced by the default, together with its tag and digest.
  repository: alloy
  # -- The tag; the chart's `appVersion` if not set.
  tag: null
  # -- `sha256:...`, instead of the tag.
  digest: null
  # -- This has no effect, because there is one image.
  distroless: false
  # -- The pull policy.
  pullPolicy: IfNotPresent
  # -- The names of pull Secrets.
  pullSecrets: []

rbac:
  # -- Create roles and bindings, if there are rules.
  create: true
  # -- Create a Role in each of these namespaces instead of a ClusterRole. `clusterRules` are left out.
  namespaces: []
  # -- Components that read the Kubernetes API, such as `discovery.kubernetes`, if they are in an existing ConfigMap, an
  # imported module or `remotecfg`. Without names here, the role for such a configuration has the permissions for all
  # components, also to read Secrets.
  components: []
  # -- Let `prometheus.operator.*` read the Secrets and ConfigMaps that monitors name; if not set, they may. With `false`,
  # endpoints that need one are not scraped, and the component is unhealthy.
  secrets: null
  # -- Rules for namespaced resources; if not set, those that the components need.
  rules: null
  # -- Rules for cluster-wide resources; if not set, those that the components need.
  clusterRules: null

serviceAccount:
  # -- Create a ServiceAccount.
  create: true
  # -- More labels.
  additionalLabels: {}
  # -- Annotations.
  annotations: {}
  # -- The name.
  name: null
  # -- Mount its token; if not set, only if a component or another container may need it.
  automountServiceAccountToken: null

configReloader:
  # -- The agent reloads a changed configuration itself, without a sidecar. `false` turns that off, and restarts the
  # pods when `content` changes. Other values of this block have no effect.
  enabled: true

controller:
  # -- `statefulset`, `deployment` or `daemonset`.
  type: daemonset
  # -- The number of pods. Not set in the workload if there is an autoscaler.
  replicas: 1
  # -- More labels of the workload.
  extraLabels: {}
  # -- Annotations of the workload.
  extraAnnotations: {}
  # -- StatefulSet: start and scale all pods at the same time. Updates still replace one pod after the other.
  parallelRollout: true
  # -- How long a new pod must be ready before the next one is replaced.
  minReadySeconds: 10
  # -- Use the node's network.
  hostNetwork: false
  # -- Use the node's process IDs.
  hostPID: false
  # -- The DNS policy; with `hostNetwork` it is ClusterFirstWithHostNet.
  dnsPolicy: ClusterFirst
  # -- The pod's dnsConfig.
  dnsConfig: {}
  # -- The time for a pod to stop. In a cluster, or on a volume that is deleted with it, the pod has all but 15 seconds to send
  # its data or hand it to other pods.
  terminationGracePeriodSeconds: 90
  # -- The number of old revisions to keep.
  revisionHistoryLimit: 10
  # -- `updateStrategy`, or `strategy` of a Deployment. A Deployment with a lasting volume stops the old pod first.
  updateStrategy: {}
  # -- The pod's nodeSelector.
  nodeSelector: {}
  # -- The pod's tolerations.
  tolerations: []
  # -- The pod's affinity, instead of the one from `spread`.
  affinity: {}
  # -- The pod's topologySpreadConstraints, instead of those from `spread`.
  topologySpreadConstraints: []
  # -- Put pods on different nodes and in different zones: `soft` (if possible), `hard` or `none`.
  spread: soft
  # -- The pod's priority class.
  priorityClassName: ""
  # -- More annotations of the pod.
  podAnnotations: {}
  # -- More labels of the pod.
  podLabels: {}
  podDisruptionBudget:
    # -- Create a PodDisruptionBudget; if not set, with several pods or an autoscaler.
    enabled: null
    # -- The minimum number of available pods.
    minAvailable: null
    # -- The maximum number of unavailable pods; 1 if neither is set.
    maxUnavailable: null
  # -- Delete claims when the StatefulSet shrinks or is deleted, with the data in them that was not sent.
  enableStatefulSetAutoDeletePVC: false
  autoscaling:
    horizontal:
      # -- Create a HorizontalPodAutoscaler.
      enabled: false
      # -- Leave `replicas` out, because another autoscaler sets it.
      externalHPA: false
      # -- The minimum number of pods.
      minReplicas: 1
      # -- The maximum number of pods.
      maxReplicas: 5
      # -- CPU in percent of the request. 0: not used.
      targetCPUUtilizationPercentage: 0
      # -- Memory in percent of the request. 0: not used.
      targetMemoryUtilizationPercentage: 80
      # -- The behaviour when it shrinks.
      scaleDown:
        policies: []
        selectPolicy: Max
        stabilizationWindowSeconds: 300
      # -- The behaviour when it grows.
      scaleUp:
        policies: []
        selectPolicy: Max
        stabilizationWindowSeconds: 0
    vertical:
      # -- Create a VerticalPodAutoscaler, whose CRD must be installed.
      enabled: false
      # -- The names of recommenders.
      recommenders: []
      # -- Limits: containerPolicies.
      resourcePolicy: {}
      # -- When recommendations are applied.
      updatePolicy: {}
  volumes:
    # -- More volumes.
    extra: []
  # -- StatefulSet: claims of each pod. The first one without a mount is mounted at `alloy.storagePath`.
  volumeClaimTemplates: []
  # -- Init containers.
  initContainers: []
  # -- More containers.
  extraContainers: []

networkPolicy:
  # -- Create a NetworkPolicy.
  enabled: false
  # -- Only `kubernetes` creates a policy.
  flavor: kubernetes
  # -- The directions to limit.
  policyTypes: [Ingress, Egress]
  # -- Allowed sources. If not set: all for the HTTP port, `extraPorts` and the ports of `extraContainers`, and only this
  # release's pods for the traffic between members, which moves to the next free port after `alloy.listenPort`.
  # Members may always reach each other. Kubernetes applies no policy to pods with `controller.hostNetwork`.
  ingress: null
  # -- Allowed destinations; all by default.
  egress: [{}]

service:
  # -- Create a Service for the HTTP port and `extraPorts`.
  enabled: true
  # -- The type.
  type: ClusterIP
  # -- The port on the nodes, for the type NodePort.
  nodePort: 31128
  # -- The address; `None` for a headless Service.
  clusterIP: ""
  # -- `Cluster` or `Local`, for traffic from pods.
  internalTrafficPolicy: Cluster
  # -- `Cluster` or `Local`, for traffic from outside.
  externalTrafficPolicy: Cluster
  # -- The Service's trafficDistribution, such as `PreferClose`.
  trafficDistribution: ""
  # -- Annotations.
  annotations: {}

serviceMonitor:
  # -- Create a ServiceMonitor.
  enabled: false
  # -- More labels.
  additionalLabels: {}
  # -- The scrape interval.
  interval: ""
  # -- Relabeling rules for samples.
  metricRelabelings: []
  # -- TLS settings.
  tlsConfig: {}
  # -- Relabeling rules for targets.
  relabelings: []

podMonitor:
  # -- Create a PodMonitor, which needs no Service.
  enabled: false
  # -- More labels.
  additionalLabels: {}
  # -- The scrape interval.
  interval: ""
  # -- Relabeling rules for samples.
  metricRelabelings: []
  # -- TLS settings.
  tlsConfig: {}
  # -- Relabeling rules for targets.
  relabelings: []

ingress:
  # -- Create an Ingress.
  enabled: false
  # -- Annotations.
  annotations: {}
  # -- More labels.
  labels: {}
  # -- The path.
  path: /
  # -- The destination port: one of `alloy.extraPorts`, or `alloy.listenPort`.
  faroPort: 12347
  # -- The path's type.
  pathType: Prefix
  # -- Host names.
  hosts: [chart-example.local]
  # -- More paths, before `path`.
  extraPaths: []
  # -- Certificates: secretName, hosts.
  tls: []
  # -- The class.
  ingressClassName: null

# -- More manifests, as objects or text. Helm expands them.
extraObjects: []
