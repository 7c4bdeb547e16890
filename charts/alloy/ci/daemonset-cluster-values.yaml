# A cluster on the nodes' network, its folder on the nodes' disks chosen by hand.
alloy:
  clustering: { enabled: true }
  listenPort: 12346
  listenAddr: "::"
  storage: { hostPath: /mnt/disk1/alloy, maxSize: 20GiB }
controller:
  hostNetwork: true
  hostPID: true
