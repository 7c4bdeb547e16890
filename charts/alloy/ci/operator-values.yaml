# Monitors of the Prometheus operator, and the Secrets that they name.
controller:
  type: statefulset
  replicas: 3
alloy:
  clustering:
    enabled: true
  configMap:
    content: |
      prometheus.operator.servicemonitors "all" {
        forward_to = [prometheus.remote_write.store.receiver]
        clustering {
          enabled = true
        }
      }

      prometheus.operator.podmonitors "all" {
        forward_to = [prometheus.remote_write.store.receiver]
        clustering {
          enabled = true
        }
      }

      prometheus.operator.probes "all" {
        forward_to = [prometheus.remote_write.store.receiver]
        clustering {
          enabled = true
        }
      }

      prometheus.operator.scrapeconfigs "all" {
        forward_to = [prometheus.remote_write.store.receiver]
        clustering {
          enabled = true
        }
      }

      remote.kubernetes.secret "store" {
        namespace = "monitoring"
        name      = "store"
      }

      prometheus.remote_write "store" {
        endpoint {
          url = "http://prometheus:9090/api/v1/write"

          bearer_token = remote.kubernetes.secret.store.data["token"]
        }
      }
