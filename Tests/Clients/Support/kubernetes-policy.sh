# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# The part of `kubernetes` that is about NetworkPolicy, and about Services without kube-proxy.
# Pods are called NAMESPACE-ROLE, and tell each client their name and its address.

nine=({red,green,blue}-{db,web,job})
declare -A ip=() # by pod

make_echo_image() {
  local tree=$scratch/echo machine
  cp -a "$scratch/box" "$tree"
  cp "$(command -v socat)" "$tree/bin"
  ldd "$tree/bin/socat" | grep -o '/[^ ]*' | xargs cp -L --parents -t "$tree"
  cat >"$tree/serve" <<'END'
for place in TCP4-LISTEN:80 TCP4-LISTEN:81 UDP4-RECVFROM:80; do
  socat -t 5 $place,fork SYSTEM:'read line; echo $HOSTNAME $SOCAT_PEERADDR' &
done
wait
END
  # ask TCP|UDP:ADDRESS:PORT
  cat >"$tree/ask" <<'END'
echo | busybox timeout 2 socat -t 1.5 - "$1" 2>/dev/null | busybox grep . || echo nobody
END
  # For each address, whether TCP 80, TCP 81 and UDP 80 answer.
  cat >"$tree/row" <<'END'
for to; do for way in TCP:$to:80 TCP:$to:81 UDP:$to:80; do sh /ask $way >/$way & done; done
wait
for to; do
  printf ' '
  for way in TCP:$to:80 TCP:$to:81 UDP:$to:80; do
    read name rest </$way
    if [ $name = nobody ]; then printf .; else printf x; fi
  done
done
END
  "$top/packaging/image" --folder "$tree" echo:1 "$tree.tar" sh /serve >/dev/null
  for machine in a b; do on "$machine" ctr -n k8s.io images import "$tree.tar" >/dev/null; done
}

