# Values as people write them for Grafana's chart, and what alloy-bin/tests/system/chart_cases.py expects of each rendering. `content` stands for
# alloy.configMap.content. A case without `warns` must have no warning.
- name: a claim above storagePath holds the log
  values:
    alloy: { storagePath: /var/lib/alloy/data, mounts: { extra: [{ name: wal, mountPath: /var/lib/alloy/ }] } }
    controller: &claimed
      type: statefulset
      volumeClaimTemplates: [&wal { metadata: { name: wal }, spec: &spec { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } } }]
  is: { data: "claim wal/data", budget: 80%, uid: 65532 }
- name: a claim at Grafana's default path holds the log
  values: { alloy: { mounts: { extra: [{ name: wal, mountPath: /tmp/alloy }] } }, controller: *claimed }
  is: { data: claim wal, budget: 80% }
- name: a claim at /tmp holds the log, and one pod runs at a time
  values:
    alloy: { mounts: { extra: [{ name: tmp, mountPath: /tmp }] } }
    controller: { type: deployment, volumes: { extra: [{ name: tmp, persistentVolumeClaim: { claimName: ours } }] } }
  is: { data: claim ours/alloy, surge: 0 }
- name: the last --storage.path decides
  values: { alloy: { extraArgs: [--storage.path, /data/a], mounts: { extra: [{ name: wal, mountPath: /data }] } }, controller: *claimed }
  is: { data: claim wal/a }
- name: a path that only begins like the mount is not on the claim
  values: { alloy: { storagePath: /database, mounts: { extra: [{ name: wal, mountPath: /data }] } }, controller: *claimed }
  is: { data: emptyDir }
  warns: [set alloy.storagePath=/data.]
- name: each agent of a DaemonSet has its folder on a shared claim
  values:
    alloy: &aboveData { storagePath: /data/alloy, mounts: { extra: [{ name: data, mountPath: /data }] } }
    controller: { volumes: &shared { extra: [{ name: data, persistentVolumeClaim: { claimName: ours } }] } }
  is: { data: claim ours/alloy/$(K8S_NODE_NAME) }
- name: the pods of a Deployment do not share a folder
  values: { alloy: *aboveData, controller: { type: deployment, replicas: 2, volumes: *shared } }
  is: { data: emptyDir }
  warns: [cannot share it]
- name: a hostPath above storagePath holds the log, as root
  values: { alloy: *aboveData, controller: { volumes: &disk { extra: [{ name: data, hostPath: { path: /mnt } }] } } }
  is: { data: node /mnt/alloy, budget: 4GiB, uid: 0, added: [DAC_OVERRIDE] }
- name: the node's /var/lib is not taken for the default path
  values: { alloy: { mounts: { extra: [{ name: data, mountPath: /var/lib, readOnly: true }] } }, controller: { volumes: *disk } }
  is: { data: emptyDir, path: /alloy-data }

# Releases of the first chart have their data in these places.
- name: an upgrade finds the positions of the node's logs
  values: { alloy: { mounts: { varlog: true } } }
  is: { data: node /var/lib/alloy/monitoring-r-alloy, uid: 0, added: [DAC_OVERRIDE] }
- name: an upgrade with the former defaults as values finds them too
  values:
    global: { podSecurityContext: { runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532 } }
    alloy: { mounts: { varlog: true }, securityContext: { capabilities: { drop: [ALL] } } }
  is: { data: node /var/lib/alloy/monitoring-r-alloy, uid: 0, added: [] }
- name: an upgrade keeps the node's folder beside a volume above storagePath
  values: { alloy: { storagePath: /data/alloy, mounts: { varlog: true, extra: [{ name: data, mountPath: /data }] } }, controller: { volumes: *disk } }
  is: { data: node /var/lib/alloy/monitoring-r-alloy }
  warns: [set alloy.storagePath=/data.]
- name: an upgrade keeps the claim without a mount
  values:
    alloy: { mounts: { extra: [{ name: wal, mountPath: /tmp/alloy }] } }
    controller: { type: statefulset, volumeClaimTemplates: [*wal, { metadata: { name: a }, spec: *spec }, { metadata: { name: b }, spec: *spec }] }
  is: { data: claim a }
  warns: [The volume wal does not hold, b of controller.volumeClaimTemplates is mounted nowhere]
