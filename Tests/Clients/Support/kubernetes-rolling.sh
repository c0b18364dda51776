# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# The part of `kubernetes` that rolls the DaemonSet under new connections to a Service under a
# policy. The pods `far` and `web` are on different nodes, and the mesh has a password.

# shellcheck source=Tests/Clients/Support/flows.sh
source Tests/Clients/Support/flows.sh

namespace_of() {
  local node path
  node=$(kube get pod "$1" -o 'jsonpath={.spec.nodeName}')
  path=$(api "$node" /attachments | jq -er --arg own "$(address_of "$1")/" \
    '.. | objects | select(.netns? and any(.addresses[]; startswith($own))) | .netns')
  echo "/proc/${first[$node]}/root${path#/var}"
}

in_pod() { nsenter "--net=$(namespace_of "$1")" "${@:2}"; }
weft_pods() { system get pods -l app.kubernetes.io/name=weft --no-headers; }
has_two_pods() { (($(weft_pods | wc -l) == 2)); }

roll() {
  system rollout restart daemonset/weft >/dev/null
  rolled_out
  within 120 has_two_pods
}

# roll_under_traffic PATTERN: no connection fails, and with the pattern `.` no frame is lost.
roll_under_traffic() {
  local image
  within 120 in_pod far nc -z -w 1 10.96.0.90 8080
  begin_flow connects far connects 10.96.0.90 8080 50
  begin_flow stream far stream 10.96.0.90 8080
  await_flows
  roll
  image=$(system get daemonset/weft -o 'jsonpath={.spec.template.spec.containers[0].image}')
  system set image daemonset/weft '*=weft:none' >/dev/null
  within 60 prints ErrImageNeverPull weft_pods
  sleep 10
  system set image daemonset/weft "*=$image" >/dev/null
  rolled_out
  within 120 has_two_pods
  end_flows "$1"
  ! in_pod far nc -z -w 1 "$(address_of web)" 80 || fail "what a policy refused passes"
}

# The new weftd is killed whenever it has taken over: the old pods stay, and the rollout waits.
roll_to_failure() {
  local old node process kills=0 since
  local -A serving
  old=$(weft_pods | cut -d ' ' -f 1)
  for node in a b; do serving[$node]=$(on $node pgrep -x weftd); done
  begin_flow stream far stream 10.96.0.90 8080
  await_flows
  system rollout restart daemonset/weft >/dev/null
  kill_successors() {
    for node in a b; do
      for process in $({ on $node pgrep -x weftd || true; } | sed "/^${serving[$node]}$/d"); do
        on $node test -e "/proc/$process/root/run/probes/weftd" || continue
        on $node kill -KILL "$process" && kills=$((kills + 1))
      done
    done
    ((kills > 0))
  }
  within 120 kill_successors
  # Longer than an unready pod takes to be noticed.
  for ((since = SECONDS; SECONDS < since + 50; )); do kill_successors && sleep 0.2; done
  expect '^2$' grep -cFf <(echo "$old") <(weft_pods | grep '2/2 *Running *0 ')
  (($(weft_pods | wc -l) == 3)) || fail "the rollout has gone on: $(weft_pods)"
  within 30 in_pod far nc -z -w 1 10.96.0.90 8080
  end_flows .
  roll
}

try_rolling() {
  local server password
  serve web 8080
  server=$!
  kube expose pod web --name rolled --port 8080 --cluster-ip 10.96.0.90 >/dev/null
  create - <<END
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: rolled}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{ports: [{port: 8080}]}]}
END
  say "the DaemonSet is rolled, and given an image that does not exist: encrypted"
  roll_under_traffic '^$'
  say "the same in clear"
  password=$(system get secret weft -o 'jsonpath={.data.password}' | base64 -d)
  system delete secret weft >/dev/null
  on a rm /var/lib/weft/weft.db.closed
  on b rm /var/lib/weft/weft.db.closed
  roll
  roll_under_traffic .
  say "a weftd that fails after it has taken over stops the rollout"
  roll_to_failure
  kill "$server"
  kube delete networkpolicy/rolled service/rolled >/dev/null
  system create secret generic weft --from-literal "password=$password" >/dev/null
  roll
}
