# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# The part of `kubernetes` that is about what an operator sees and does.

chart() {
  on a helm --kubeconfig "$scratch/admin" -n kube-system "$1" weft "${@:2}" --wait --timeout 280s
}

# condition_of NODE
condition_of() {
  kube get node "$1" -o json |
    jq -r '.status.conditions[] | select(.type == "NetworkUnavailable") | "\(.status) \(.reason)"'
}

# pod_of NODE PATH
pod_of() {
  system get pods -l app.kubernetes.io/name=weft --field-selector "spec.nodeName=$1" \
    -o "jsonpath={.items[0]$2}"
}

# Needs the account of try_credentials.
try_busy_server() {
  local log=$scratch/a-weft-kube.log own=$scratch/server
  say "weft-kube leaves a server alone that says Retry-After"
  printf '%s\r\n' 'HTTP/1.1 429 Busy' 'Retry-After: 300' 'Content-Length: 0' '' >"$scratch/busy"
  start a socat "OPENSSL-LISTEN:6444,fork,verify=0,cert=$own.crt,key=$own.key" \
    "SYSTEM:cat $scratch/busy; sleep 5"
  KUBERNETES_SERVICE_HOST=${address[a]} KUBERNETES_SERVICE_PORT=6444 WEFT_NODE_NAME=a \
    WEFT_ACCOUNT_DIR=$scratch/account start a weft-kube follow
  within 60 grep 'returned 429' "$log"
  sleep 5
  expect '^1$' grep -c 'returned 429' "$log"
  end a weft-kube KILL
  end a socat KILL
}

# Needs the pods far, on a, and web, on b, and the Service web.
try_names() {
  local targets
  say "pods and Services are called by their names"
  expect 'default/web +[0-9a-f:]{17} 10\.' on b weft ps default/web
  expect "default/web +10.96.0.80 .* 80:[0-9]+/TCP +$(address_of web):80 default/web" \
    on a weft service ls
  expect '\(default/far\) .*:80 \(default/web\) +admitted' \
    on a weft policy test default/far service/default/web 80
  kube exec far -- sh -c 'for _ in 1 2 3 4 5 6 7 8; do wget -q -O - 10.96.0.80; sleep 1; done' \
    >/dev/null &
  within 20 prints '\(default/far\).*default/far > Service default/web.*replica .*\(default/web\)' \
    on a weft trace --port default/far --count 20 --seconds 3
  wait $!
  say "the Service weft-metrics leads to the metrics of each node"
  targets=$(system get endpointslices -l kubernetes.io/service-name=weft-metrics -o json |
    jq -r '[.items[] | "\(.endpoints[].addresses[0]):\(.ports[0].port)"] | sort | join(" ")')
  [[ $targets == "${address[a]}:6782 ${address[b]}:6782" ]] || fail "it leads to '$targets'"
  expect 'pod_namespace="default",pod_name="web".*service_name="web"\} 1' \
    on a curl -fsS "${address[b]}:6782/metrics"
  expect 404 on a curl -fsS -X PUT "${address[b]}:6782/kubernetes"
}

try_probes() {
  say "a weftd that hangs makes its node unavailable and its pod unready, and is restarted"
  on b kill -STOP "$(on b pgrep -x weftd)"
  within 120 prints False pod_of b '.status.conditions[?(@.type=="Ready")].status'
  within 120 prints 'True WeftIsDown' condition_of b
  within 180 prints '^[1-9]' pod_of b '.status.containerStatuses[?(@.name=="weftd")].restartCount'
  within 120 prints 'False WeftIsUp' condition_of b
  rolled_out
  within 30 kube exec far -- ping -c 1 -W 1 "$(address_of web)"
}

# What is there of Weft on a node.
remains() {
  on "$1" sh -c 'find /etc/cni/net.d /opt/cni/bin -name "*weft*"
    find /var/lib/weft /var/lib/weft-keys /run/weft -mindepth 1
    { ip -o link; nft list ruleset 2>&1; tc filter show dev eth0 ingress; } | grep -i weft'
}

try_removal() {
  say "the chart takes Weft off the node"
  expect weft0 remains a
  remove_chart
}

remove_chart() {
  chart upgrade "$top/charts/weft" --reuse-values --set remove=true >/dev/null
  rolled_out
  chart uninstall >/dev/null
  expect '^$' remains a
  expect '^$' condition_of a
}