- name: root can read what uid 65532 has stored
  values:
    alloy: { securityContext: { capabilities: { drop: [ALL] } }, mounts: { extra: [{ name: data, mountPath: /host, readOnly: true }] } }
    controller: { <<: *claimed, volumes: *disk }
  is: { data: claim wal, uid: 0, added: [DAC_OVERRIDE] }

- name: a pod with an emptyDir uses its grace period
  values: { controller: { type: deployment, terminationGracePeriodSeconds: 300 } }
  is: { ephemeral: true, leaveTimeout: 285s, volumeSize: null, installation: null }
- name: an ephemeral claim is deleted with the pod, and has a size
  values:
    alloy: { mounts: { extra: [{ name: wal, mountPath: /var/lib/alloy }] } }
    controller: { type: deployment, volumes: { extra: [{ name: wal, ephemeral: { volumeClaimTemplate: { spec: *spec } } }] } }
  is: { ephemeral: true, leaveTimeout: 75s, budget: 80%, volumeSize: 1GiB }
- name: a claim that the StatefulSet deletes is ephemeral
  values: { controller: { <<: *claimed, enableStatefulSetAutoDeletePVC: true } }
  is: { ephemeral: true }
- name: the budget is a share of the claim, which lasts
  values: { controller: *claimed }
  is: { ephemeral: false, leaveTimeout: null, budget: 80%, volumeSize: 1GiB }
- name: the agent starts on a tiny claim
  content: 'otelcol.exporter.otlp "a" { }'
  values: { controller: { type: statefulset, volumeClaimTemplates: [{ metadata: { name: wal }, spec: { <<: *spec, resources: { requests: { storage: 100M } } } }] } }
  is: { volumeSize: 301MiB }
- name: the budget follows the limit of the emptyDir
  values: { alloy: { storage: { emptyDirSizeLimit: 1Gi } } }
  is: { budget: 819MiB }
- name: the budget follows an own emptyDir in memory
  values:
    alloy: { storage: { maxSize: 50% }, resources: { limits: { memory: 1Gi } }, mounts: { extra: [{ name: storage, mountPath: /tmp/alloy }] } }
    controller: { volumes: { extra: [{ name: storage, emptyDir: { medium: Memory, sizeLimit: 2G } }] } }
  is: { budget: 256MiB }
- name: the agent starts within a tiny limit of ephemeral storage
  content: 'otelcol.exporter.otlp "a" { }'
  values: { alloy: { resources: { limits: { ephemeral-storage: 200Mi } } } }
  is: { budget: 240MiB }
  warns: [has room for 200MiB]

- name: root has the container runtime's capabilities
  values: { alloy: { securityContext: { runAsUser: 0 } } }
  is: { uid: 0, dropped: [] }
- name: root for the whole pod
  values: { global: { podSecurityContext: { runAsUser: 0 } } }
  is: { uid: 0 }
- name: privileged
  values: { alloy: { securityContext: { privileged: true } } }
  is: { uid: 0, dropped: [] }
- name: an init container prepares the claim as the user of its image
  values:
    controller: { <<: *claimed, initContainers: [{ name: chown, image: busybox, volumeMounts: [{ name: wal, mountPath: /data }] }] }
  is: { uid: 0, others: [null] }
- name: each other container gets the user that suits it
  values:
    controller:
      initContainers: [{ name: a, image: a, securityContext: { runAsUser: 0 } }]
      extraContainers: [{ name: b, image: b }, { name: c, image: c, securityContext: { runAsNonRoot: true } }]
  is: { uid: 65532, others: [null, 65532, 0], token: true }
  rights: { has: [pods, configmaps], lacks: [secrets] }
- name: a chosen user stays, and gets a folder that it can write
  values: { alloy: { mounts: { varlog: true }, securityContext: { runAsUser: 473, runAsNonRoot: true } } }
  is: { uid: 473, data: emptyDir, added: [] }
  warns: [set alloy.storage.hostPath]
