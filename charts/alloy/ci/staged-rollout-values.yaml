# A cluster that tries each configuration before it accepts it.
alloy:
  stagedRollout: true
  clustering:
    enabled: true
  extraArgs: [--config.leave-out, pyroscope.ebpf, --config.format=alloy]
controller:
  type: statefulset
  replicas: 3
  volumeClaimTemplates:
    - metadata:
        name: alloy-wal
      spec:
        accessModes: [ "ReadWriteOnce" ]
        resources:
          requests:
            storage: 10Gi
