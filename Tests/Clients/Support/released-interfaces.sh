# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2016
#
# For Tests/Clients/released: lists the interfaces of the programs, one fact on each line.

list_commands() {
  local program
  for program in weft weftd pktbench; do "$program" --experimental-dump-help; done | jq -r '
    def repeats: if .isRepeating then "..." else "" end;
    def facts($form): $form, "\($form) \(.allValues[]?)",
      (select(.isOptional | not) | "\($form) required");
    def lines($name):
      $name,
      ([.arguments[]? | select(.shouldDisplay)]
        | (map(select(.kind == "positional")) | to_entries[] | (.key + 1) as $place | .value
            | facts("\($name) <\($place)>\(repeats)")),
          (.[] | (if .kind == "option" then " <value>\(repeats)" else "" end) as $value
            | facts(.names[]?
              | "\($name) \(if .kind == "long" then "--" else "-" end)\(.name)\($value)"))),
      (.discussion // "" | split("EXIT ")[1] // empty | split("\n\n")[0]
        | scan("\n *([0-9]+) ")[0] | "\($name) exits with \(.)"),
      (.subcommands[]? | lines("\($name) \(.commandName)"), "\($name) \(.aliases[]?)");
    .command | lines(.commandName)'
}

# list_keys PAGE: the page is generated from the keys' declarations, and a test keeps it current.
list_keys() {
  awk -F ' [|] ' '
    /^## `/ { section = $0; gsub(/[][#` ]/, "", section); section = section "." }
    /^\| `/ {
      gsub(/[|` ]/, "", $1)
      print section $1
      if ($3 ~ /^[*]*required/) print section $1 " required"
      if ($4 ~ / like /) next
      count = split($4, parts, "\"")
      for (i = 2; i < count; i += 2) print section $1 " = \"" parts[i] "\""
    }' "$1"
}

api() { curl -sS -m 60 --unix-socket "/run/$host.sock" -X "$1" "weft$2" "${@:3}"; }

# The daemon lists its paths in the response to an unknown path.
list_paths() {
  local path methods method
  for path in $(api GET /lost | jq -r '.accepted | gsub("{[a-z]+}"; "_") | gsub(","; "")'); do
    methods=$(api OPTIONS "$path" -o /dev/null -w '%header{allow}')
    for method in ${methods//,/}; do echo "$method $path"; done
  done
}

list_metrics() {
  api GET /metrics | jq -Rr '(scan("^# TYPE (.*)")[0]),
    (scan("^(\\w+)[{](.*)") | "\(.[0]){\(.[1] | scan("(\\w+)=\"")[0])}")'
}

# The layout of the BPF maps that a successor reads, by the kernel's type information.
list_maps() {
  local program map name btf
  program=$(on "$host" tc filter show dev weft0-sw ingress | grep -oP ' id \K[0-9]+') || return 0
  for map in $(bpftool -j prog show id "$program" | jq '.map_ids[]'); do
    bpftool -j map show id "$map"
  done | jq -r '"\(.name) \(.type), key \(.bytes_key), value \(.bytes_value)"' |
    grep -E '^(lease_2|interfaces|ports|stations|guesses|ways|ipv6_ways|connections\w*) '
  btf=$(bpftool -j prog show id "$program" | jq '.btf_id')
  name='^cprograms_(lease|port|station|guess|path|ipv6_path|connection)$'
  bpftool -j btf dump id "$btf" | jq -r --arg name "$name" '.types[] | select(.name | test($name))
    | .name as $type | .members[]? | "\($type).\(.name) at bit \(.bits_offset)"'
}

# list_fields TITLE: the fields of /run/output with their types, if that file is JSON.
list_fields() {
  jq -r --arg title "$1" 'tostream | select(length == 2 and (.[1] | scalars) != null)
    | "\($title): \(.[0] | map(if type == "number" then "[]" else ".\(.)" end) | join(""))"
      + " \(.[1] | type)"' /run/output 2>/dev/null || true
}

# request METHOD PATH [BODY]
request() {
  local status
  status=$(api "$1" "$2" ${3:+-d "$3"} -H 'Accept: application/json' -o /run/output \
    -w '%{http_code}')
  echo "$*: status $status"
  list_fields "$1 $2"
}

run_weft() {
  local code=0
  on "$host" weft "$@" >/run/output 2>/dev/null || code=$?
  echo "weft $*: exit code $code"
  if [[ $* == *--json* ]]; then list_fields "weft $*"; fi
}

# run_cni COMMAND NAMESPACE: without a namespace, weft-cni depends on its stored record.
run_cni() {
  CNI_COMMAND=$1 CNI_CONTAINERID=pod CNI_NETNS=$2 CNI_IFNAME=eth0 CNI_PATH=/run \
    on "$host" weft-cni >/run/output \
    <<<'{"cniVersion": "1.0.0", "name": "weft", "type": "weft-cni", "socket": "/run/1.sock"}'
  list_fields "weft-cni $1"
}

# Gives the host containers, names, labels, a policy and services.
populate() {
  local name
  for name in web db pod; do ip netns add "$name"; done
  request POST /expose '{"hostname":"gate"}'
  request POST /attachments '{"netns":"/run/netns/web","labels":{"app":"web"},"names":["web"]}'
  run_weft attach --json --netns db 10.32.7.1/12
  run_cni ADD /run/netns/pod
  request POST /labels '{"container":"db","labels":{"app":"db"}}'
  request POST /names '{"hostname":"printer","addresses":["192.0.2.7"]}'
  request POST /balancing '{"hostname":"printer","balancing":"round-robin"}'
  request POST /policies "$(jq -nc '{apiVersion: "networking.k8s.io/v1", kind: "NetworkPolicy",
    metadata: {name: "db"}, spec: {podSelector: {matchLabels: {app: "db"}},
    ingress: [{from: [{podSelector: {matchLabels: {app: "web"}}}]}]}}')"
  request POST /cluster/services \
    '{"name":"front","ports":["80:8080"],"replicas":["app=web"],"publish":["8000:80"]}'
  request POST /services \
    '{"name":"shop","direction":"export","transport":"tcp","port":2211,"target":"web:80"}'
}