# add_echo POD NODE [FIRST COMMAND]
add_echo() {
  create - <<END
apiVersion: v1
kind: Pod
metadata: {name: $1, namespace: ${1%-*}, labels: {role: ${1#*-}}}
spec:
  nodeName: $2
  terminationGracePeriodSeconds: 1
  containers:
    - name: echo
      image: "echo:1"
      imagePullPolicy: Never
      command: [sh, -c, "${3:-true}; sh /serve"]
      ports: [{name: admin, containerPort: 81}]
      readinessProbe: {tcpSocket: {port: 81}, periodSeconds: 5}
END
}

await_echo() {
  kube -n "${1%-*}" wait pod "$1" --for condition=Ready --timeout 120s >/dev/null
  ip[$1]=$(kube -n "${1%-*}" get pod "$1" -o 'jsonpath={.status.podIP}')
}

# ask POD|MACHINE TCP|UDP:ADDRESS:PORT
ask() {
  case $1 in
    a | b) on "$1" sh "$scratch/echo/ask" "$2" ;;
    *) kube -n "${1%-*}" exec "$1" -- sh /ask "$2" ;;
  esac
}

# answers WHO CLIENT WAY
answers() { within 40 prints "^$1( |\$)" ask "${@:2}"; }

row_is() {
  local pod all=() found
  for pod in "${nine[@]}"; do all+=("${ip[$pod]}"); done
  found=$(kube -n "${1%-*}" exec "$1" -- sh /row "${all[@]}")
  echo "found$found"
  [[ $found == " $2" ]]
}

add_policies() {
  local head='apiVersion: networking.k8s.io/v1, kind: NetworkPolicy'
  create - <<END
---
{$head, metadata: {name: db, namespace: red}, spec: {
  podSelector: {matchLabels: {role: db}},
  ingress: [
    {from: [podSelector: {matchLabels: {role: web}}], ports: [port: 80, protocol: UDP]},
    {from: [namespaceSelector: {matchLabels: {team: green}}], ports: [port: admin]}]}}
---
{$head, metadata: {name: all, namespace: green}, spec: {
  podSelector: {},
  ingress: [from: [{namespaceSelector: {},
    podSelector: {matchExpressions: [{key: role, operator: NotIn, values: [db, web]}]}}]]}}
---
{$head, metadata: {name: out, namespace: blue}, spec: {
  podSelector: {matchExpressions: [{key: role, operator: In, values: [job, new]}]},
  policyTypes: [Egress],
  egress: [{to: [ipBlock: {cidr: 10.32.0.0/12, except: [${ip[green-web]}/32]}],
    ports: [{protocol: UDP, port: 80}, port: admin]}]}}
END
}

# add_service POD NUMBER [MORE OF ITS SPEC]: at 10.96.0.NUMBER, and at the node port 300NUMBER.
add_service() {
  create - <<END
apiVersion: v1
kind: Service
metadata: {name: s$2, namespace: ${1%-*}}
spec:
  type: NodePort
  clusterIP: 10.96.0.$2
  selector: {role: ${1#*-}}
  ports:
    - {name: tcp, port: 8, targetPort: 80, nodePort: 300$2}
    - {name: udp, port: 8, targetPort: 80, nodePort: 300$2, protocol: UDP}
  ${3:-}
END
}

try_policies() {
  local space index pod row nodes=(a b)
  say "nine pods in three namespaces reach each other as their policies say"
  make_echo_image
  for space in red green blue; do
    kube create namespace "$space" >/dev/null
    kube label namespace "$space" "team=$space" >/dev/null
    within 30 kube -n "$space" get serviceaccount default
  done
  for index in "${!nine[@]}"; do add_echo "${nine[index]}" "${nodes[index % 2]}"; done
  for pod in "${nine[@]}"; do await_echo "$pod"; done
  within 40 row_is blue-job 'xxx xxx xxx xxx xxx xxx xxx xxx xxx'
  add_policies
  while read -r -u 3 pod row; do within 30 row_is "$pod" "$row"; done 3<<END
red-db    xxx xxx xxx ... ... ... xxx xxx xxx
red-web   x.x xxx xxx ... ... ... xxx xxx xxx
red-job   ... xxx xxx xxx xxx xxx xxx xxx xxx
green-db  .x. xxx xxx xxx ... ... xxx xxx xxx
green-web .x. xxx xxx ... xxx ... xxx xxx xxx
green-job .x. xxx xxx xxx xxx xxx xxx xxx xxx
blue-db   ... xxx xxx ... ... ... xxx xxx xxx
blue-web  ... xxx xxx ... ... ... xxx xxx xxx
blue-job  ... .xx .xx .xx ... .xx .xx .xx xxx
END
  say "a pod's own node reaches it, and no other"
  answers red-db a "TCP:${ip[red-db]}:80"
  expect nobody ask b "TCP:${ip[red-db]}:80"
  say "a new pod's first connections are already decided by its labels"
  add_echo blue-new b "sh /row ${ip[red-web]}; echo"
  await_echo blue-new
  expect '^ \.xx$' kube -n blue logs blue-new
  say "labels of pods and of namespaces count as they change"
  kube -n red label pod red-job role=web --overwrite >/dev/null
  kube label namespace green team- >/dev/null
  answers red-db red-job "TCP:${ip[red-db]}:80"
  answers nobody green-db "TCP:${ip[red-db]}:81"
  kube -n red label pod red-job role=job --overwrite >/dev/null
  answers nobody red-job "TCP:${ip[red-db]}:80"
  add_service red-db 81
  try_policy_through_service
  try_policy_commands
}

try_policy_commands() {
  local name
  say "weft explains a connection, and reads what kubectl prints"
  expect 'red/db ingress\[0\]' on a weft policy test red/red-web red/red-db 80
  expect 'egress isolated by blue/out' on b weft policy test blue/blue-job red/red-web 80
  kube get networkpolicies -A -o yaml | on a weft policy apply - >/dev/null
  for name in red/db green/all blue/out; do on a weft policy rm "$name" >/dev/null; done
  say "a weftd that was killed keeps its policies, and hears what has changed meanwhile"
  on a kill -KILL "$(on a pgrep -x weftd)"
  kube label namespace green team=green >/dev/null
  answers red-db green-db "TCP:${ip[red-db]}:81"
  expect nobody ask red-job "TCP:${ip[red-db]}:80"
}

try_policy_through_service() {
  local way pod
  say "a cluster IP shows its client, and is no way round a policy"
  for way in {TCP,UDP}:10.96.0.81:8; do answers "red-db ${ip[red-web]}" red-web "$way"; done
  for pod in red-job blue-web; do
    for way in {TCP,UDP}:10.96.0.81:8 "TCP:${address[b]}:30081"; do
      expect nobody ask "$pod" "$way"
    done
  done
  # The client counts, and not the node that passes it on, which is red-db's own.
  expect nobody ask blue-web "TCP:${address[a]}:30081"
}

try_without_proxy() {
  local client way
  say "kube-proxy is left out"
  replace_proxy a b
  try_policy_through_service
  say "a Service answers pods, its own pod and nodes, also at node ports and an external address"
  add_service blue-web 82 'externalIPs: [10.96.0.200]'
  for client in red-db red-web blue-web a b; do
    for way in {TCP,UDP}:{10.96.0.82:8,"${address[a]}":30082} TCP:10.96.0.200:8; do
      answers blue-web "$client" "$way"
    done
  done
  say "pods reach the API server, which is outside of the overlay"
  for client in red-db red-web; do
    within 20 prints '400' kube -n red exec "$client" -- busybox timeout 3 wget -O - 10.96.0.1:443
  done
  say "a local Service answers only where its pod is, and shows the client"
  add_service blue-web 83 'externalTrafficPolicy: Local'
  answers "blue-web ${address[a]}" a "TCP:${address[b]}:30083"
  expect nobody ask b "TCP:${address[a]}:30083"
  say "endpoints come and go, and so do Services and policies"
  kube -n blue label pod blue-db role=web --overwrite >/dev/null
  answers blue-db red-db TCP:10.96.0.82:8
  kube -n blue delete pod blue-web >/dev/null
  for client in red-db red-db a a; do expect blue-db ask "$client" TCP:10.96.0.82:8; done
  kube -n blue delete service s82 >/dev/null
  for client in red-db a; do answers nobody "$client" TCP:10.96.0.82:8; done
  kube -n red delete networkpolicy db >/dev/null
  answers red-db red-job TCP:10.96.0.81:8
}
