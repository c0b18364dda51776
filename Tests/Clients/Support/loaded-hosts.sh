# SPDX-License-Identifier: Apache-2.0
#
# Streams and numbered datagrams between the containers of the machines a, b and c of hosts.sh.
# shellcheck shell=bash disable=SC2034,SC2154 # variables are shared with the calling script
# shellcheck disable=SC2016 # quoted variables are expanded on the hosts

environment=(-i PATH=/run/programs:/usr/sbin:/usr/bin SWIFT_BACKTRACE=enable=no)
declare -A address=() # by container; a1 and a2 are on host a
sender=(python3 -S Tests/Clients/Support/numbered_datagrams.py)
port=5200 # of the latest iperf3 server
pause=0.1

more_logs() {
  local host
  for host in a b c; do on "$host" sh -c 'tail -n 12 /var/lib/weft/weftd.log; weft status'; done
}

# inside CONTAINER COMMAND...
inside() { on "${1%?}" ip netns exec "$@"; }

namespace_of() { printf "%s/run/netns/%s" "/proc/${first[${1%?}]}/root" "$1"; }

daemon_of() { pgrep --ns "${first[$1]}" --nslist pid --exact weftd; }

# has_path HOST HOST KIND
has_path() {
  on "$1" weft status --json |
    jq -e ".mesh.paths[] | select(.peer.nickname == \"host-$2\") | ., .path.kind == \"$3\""
}

# A connection may begin with ESP, and its move to sleeve could reorder frames.
uses_sleeve() {
  on "$1" weft status connections --json |
    jq -e 'map(select(.state == "established").overlay) | ., index("fastdp") == null'
}

# Host a relays between b and c. Each host has two containers, and one core for its only worker.
begin_pinned_cluster() {
  local host name cores
  read -ra cores < <(python3 -Sc 'import os; print(*os.sched_getaffinity(0))')
  make_lan a b c
  on switch sysctl -qe net.bridge.bridge-nf-call-iptables=0
  for host in a b c; do quietly on "$host" ethtool -K eth0 tx on tso on gso on; done
  quietly on a taskset -c "${cores[0]}" weft init
  for host in b c; do
    on switch bridge link set dev "to-$host" isolated on
    on a weft invite --address 192.0.2.1 2>/dev/null >"$scratch/token"
    quietly on "$host" taskset -c "${cores[-1]}" weft join <"$scratch/token"
  done
  for name in {a,b,c}{1,2}; do
    address[$name]=$(on "${name%?}" sh -ec 'ip netns add "$0"; weft attach --netns "$0"' "$name")
  done
  for host in b c; do
    eventually has_path a "$host" direct
    eventually has_path "$host" a direct
  done
  for name in a1:b1 a1:c1 b1:c1 a2:b2 a2:c2 b2:c2; do
    eventually inside "${name%:*}" ping -c 1 -W 1 -s 1300 "${address[${name#*:}]}"
  done
  eventually has_path b c relayed
  for host in a b c; do eventually uses_sleeve "$host"; done
}

expect_health() {
  local host
  for host in a b c; do
    expect '^\[\]$' jq -c .problems <(on "$host" weft status --json)
    eventually prints 'weft_frames_balanced 1' metrics_of "$host"
  done
}

# ip_counter CONTAINER NAME
ip_counter() { inside "$1" nstat -asz "IpExt$2" | awk 'NR == 2 { print $2 }'; }

# exceeds NUMBER COMMAND...
exceeds() { (($("${@:2}") > $1)); }

median() { jq -s 'sort | .[length / 2 | floor]'; }

# delivers TEXT FROM TO PATTERN OPTION...: all datagrams arrive in order. Sets `arrived`.
delivers() {
  arrived=$("${sender[@]}" "$(namespace_of "$2")" "$(namespace_of "$3")" "${address[$3]}" "${@:4}")
  say "$2 to $3, $1: $arrived"
  [[ $arrived == '0 lost and 0 out of order '* ]] || fail "$2 to $3, $1: $arrived"
}

serve() {
  inside "$1" iperf3 -sD -1 -p $((++port))
  eventually prints ":$port" inside "$1" ss -Hltn
}

# upload FROM TO OPTION...: the result is in $scratch/last.
upload() {
  serve "$2"
  quietly inside "$1" iperf3 -J -C cubic -p "$port" -c "${address[$2]}" "${@:3}"
  expect '^null$' jq .error "$scratch/last"
}

# begin_uploads FROM TO STREAMS: returns when 15 MB have arrived, which is after the slow start.
begin_uploads() {
  local before
  before=$(ip_counter "$2" InOctets)
  serve "$2"
  start "${1%?}" ip netns exec "$1" iperf3 -C cubic -i 0 -t 0 -P "$3" -p "$port" \
    -c "${address[$2]}"
  eventually exceeds $((before + 15000000)) ip_counter "$2" InOctets
}

# end_uploads FROM
end_uploads() {
  end "${1%?}" ip KILL
  eventually prints '^$' inside "$1" ss -Htn state fin-wait-1
}
