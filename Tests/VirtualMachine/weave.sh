# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
#
# The part of `guest` for `run weave`: two clusters of three routers of Weave Net with their
# fast datapath, p1 to p3 plain and s1 to s3 sealed. Some hosts become Weft and exchange traffic
# with the routers; then the others follow. Host p2 has the kernel carry its streams.

# A command on a host, which has its own folders for Weft.
on() {
  # shellcheck disable=SC2016
  ip netns exec "$1" sh -ec 'for folder in /etc/weft /run/weft /var/lib/weft; do
      mkdir -p "$folder" "/tmp/$0$folder"; mount --bind "/tmp/$0$folder" "$folder"
    done; cd "/tmp/$0"; exec "$@"' "$@"
}

router() { inside "$1" curl -fsS -m 60 -X "${3-GET}" "http://127.0.0.1:6784$2"; }
address() { cut -d / -f 1 "/tmp/$1/address"; }
reaches() { inside "box-$1" ping -c 1 -W 2 -s 1348 "$(address "$2")"; }

connections() {
  if [ -e "/tmp/$1/etc/weft/weft.toml" ]; then
    on "$1" /bin/weft status connections
  else
    router "$1" /status/connections
  fi
}

is_fast() { [ "$(connections "$1" | grep -c 'established.*fastdp')" = 2 ]; }

await_fast() {
  local host
  for host in "$@"; do
    await 180 is_fast "$host" || fail "host $host is without fastdp: $(connections "$host")"
  done
}

start_router() {
  local host=$1 number=${1#?} secret=
  [ "${host%?}" = p ] || secret=$(cat /run/password)
  ip netns add "$host"
  ip link add "to-$host" up master "wire-${host%?}" type veth peer name eth0 netns "$host"
  ip -n "$host" address add "192.0.2.$number/24" dev eth0
  ip -n "$host" link set eth0 up
  ip -n "$host" link set lo up
  inside "$host" ethtool -K eth0 tx off tso off gso off >/dev/null
  ethtool -K "to-$host" tx off tso off gso off >/dev/null
  # shellcheck disable=SC2016
  CHECKPOINT_DISABLE=1 WEAVE_PASSWORD=$secret on "$host" sh -c 'echo $$ >pid; exec "$@"' - \
    /bin/weaver --datapath datapath --name "02:00:00:00:00:0$number" --nickname "$host" --no-dns \
    --docker-api= --db-prefix ./ --ipalloc-range 10.32.0.0/12 --http-addr 127.0.0.1:6784 \
    "192.0.2.$((number % 3 + 1))" >"/run/router-$host.log" 2>&1 &
  await 120 grep -q "Listening for HTTP" "/run/router-$host.log" || fail "no router on host $host"
}

# Its offloads stay on, as they do with the fast datapath.
add_box() {
  router "$1" /ip/box POST >"/tmp/$1/address" || fail "host $1 gives out no address"
  ip netns add "box-$1"
  ip -n "$1" link add vethwepl1 up mtu 1376 master weave type veth \
    peer name ethwe mtu 1376 netns "box-$1"
  ip -n "box-$1" address add "$(cat "/tmp/$1/address")" dev ethwe
  ip -n "box-$1" link set ethwe up
}

has_ended() { ! kill -0 "$1"; }

# HOST OTHER THIRD
move() {
  local secret=--no-password pings
  title="host $1 becomes Weft"
  echo "== $title"
  [ "${1%?}" = p ] || secret=--password-file=/run/password
  await 60 reaches "$2" "$3" || fail "$2 does not reach $3 before"
  /bin/ip netns exec "box-$2" ping -i 0.5 "$(address "$3")" >/tmp/pings &
  pings=$!
  kill "$(cat "/tmp/$1/pid")"
  await 60 has_ended "$(cat "/tmp/$1/pid")" || fail "its router does not end"
  ln -s "/tmp/$1/var/lib/weft/weftd.log" "/run/$1.log"
  on "$1" /bin/weft launch --weave-data data.db --nickname "$1" "$secret" >/tmp/said 2>&1 ||
    fail "$(cat /tmp/said)"
  grep -q vxlan-6784 /tmp/said || fail "nothing is said of vxlan-6784: $(cat /tmp/said)"
  await_fast "$@"
  { await 60 reaches "$2" "$1" && await 60 reaches "$1" "$3"; } || fail "its container is not back"
  transfer "box-$1" "box-$2" "$(address "$1")" 512
  transfer "box-$2" "box-$1" "$(address "$2")" 512
  kill -INT "$pings"
  wait "$pings"
  # The last one may have been under way.
  awk '/transmitted/ { print "   the others: " $0; ok = $4 > 0 && $1 - $4 <= 1 } END { exit !ok }' \
    /tmp/pings || fail "$2 and $3 have lost each other"
}

# Pings, and one connection of TCP in each direction, between a host of Weft and the third router.
exchange() {
  local other=${1%?}3
  inside "box-$1" iperf3 -s -1 -i 0 >/dev/null &
  await 60 inside "box-$1" sh -c 'netstat -ltn | grep -q :5201'
  inside "box-$1" ping -q -c "$2" -s 1348 "$(address "$other")" >"/tmp/$1/pings" &
  inside "box-$other" timeout $(($2 + 120)) iperf3 -c "$(address "$1")" --bidir -t "$2" -i 0 \
    -b 128K -l 16K --pacing-timer 500000 --json >"/tmp/$1/streams" && wait
}

changes() { cat /run/router-?3.log /run/??.log | grep -c 'overlay_switch\|overlay \|connection '; }

try_traffic() {
  local seconds=${WEFT_SECONDS:-600} host others="" before
  title="$seconds s of traffic with the fast datapath"
  echo "== $title"
  before=$(changes)
  for host in "$@"; do
    exchange "$host" "$seconds" &
    others="$others $!"
  done
  # shellcheck disable=SC2086 # several words
  wait $others
  for host in "$@"; do
    connections "$host"
    grep ' 0% packet loss' "/tmp/$host/pings" || fail "host $host: $(cat "/tmp/$host/pings")"
    jq -ec "[.end | .sum_received, .sum_received_bidir_reverse | .bytes]
      | select(min > $seconds * 14000) | {bytes: .}" "/tmp/$host/streams" ||
      fail "TCP of host $host: $(tail -n 40 "/tmp/$host/streams")"
  done
  [ "$(changes)" = "$before" ] || fail "a connection has ended, or changed its overlay"
}

try_weave() {
  local host all="p1 p2 p3 s1 s2 s3"
  title="two clusters of Weave Net"
  echo "== $title"
  export PATH=/bin
  pause=1
  echo /bin/modprobe >/proc/sys/kernel/modprobe
  for host in p s; do ip link add "wire-$host" up type bridge; done
  modprobe openvswitch || fail "there is no Open vSwitch"
  for host in $all; do start_router "$host"; done
  for host in $all; do await_fast "$host" && add_box "$host"; done
  move s1 s2 s3
  move p1 p2 p3
  move p2 p3 p1
  sed -i '1i datapath = "engine"' /tmp/p2/etc/weft/weft.toml
  on p2 sh -c 'weft stop && weft launch' >/tmp/said 2>&1 || fail "$(cat /tmp/said)"
  await_fast p1 p2 p3
  sleep 10
  try_traffic p1 p2 s1
  on p1 /bin/weft status --json | jq -Mec '.fast_path | select(.carried > 100)' ||
    fail "the kernel of host p1 has carried too little"
  move p3 p1 p2
  move s2 s3 s1
  move s3 s1 s2
}