query_everything() {
  local path topic pinger
  ip netns exec web ping -q -i 0.05 -w 120 10.32.7.1 >/dev/null &
  pinger=$!
  eventually on web ping -c 1 -W 1 10.32.7.2
  on pod ping -c 2 -i 0.1 -W 0.2 10.32.7.1 >/dev/null || true
  eventually prints refused_frames_total. api GET /metrics
  on 2 socat - TCP:192.0.2.1:6783 <<<'not the mesh protocol' &>/dev/null || true
  eventually prints sessions_refused_total api GET /metrics
  request POST /trace '{"count":4,"port":"web"}'
  request POST /policies/test '{"from":"web","to":"db","port":"80"}'
  for path in /attachments{,/host} /services /cluster/services{,/front} /policies /names/web \
    /status{,/macs,/connections,/peers,/targets,/ipam,/dns} /report /ip /name; do
    request GET "$path"
  done
  for topic in status 'status '{macs,connections,peers,targets,ipam,dns} ps version doctor \
    'policy ls' 'service ls' 'policy test 10.32.7.2 db 80'; do
    # Whether the doctor finds a problem depends on the machine.
    # shellcheck disable=SC2086
    run_weft $topic --json | grep -vE '^weft doctor.*(exit code|advice)'
  done
  if has_command flows; then
    request PUT /flows/recording >/dev/null
    eventually prints '"protocol":"icmp"' api GET '/flows?name=db'
    request GET '/flows?name=db'
    request GET '/flows/summary?name=db'
    request POST /diagnosis '{"from":"10.32.7.2","to":"db","port":"80"}'
    request POST /captures '{"ports":["web"]}'
  fi
  if has_command discovery; then
    run_weft service import nas 192.0.2.7 --json
    eventually prints '10\.' api GET /names/nas
    eventually prints '"mtu":[0-9]+,"round_trip_ms"' api GET /status/paths
    for path in /imports /discovery /status/paths; do request GET "$path"; done
    request DELETE /imports/nas
  fi
  if has_command limit; then
    request GET /attachments/all
    run_weft ps --all --json
    request POST /cluster/services '{"name":"wide","ports":["7000-7009"],"reset":"failing"}'
    request DELETE /cluster/services/wide
  fi
  if has_command check; then declare_and_reload; fi
  kill "$pinger"
}

declare_and_reload() {
  mkdir /run/1.d
  echo 'service = [{ name = "listed", port = "none" }]' >/run/1.d/listed.toml
  run_weft check --json /run/1.toml
  echo 'service = [{ name = "listed", port = 80, replica = "app=web" }]' >/run/1.d/listed.toml
  run_weft reload --dry-run --json
  request GET /reload
  run_weft reload --json
  request GET /reload/progress
  eventually prints '"weight"' api GET /cluster/services/listed
  request GET /cluster/services/listed
  run_weft wait
  rm -r /run/1.d
  request POST /reload
  eventually prints 'status 404' request GET /cluster/services/listed
}

remove_everything() {
  request PUT /services/shop '{"target":"web:81"}'
  request DELETE /services/shop
  request DELETE /cluster/services/front
  request DELETE /policies/default/db
  request DELETE /names '{"hostname":"printer","addresses":["192.0.2.7"]}'
  request DELETE /attachments '{"netns":"/run/netns/web"}'
  request DELETE /expose '{}'
  run_weft detach --json --netns db
}

make_mistakes() {
  request POST /attachments '{"netns":"/run/netns/web","mac":"wrong"}'
  request POST /attachments '{"netns":"/run/netns/absent"}'
  request DELETE /services/absent
  run_weft detach --netns absent
  run_weft status --no-such-flag
  run_weft status --socket /run/absent.sock
}

remove_hosts() {
  ip link delete to1
  ip -all netns delete
  rm -rf /run/1.db* /run/1.sock*
}

# record_interfaces PAGE: writes the lists into $record. PAGE is the reference of the keys.
record_interfaces() {
  local host=1 list password='password_file = "/run/password"'
  list_commands >"$record/commands.txt"
  list_keys "$1" >"$record/configuration.txt"
  (umask 077 && cat /proc/sys/kernel/random/uuid >/run/password)
  start_host 2 automatic "$password"
  start_host 1 automatic "$password" 'peers = ["192.0.2.2"]' \
    '[[vtep]]' 'address = "192.0.2.9"' 'vni = 7'
  eventually prints established api GET /status/connections
  ip netns add far
  on 2 weft attach --netns far 10.32.7.2/12 >/dev/null
  {
    populate
    query_everything
    list_paths >"$record/paths.txt"
    list_metrics >"$record/metrics.txt"
    list_maps >"$record/maps.txt"
    remove_everything
    make_mistakes
  } >"$record/responses.txt"
  stop_host 1
  stop_host 2
  remove_hosts
  for list in "$record"/*.txt; do
    if [[ -s $list ]]; then sort -u -o "$list" "$list"; else rm "$list"; fi
  done
}
