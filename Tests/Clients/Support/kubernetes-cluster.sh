# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# Kubernetes on the machines of cni.sh, with its control plane on a.

# By machine, its address of IPv6; with any the cluster is dual-stack.
declare -A ipv6=()

proxy_mode=iptables # of the kube-proxy that start_node starts

# make_weft_image: the image that start_node imports; of a release build, the one that ships.
make_weft_image() {
  local options=()
  if [[ $("$programs/weftd" --version) == *'quick build'* ]]; then options=(--for-tests); fi
  WEFT_BIN_DIR=$programs "$top/packaging/image" "${options[@]}" "$scratch/weft.tar"
}

# also TEXT: the second of a list of both families, in a cluster that has both.
also() { echo "${ipv6[*]:+,$1}"; }

kube() { on a kubectl --kubeconfig "$scratch/admin" --cache-dir "$scratch/cache" "$@"; }
system() { kube -n kube-system "$@"; }
create() { kube create --validate=false -f "$1" >/dev/null; }
address_of() { kube get pod "$1" -o 'jsonpath={.status.podIP}'; }
rolled_out() { system rollout status daemonset/weft --timeout 280s >/dev/null; }

certify() {
  openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj "/CN=$1" -keyout "$scratch/$1.key" \
    -addext "subjectAltName=IP:${address[a]},IP:10.96.0.1" -out "$scratch/$1.crt" 2>/dev/null
}

service_range=10.96.0.0/24

start_api_server() {
  local key=$scratch/server.key
  start a kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "${address[a]}" \
    --tls-cert-file "$scratch/server.crt" --tls-private-key-file "$key" \
    --service-account-issuer weft --service-account-signing-key-file "$key" \
    --service-account-key-file "$key" \
    --service-cluster-ip-range "$service_range$(also fd00:96::/112)" \
    --token-auth-file "$scratch/tokens" --authorization-mode RBAC --allow-privileged \
    --kubelet-preferred-address-types InternalIP
  within 180 kube get --raw /readyz
}

# The API server of a new cluster, without controllers.
begin_api_server() {
  token=$(openssl rand -hex 16)
  certify server
  echo "$token,admin,admin,system:masters" >"$scratch/tokens"
  cat >"$scratch/admin" <<END
apiVersion: v1
kind: Config
current-context: it
contexts: [{name: it, context: {cluster: it, user: it}}]
users: [{name: it, user: {token: "$token"}}]
clusters:
  - name: it
    cluster: {server: "https://${address[a]}:6443", certificate-authority: server.crt}
END
  start_stored_cluster
}

start_stored_cluster() {
  start a etcd --data-dir /var/lib/etcd --unsafe-no-fsync \
    --listen-peer-urls http://127.0.0.1:2380 \
    --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
  start_api_server
}

start_control_plane() {
  begin_api_server
  start_controllers
}

start_controllers() {
  local options=(--kubeconfig "$scratch/admin" --leader-elect=false --secure-port 0)
  start a kube-controller-manager "${options[@]}" --root-ca-file "$scratch/server.crt" \
    --service-account-private-key-file "$scratch/server.key" --flex-volume-plugin-dir /run/volumes
  start a kube-scheduler "${options[@]}"
}

# A kubelet wants settings that hold for the whole kernel. It is shown files that say so instead,
# and is told to change none.
pretend_kernel_settings() {
  local setting
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" >"$scratch/$1/${setting##*/}"
    on "$1" mount --bind "$scratch/$1/${setting##*/}" "/proc/sys/${setting%=*}"
  done
}

start_kubelet() {
  local options=(--container-runtime-endpoint unix:///run/containerd/containerd.sock)
  # Until 1.24 it would look for Docker.
  if [[ $(on "$1" kubelet --version) =~ v1\.2[0-3]\. ]]; then
    options+=(--container-runtime remote)
  fi
  start_containerd "$1"
  on "$1" ctr -n k8s.io images import "$scratch/weft.tar" >/dev/null
  on "$1" ip route add 10.96.0.0/24 dev eth0
  pretend_kernel_settings "$1"
  cat >"$scratch/$1/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupRoot: /$group-$1
enforceNodeAllocatable: []
evictionHard: {memory.available: 1Mi}
failSwapOn: false
imageGCHighThresholdPercent: 100
protectKernelDefaults: true
volumePluginDir: /run/volumes
END
  start "$1" kubelet --config "$scratch/$1/kubelet.yaml" --kubeconfig "$scratch/admin" \
    --node-ip "${address[$1]}$(also "${ipv6[$1]-}")" "${options[@]}"
}

start_node() {
  start_kubelet "$1"
  start_proxy "$1"
}

start_proxy() {
  within 120 kube get node "$1"
  start "$1" kube-proxy --kubeconfig "$scratch/admin" --proxy-mode "$proxy_mode" \
    --cluster-cidr "10.32.0.0/12$(also fd00:77::a20:0/108)" --conntrack-max-per-core 0
}

# add_pod NAME NODE
add_pod() {
  create - <<END
apiVersion: v1
kind: Pod
metadata: {name: $1, labels: {app: $1}}
spec:
  nodeName: $2
  terminationGracePeriodSeconds: 1
  containers: [{name: box, image: "box:1", imagePullPolicy: Never, command: [httpd, -f]}]
END
  kube wait pod "$1" --for condition=Ready --timeout 120s >/dev/null
}

# replace_proxy NODE...: all of them.
replace_proxy() {
  local machine
  for machine; do
    end "$machine" kube-proxy KILL
    on "$machine" kube-proxy --cleanup >/dev/null 2>&1 || true
    if on "$machine" sh -c 'iptables -t nat -S; ip6tables -t nat -S' | grep KUBE-SVC; then
      fail "kube-proxy's rules stay"
    fi
  done
  system patch configmap weft -p "data: {WEFT_REPLACE_KUBE_PROXY: 'true',
    KUBERNETES_SERVICE_HOST: ${address[a]}, KUBERNETES_SERVICE_PORT: '6443'}" >/dev/null
  system rollout restart daemonset/weft >/dev/null
  rolled_out
}