- name: a port below 1024 needs no root in the pod's network
  values: { alloy: &syslog { extraPorts: [{ name: syslog, port: 514, targetPort: 514 }] } }
  is: { uid: 65532, sysctls: [net.ipv4.ip_unprivileged_port_start] }
- name: a port below 1024 needs root in the node's network
  values: { alloy: *syslog, controller: { hostNetwork: true } }
  is: { uid: 0, added: [DAC_OVERRIDE, NET_BIND_SERVICE], sysctls: [] }
- name: small limits, an own /tmp, and variables that the chart has too
  values:
    alloy:
      resources: { limits: { cpu: 0.05, memory: 100M } }
      extraEnv: [{ name: POD_NAME, value: a }, { name: HOSTNAME, value: b }]
      mounts: { extra: [{ name: scratch, mountPath: /tmp/ }] }
    controller: { volumes: { extra: [{ name: scratch, emptyDir: {} }, { name: storage, emptyDir: {} }] } }
  is: { requests: { cpu: 0.05, memory: 100M } }

- { name: an escaped template is expanded, content: 'a = "{{`{{ .Entry }}`}}"', is: { config: 'a = "{{ .Entry }}"' } }
- { name: escaped braces are expanded, content: 'a = "{{ "{{" }} .Entry }}"', is: { config: 'a = "{{ .Entry }}"' } }
- { name: braces outside a string are expanded, content: 'a = {{ add 1 2 }}', is: { config: a = 3 } }
- name: Helm's objects and helpers are expanded
  content: 'a = "http://{{ .Values.store }}/{{ .Release.Name }}/{{ include "alloy.serviceAccountName" . }}"'
  values: { store: mimir }
  is: { config: 'a = "http://mimir/r/r-alloy"' }
