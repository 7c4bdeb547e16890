# The node's log files: uid 0 with one capability, positions on the node's disk.
alloy:
  configMap:
    content: |
      local.file_match "pods" {
        path_targets = [{"__path__" = "/var/log/pods/*/*/*.log", "node" = sys.env("HOSTNAME")}]
      }

      loki.source.file "pods" {
        targets    = local.file_match.pods.targets
        forward_to = [loki.process.cri.receiver]
      }

      loki.process "cri" {
        forward_to = [loki.write.store.receiver]

        stage.cri {}
      }

      loki.write "store" {
        endpoint {
          url = "http://loki:3100/loki/api/v1/push"
        }
      }
  mounts:
    varlog: true
controller:
  tolerations:
    - { operator: Exists, effect: NoSchedule }
  priorityClassName: system-node-critical
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: { maxUnavailable: 10% }
