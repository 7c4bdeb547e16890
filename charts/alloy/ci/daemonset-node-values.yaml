# The node's metrics: its /proc, /sys and file systems, read-only, in the node's network, without a right.
global:
  podSecurityContext: { runAsUser: 65532 }
alloy:
  configMap:
    content: |
      prometheus.exporter.unix "node" {
        procfs_path = "/host/proc"
        sysfs_path  = "/host/sys"
        rootfs_path = "/host/root"

        // The node's init process shows all mounts; those of pods are their own affair.
        filesystem {
          mount_points_exclude = "^/(dev|proc|run/.+|sys|var/lib/(docker|containerd|containers|kubelet)/.+)($|/)"
        }

        netdev {
          device_exclude = "^(veth|cali|lxc|cilium).*$"
        }

        netclass {
          ignored_devices = "^(veth|cali|lxc|cilium).*$"
        }
      }

      // Its label "instance" is the node's name.
      prometheus.scrape "node" {
        targets    = prometheus.exporter.unix.node.targets
        forward_to = [prometheus.remote_write.store.receiver]
      }

      prometheus.remote_write "store" {
        endpoint {
          url = "http://mimir:9009/api/v1/push"
        }
      }
  mounts:
    extra:
      - { name: proc, mountPath: /host/proc, readOnly: true }
      - { name: sys, mountPath: /host/sys, readOnly: true }
      - { name: root, mountPath: /host/root, readOnly: true, mountPropagation: HostToContainer }
controller:
  hostNetwork: true
  volumes:
    extra:
      - { name: proc, hostPath: { path: /proc } }
      - { name: sys, hostPath: { path: /sys } }
      - { name: root, hostPath: { path: / } }
  tolerations:
    - { operator: Exists, effect: NoSchedule }