- { name: a URL in Helm's quotes is no comment, content: 'a = "{{ printf "http://%s" .Release.Name }}"', is: { config: 'a = "http://r"' } }
- name: the agent's templates and comments stay
  content: &own 'a = `{{ .Value }} {{ printf "{%s}" .Entry }}` // {{ .Release.Name }}'
  is: { config: *own }
- name: tpl=false keeps everything
  content: &literal 'a = "{{ .Release.Name }}"'
  values: { alloy: { configMap: { tpl: false } } }
  is: { config: *literal }

- name: monitors can read kubelets and Secrets
  content: 'prometheus.operator.servicemonitors "a" { }'
  rights: { has: [nodes/metrics, /metrics, secrets], lacks: [pods/log, nodes/proxy] }
- name: one value turns on the zones
  values: { alloy: { clustering: { enabled: true, zoneAware: true } } }
  is: { token: true, zones: true }
  rights: { has: [nodes], lacks: [pods] }
- name: monitors can be kept from Secrets
  content: 'prometheus.operator.podmonitors "a" { }'
  values: { rbac: { secrets: false } }
  rights: { has: [podmonitors], lacks: [secrets] }
- { name: remotecfg may bring any component, content: 'remotecfg { }', rights: &all { has: [pods, pods/log, nodes/metrics, secrets], lacks: [nodes/proxy] } }
- { name: a module from a volume may have any component, content: 'import.file "a" { filename = "/modules" }', rights: *all }
- { name: an existing ConfigMap needs no name, values: { alloy: { configMap: { create: false } } }, rights: *all }
- name: a computed role may be any, and the path of the proxy asks for it
  content: 'declare "a" { discovery.kubernetes "a" { role = argument.role.value } } b = "/api/v1/nodes/$1/proxy/metrics"'
  rights: { has: [ingresses, nodes, nodes/proxy], lacks: [secrets] }
- name: a component in a comment gets no rights
  content: "/*\nremote.kubernetes.secret \"a\" { }\n*/"
  is: { token: false }
- name: the token is there for a role from elsewhere
  content: 'loki.source.kubernetes_events "a" { }'
  values: { rbac: { rules: [], clusterRules: [] } }
  is: { token: true }

- name: every node gets an agent if each discovers only its own
  content: &pods 'discovery.kubernetes "a" { role = "pod" }'
  is: { ownNode: true, tolerations: [{ operator: Exists }] }
- name: agents on some nodes discover all pods
  content: *pods
  values: { controller: { nodeSelector: { pool: a } } }
  is: { ownNode: false, tolerations: [] }
  warns: [alloy.discoveryScope=node]
- name: the user chooses the scope
  content: *pods
  values: { alloy: { discoveryScope: node }, controller: { nodeSelector: { pool: a } } }
  is: { ownNode: true, tolerations: [] }
- name: a configuration that selects its node gets no toleration
  content: &selecting 'discovery.kubernetes "a" { role = "pod"  selectors { field = "spec.nodeName=" + sys.env("HOSTNAME") } }'
  is: { tolerations: [] }
- { name: HOSTNAME is the node's if it is compared with one, content: *selecting, values: { controller: { type: deployment } }, is: { hostname: true } }

- name: keys without an effect name the right key
  values:
    replicas: 3
    alloy: { affinity: {}, clustring: {}, extraVolumes: [], mode: flow, controller: { type: deployment } }
    controller: { typ: a, resources: {}, extraPorts: [] }
  is: { kind: DaemonSet }
  warns:
    - "replicas has no effect: use controller.replicas"
    - "alloy.affinity has no effect: use controller.affinity"
    - "alloy.clustring has no effect: use alloy.clustering"
    - "alloy.extraVolumes has no effect: use controller.volumes.extra"
    - "alloy.mode has no effect. The keys of alloy are: clustering,"
    - "alloy.controller has no effect: use controller. Write `controller:` at the start of its line"
    - "controller.typ has no effect: use controller.type"
    - "controller.resources has no effect: use alloy.resources"
    - "controller.extraPorts has no effect: use alloy.extraPorts"
- name: values that Grafana's chart ignores are warnings
  content: a
  values:
    image: { registry: docker.io, repository: grafana/alloy, tag: v1.8.0 }
    alloy: { configMap: { create: false } }
    controller: { volumeClaimTemplates: [*wal], autoscaling: { horizontal: { enabled: true } } }
    service: { enabled: false }
    serviceMonitor: { enabled: true }
    ingress: { enabled: true }
    networkPolicy: { enabled: true, flavor: cilium }
    rbac: { namespaces: [a], clusterRules: [{ nonResourceURLs: [/metrics], verbs: [get] }] }
  is: { image: "alloy", kinds: [DaemonSet, Ingress, Role, RoleBinding, Service, ServiceAccount] }
  warns:
    [is Grafana's program, needs controller.type=statefulset., one pod on each node, has its own content, podMonitor needs no Service,
     ingress.faroPort=12347 is no port of the Service, creates no policy, leave one of them out]
- name: an autoscaler without a target is a warning
  values: { controller: { type: deployment, autoscaling: { horizontal: { enabled: true, targetMemoryUtilizationPercentage: 0 } } } }
  warns: [needs targetCPUUtilizationPercentage or]
- name: the older name of the section, a path prefix, and an address in brackets
  values: { agent: { listenPort: "80", listenAddr: "[::]", uiPathPrefix: /alloy } }
  is: { listen: "[::]:80", prefix: /alloy }

- name: a fixed name of the cluster does not unite releases
  values: { alloy: { clustering: { enabled: true, name: ours } }, namespaceOverride: other }
  is: { installation: other/r-alloy }
- name: a release that names its own Service stays apart
  values: { alloy: { clustering: { enabled: true }, extraArgs: [--cluster.join-addresses=r-alloy-cluster] } }
  is: { installation: monitoring/r-alloy }
- name: the chart's ports give way to the user's names
  values:
    alloy: { clustering: { enabled: true }, extraPorts: [{ name: http, port: 4318, targetPort: 4318 }, { name: gossip, port: 7946, targetPort: 7946 }] }
  is: { headlessPorts: [chart-http, chart-gossip, http, gossip] }
- name: every field of a probe can be set
  values:
    alloy:
      initialDelaySeconds: 7
      readinessProbe: { enabled: true, periodSeconds: 2, httpGet: { path: /-/healthy } }
      startupProbe: { tcpSocket: { port: 12345 }, failureThreshold: 9 }
  is:
    readiness: { httpGet: { path: /-/healthy, port: 12345, scheme: HTTP }, initialDelaySeconds: 7, periodSeconds: 2, timeoutSeconds: 1 }
    startup: { tcpSocket: { port: 12345 }, failureThreshold: 9, periodSeconds: 5, timeoutSeconds: 1 }
- name: only members reach the port of members
  values:
    alloy: { clustering: { enabled: true }, extraPorts: [{ name: a, port: 12346, targetPort: 12346 }] }
    networkPolicy: { enabled: true }
  is: { openToAll: [12345/TCP, 12346/TCP], members: "0.0.0.0:12347" }
- name: members reach each other under the user's rules
  values:
    alloy: { clustering: { enabled: true } }
    networkPolicy: { enabled: true, ingress: [{ ports: [{ port: 12345, protocol: TCP }] }], egress: [{ ports: [{ port: 443, protocol: TCP }] }] }
  is: { openToAll: [12345/TCP], members: null }

- name: a new cluster waits for its replicas, also if they start in order
  values: { alloy: &founded { clustering: { enabled: true } }, controller: { type: statefulset, replicas: 3, parallelRollout: false } }
  is: { initialSize: "3" }
- name: a new cluster waits for the minimum of its autoscaler
  values: { alloy: *founded, controller: { type: deployment, replicas: 4, autoscaling: { horizontal: { enabled: true, minReplicas: 2 } } } }
  is: { initialSize: "2" }
- name: the replicas do not count under another autoscaler
  values: { alloy: *founded, controller: { type: deployment, replicas: 4, autoscaling: { horizontal: { externalHPA: true } } } }
  is: { initialSize: "1" }
- name: a single pod waits for nobody
  values: { alloy: *founded, controller: { type: statefulset } }
  is: { initialSize: "1" }
- name: a DaemonSet waits for nobody
  values: { alloy: *founded, controller: { replicas: 3 } }
  is: { initialSize: null }

- name: a Deployment hands its data over, and its clustering blocks stay without effect
  content: 'prometheus.scrape "a" { clustering { enabled = true } }'
  values: { controller: { type: deployment, replicas: 3 } }
  is: { handover: &handover "r-alloy-handover.monitoring:12346", initialSize: null, headlessPorts: [] }
  warns: [each of them does all the work]
- name: the handover takes no port of the configuration or of another container
  content: 'loki.source.api "a" { http { listen_port = 12346 } }'
  values: { controller: { type: deployment, extraContainers: [{ name: a, image: a, args: ["--listen=:12347"] }] } }
  is: { handover: "r-alloy-handover.monitoring:12348" }
- name: only the release's pods reach the port of the handover
  values: { controller: &deployment { type: deployment }, networkPolicy: { enabled: true } }
  is: { handover: *handover, openToAll: [12345/TCP] }
- name: pods hand over under the user's rules
  values:
    controller: *deployment
    networkPolicy: { enabled: true, ingress: [{ ports: [{ port: 12345, protocol: TCP }] }], egress: [{ ports: [{ port: 443, protocol: TCP }] }] }
  is: { handover: *handover, openToAll: [12345/TCP] }
- { name: a cluster needs no handover, values: { alloy: *founded, controller: *deployment }, is: &none { handover: null } }
- { name: a cluster by a flag needs none, values: { alloy: { extraArgs: [--cluster.enabled] }, controller: *deployment }, is: *none }
- { name: the handover can be turned off, values: { alloy: { clustering: { handover: false } }, controller: *deployment }, is: *none }
- { name: the chart opens no port on a node, values: { controller: { type: deployment, hostNetwork: true } }, is: *none }
- { name: a password is not bypassed, content: &password 'http { auth { } }', values: { controller: *deployment }, is: *none }
- { name: TLS is not bypassed, values: { alloy: { listenScheme: HTTPS }, controller: *deployment }, is: *none }
- name: with keys, a protected pod hands over
  content: *password
  values: { alloy: { clustering: { keysSecret: { name: a } } }, controller: *deployment }
  is: { handover: *handover }
- name: a claim that lasts needs no handover
  values:
    alloy: { mounts: { extra: [{ name: data, mountPath: /var/lib/alloy }] } }
    controller: { type: deployment, volumes: *shared }
  is: *none
- name: the pods of a DaemonSet keep each other's data under the names of their nodes
  values: { networkPolicy: { enabled: true } }
  is: { handover: &keepers "r-alloy-keepers.monitoring:12346", handoverName: $(K8S_NODE_NAME), openToAll: [12345/TCP], keepsFree: true }
- name: those of a StatefulSet do so under their own names
  values: { controller: { type: statefulset } }
  is: { handover: *keepers, handoverName: $(POD_NAME) }
- name: that name follows a variable of the user
  values: { controller: { type: statefulset }, alloy: { extraEnv: [{ name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }] } }
  is: { lastVariable: ALLOY_CLUSTER_HANDOVER_NAME }
- name: a claim outlives a rollout, and its size is stated
  values:
    controller:
      type: statefulset
      enableStatefulSetAutoDeletePVC: true
      volumeClaimTemplates: [{ metadata: { name: data }, spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } } }]
  is: { handover: null, keepsFree: false }
