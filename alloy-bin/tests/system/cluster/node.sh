#!/usr/bin/env bash
# This is the first process of a node. node.py starts it in new namespaces, so its mounts are the node's own.
#
#     node.sh NAME ADDRESS DISK LOGS IMAGES KUBECONFIG HIERARCHY...
set -euo pipefail
name=$1 address=$2 disk=$3 logs=$4 images=$5 kubeconfig=$6
shift 6
cd "$disk"
mkdir lib sysctls
echo "$name" >/proc/sys/kernel/hostname

mount -n -t sysfs -o ro sysfs /sys
mount -n -t tmpfs tmpfs /sys/fs/cgroup
# In a cgroup namespace, a new mount shows only the node's subtree.
for hierarchy in "$@"; do
    mkdir "/sys/fs/cgroup/${hierarchy#name=}"
    mount -n -t cgroup -o "${hierarchy/name=/none,name=}" cgroup "/sys/fs/cgroup/${hierarchy#name=}"
done
mount -n -t tmpfs tmpfs /run
mount -n --bind lib /var/lib
mount -n --bind "$logs" /var/log

# IMPORTANT: These sysctls belong to the whole machine, and the kubelet writes those that differ from the values that it wants.
# So they are read-only here, and files with these values cover them.
for folder in vm kernel fs; do mount -n --bind -o ro "/proc/sys/$folder" "/proc/sys/$folder"; done
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    path=${setting%=*}
    echo "${setting#*=}" >"sysctls/${path##*/}"
    mount -n --bind -o ro "sysctls/${path##*/}" "/proc/sys/$path"
done
# The namespace is private, so this shares mounts only with the pods.
mount -n --make-rshared /

containerd --config containerd.toml &
until ctr version >/dev/null 2>&1; do sleep 0.2; done
for image in "$images"/*.tar; do ctr --namespace k8s.io images import "$image"; done
kubelet --config=kubelet.json --kubeconfig="$kubeconfig" --node-ip="$address" --node-labels="topology.kubernetes.io/zone=zone-of-$name" &
# The zeros keep kube-proxy from setting the machine's limits of connection tracking.
kube-proxy --kubeconfig="$kubeconfig" --cluster-cidr=10.244.0.0/16 --oom-score-adj=0 --conntrack-max-per-core=0 \
    --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 &
# The node ends with the first of its three programs.
wait -n
