# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
# shellcheck disable=SC2034,SC2154 # the variables are those of `guest`
#
# The part of `guest` for `run queues`: while encrypted streams fill a slow card, fq_codel and cake
# keep a call in a queue of its own, whether source ports or TTLs mark the lanes.

ping_length=101
# With the headers of ICMP and sleeve. No other packet has this length.
call_length=$((ping_length + 42 + 86))

tc() { /bin/tc "$@"; }

# Whether one queue of the card holds only calls, while another holds long packets.
has_own_queue() {
  tc -n a -s -raw class show dev eth0 | awk -v call="$call_length" '
    $1 == "class" { is_flow = $2 != "tbf" }
    $1 == "backlog" && is_flow && $3 + 0 {
      mean = ($2 + 0) * ($2 ~ /Kb/ ? 1024 : 1) / ($3 + 0)
      calls += mean == call
      streams += mean > 1000
    }
    END { exit !(calls && streams) }'
}

# Whether more than probes has come from the ports of the lanes.
uses_lane_ports() {
  tc -n b -s filter show dev eth0 ingress prio 1 |
    awk '$1 == "Sent" { n += $2 } END { exit n < 200000 }'
}

try_qdisc() {
  tc -n a qdisc replace dev eth0 parent 1:1 "$1" || fail "there is no $1"
  for _ in 1 2 3 4 5; do
    await 60 has_own_queue ||
      fail "$1 has no queue for the call: $(tc -n a -s class show dev eth0 | xargs)"
  done
  echo "   $1: $(inside c1 ping -q -c 20 -i 0.1 10.32.0.2 | tail -n 2 | xargs)"
}

# The argument is what host b does with packets from the ports of the lanes: continue or drop.
try_lanes() {
  local host loads
  title="a slow card, lane ports: $1"
  echo "== $title"
  make_hosts veth 1500
  tc -n b qdisc add dev eth0 clsact
  tc -n b filter add dev eth0 ingress prio 1 protocol ip u32 match ip protocol 17 0xff \
    match ip sport 0xf300 0xff80 action "$1" || fail "host b gets no filter"
  tc -n a qdisc add dev eth0 root handle 1: tbf rate 20mbit burst 3000 limit 100000
  for host in $hosts; do write_file "$host" automatic encrypted usual; done
  start a b
  tc -n a filter show dev eth0 egress | grep -q weft_lanes ||
    fail "the tc programs are missing: $(weft a status | xargs)"
  attach
  await 120 reach || fail "c1 does not reach c2"
  /bin/ip netns exec c1 /bin/httpd -f -p 5000 -h /tmp &
  loads=$!
  await 30 inside c1 sh -c 'netstat -ltn | grep -q :5000' || fail "nobody listens in c1"
  for _ in 1 2; do
    /bin/ip netns exec c2 /bin/wget -q -O /dev/null http://10.32.0.1:5000/endless &
    loads="$loads $!"
  done
  [ "$1" = drop ] || await 60 uses_lane_ports ||
    fail "the streams stay on the mesh port: $(weft a status connections | xargs)"
  tc -n a qdisc change dev eth0 root handle 1: tbf rate 1mbit burst 3000 limit 100000
  /bin/ip netns exec c1 /bin/ping -q -i 0.03 -s "$ping_length" 10.32.0.2 >/dev/null &
  loads="$loads $!"
  try_qdisc fq_codel
  try_qdisc cake
  if [ "$1" = drop ]; then
    # The control: without the program, all lanes are one flow. The new qdisc starts empty.
    tc -n a filter del dev eth0 egress
    tc -n a qdisc replace dev eth0 parent 1:1 fq_codel
    for _ in $(seq 30); do ! has_own_queue || fail "the test passes without the program"; done
  fi
  # shellcheck disable=SC2086 # several words
  kill $loads
  stop a b
  remove_hosts
}

try_queues() {
  datapath=automatic
  truncate -s 2000M /tmp/endless
  try_lanes continue
  try_lanes drop
}