- { name: the node's disk needs no keeper, values: { alloy: { mounts: { varlog: true } } }, is: *none }
- { name: keepers can be turned off, values: { alloy: { clustering: { handover: false } } }, is: *none }
- { name: keepers open no port on a node, values: { controller: { hostNetwork: true } }, is: *none }
- { name: an older agent forms no cluster of all nodes, values: { image: { tag: 0.6.0 } }, is: *none }
- { name: a stated size may fill the disk, values: { alloy: { storage: { maxSize: 1GiB } } }, is: { keepsFree: false } }
- name: pods that stop together cannot hand over
  values: { controller: { type: deployment, updateStrategy: { type: Recreate } } }
  warns: [use RollingUpdate]
- name: pods without volumes forget a refusal
  values:
    alloy: { stagedRollout: true, clustering: { enabled: true } }
    controller: { type: statefulset, replicas: 3 }
  warns: [replacing all pods at once]
- name: a clustering block needs a cluster
  content: &shares 'prometheus.scrape "a" { clustering { enabled = true } }'
  warns: [each of them does all the work]
- name: a flag of the user makes a cluster, too
  values: { alloy: { extraArgs: [--cluster.enabled] } }
  content: *shares
- name: a block that is turned off, a comment and a string ask for no cluster
  values: { controller: &two { type: deployment, replicas: 2 } }
  content: |
    prometheus.scrape "a" {
      job_name = " aggregate { "
      clustering { enabled = false }
      // clustering { enabled = true }
    }
- name: replicas without a cluster each add their own sum
  values: { controller: *two }
  content: &sums 'prometheus.scrape "a" { aggregate { without = ["pod"] } }'
  warns: [each adds its own sum]
- name: an autoscaler makes several replicas
  values: { controller: { type: deployment, autoscaling: { horizontal: { externalHPA: true } } } }
  content: *sums
  warns: [each adds its own sum]
- name: one replica has one sum
  values: { controller: { type: deployment, replicas: 1 } }
  content: *sums
- name: the agents of a DaemonSet add up their own nodes
  content: *sums
- name: members share their sums
  values: { controller: *two, alloy: { clustering: { enabled: true } } }
  content: 'prometheus.scrape "a" { clustering { enabled = true } aggregate { without = ["pod"] } }'
- name: the hook has the agent's place, account and labels, and fits into a quota
  values:
    alloy: { resources: { requests: { memory: 1Gi }, limits: { memory: 1Gi, cpu: 10m } } }
    serviceAccount: { create: false, name: ours }
    image: { pullSecrets: [{ name: a }] }
    controller:
      priorityClassName: high
      podLabels: { team: a }
      nodeSelector: { pool: a }
      tolerations: [{ key: a, operator: Exists }]
      affinity:
        nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions: [{ key: a, operator: Exists }] }] } }
        podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: kubernetes.io/hostname }] }
