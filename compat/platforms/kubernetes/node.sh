#!/bin/sh
# node.sh CNI_PLUGINS CGROUP IMAGE...: starts a Kubernetes cluster of one node in the background, with local volumes.
# It is meant for a Machine (compat/platforms/docker_engine/machine.py), whose /run, /etc, /var/lib and network are its own.
set -eu
plugins=$1 cgroup=$2
shift 2
[ "$(hostname)" = node ] || { echo 'this is not a machine of the tests'; exit 1; }
mkdir -p /var/lib/cluster /var/lib/log /etc/cni/net.d /run/.kube
mount --bind /var/lib/log /var/log
cd /var/lib/cluster
start() { "$@" >"/var/log/$1.log" 2>&1 & }

# The kubelet sets these for the whole kernel, unless they have its values. It gets files that do.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p .)
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done

ip link set lo up
ip link add cni0 type bridge
ip address add 10.244.0.1/24 dev cni0
ip link set cni0 up
ip route add 10.96.0.0/24 dev cni0
cat >/etc/cni/net.d/pods.conflist <<EOF
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
EOF
cat >containerd.toml <<EOF
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:latest"
restrict_oom_score_adj = true
cni.bin_dir = "$plugins"
EOF
cat >/run/.kube/config <<EOF
{apiVersion: v1, kind: Config, current-context: it, contexts: [{name: it, context: {cluster: it, user: it}}],
 clusters: [{name: it, cluster: {server: "https://10.244.0.1:6443", certificate-authority: $PWD/apiserver.crt}}],
 users: [{name: it, user: {token: admin}}]}
EOF
cat >kubelet.yaml <<EOF
---
{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, address: 127.0.0.1, protectKernelDefaults: true,
 authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}, authorization: {mode: AlwaysAllow},
 cgroupRoot: /$cgroup, failSwapOn: false, localStorageCapacityIsolation: false, evictionHard: {memory.available: 1Mi},
 imageGCHighThresholdPercent: 100, volumePluginDir: $PWD/plugins, clusterDNS: [10.244.0.1], clusterDomain: cluster.local,
 resolvConf: "", oomScoreAdj: 0}
EOF
echo admin,admin,admin,system:masters >tokens.csv
openssl genrsa -out accounts.key 2048
for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/*; do
  [ ! -e "$hierarchy/cgroup.procs" ] || { mkdir -p "$hierarchy/$cgroup"; [ "$hierarchy" != /sys/fs/cgroup ] || break; }
done
for limit in /sys/fs/cgroup/cpuset/cpuset.cpus /sys/fs/cgroup/cpuset/cpuset.mems; do
  [ ! -e $limit ] || cat $limit >"/sys/fs/cgroup/cpuset/$cgroup/${limit##*/}"
done

start containerd --config=containerd.toml
start etcd
start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=. --advertise-address=10.244.0.1 \
  --token-auth-file=tokens.csv --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer=https://node \
  --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key \
  --kubelet-preferred-address-types=Hostname --watch-cache=false # the cache needs a newer etcd
echo '127.0.0.1 localhost node' >/run/hosts
mount --bind /run/hosts /etc/hosts
until kubectl get --raw=/readyz >/dev/null 2>&1; do sleep 1; done
for image; do ctr --namespace=k8s.io images import "$image"; done
config=--kubeconfig=/run/.kube/config
start kube-controller-manager $config --leader-elect=false --flex-volume-plugin-dir=plugins
start kube-scheduler $config --leader-elect=false
start kube-proxy $config --bind-address=10.244.0.1 --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
start kubelet $config --config=kubelet.yaml --node-ip=10.244.0.1

# Five of the manifest's size, and three larger ones.
for number in 0 1 2 3 4 5 6 7; do
  mkdir volume$number
  kubectl create --filename=- <<EOF
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume$number}
spec: {capacity: {storage: $((number < 5 ? 10 : 20))Gi}, accessModes: [ReadWriteOnce], local: {path: $PWD/volume$number}, nodeAffinity: {required:
  {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node]}]}]}}}
EOF
done

# In place of CoreDNS: the headless service resolves to those of its endpoints that count as ready.
mkdir names
start dnsmasq --keep-in-foreground --no-resolv --no-hosts --hostsdir="$PWD/names" --local=/#/ --user=root
ready='{range .items[*].endpoints[?(@.conditions.ready==true)]}{.addresses[0]} pyconsul-servers.default.svc.cluster.local{"\n"}{end}'
while sleep 2; do
  kubectl get endpointslices --selector=kubernetes.io/service-name=pyconsul-servers --output=jsonpath="$ready" >names.new || continue
  cmp -s names.new names/hosts || { cp names.new names/hosts; kill -HUP "$(cat /run/dnsmasq.pid)"; }
done >/var/log/names.log 2>&1 &
