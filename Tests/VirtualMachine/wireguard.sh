# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
# shellcheck disable=SC2034,SC2154 # the variables are those of `guest`
#
# The part of `guest` for `run wireguard`: Weft against the kernel's WireGuard and ESP, with the
# loads of `pktbench apps` and a stream. The machine's clock advances by a nanosecond for each
# instruction, so a rate counts the instructions of both hosts, and the networks need not alternate.
# The result is a table in Markdown, between the lines "-- table" and "-- end of table".

networks="weft wireguard esp vxlan"
loads="redis_1 redis_50 nginx stream"
rounds=3

# --- The networks: each connects c1 with `server` in c2 ------------------------------------------

connect_weft() {
  local host
  (
    umask 077
    /bin/weft init --offline --root-key /run/root.key &&
      /bin/weft invite --bootstrap --root-key /run/root.key \
        --address 192.0.2.1 --address 192.0.2.2 >/run/token
  ) >/run/init.log 2>&1 || fail "there is no cluster"
  for host in $hosts; do write_file "$host" automatic keys usual; done
  start a b
  attach
}

# plug NUMBER HOST ADDRESS MTU: gives a container a veth, whose other end is the host's `port`.
plug() {
  ip -n "$2" link add port mtu "$4" up type veth peer name eth0 mtu "$4" netns "c$1" &&
    ip -n "c$1" address add "$3/24" dev eth0 &&
    ip -n "c$1" link set eth0 up
}

# add_vxlan NUMBER HOST MTU
add_vxlan() {
  plug "$1" "$2" "10.32.0.$1" "$3" &&
    ip -n "$2" link add bridge0 up type bridge &&
    ip -n "$2" link set port master bridge0 &&
    ip -n "$2" link add vxlan0 up master bridge0 type vxlan id 42 dstport 4789 dev eth0 \
      remote "192.0.2.$((3 - $1))" noudpcsum
}

connect_vxlan() { add_vxlan 1 a 1450 && add_vxlan 2 b 1450; }

# add_association HOST in|out FROM TO: the key is not secret here.
add_association() {
  local ends="src 192.0.2.$3 dst 192.0.2.$4"
  # shellcheck disable=SC2086 # four words
  ip -n "$1" xfrm state add $ends proto esp spi "0x10$3" mode transport replay-window 64 flag esn \
    aead 'rfc4106(gcm(aes))' "$(printf '0x%072d' "$3")" 128 &&
    ip -n "$1" xfrm policy add $ends proto 17 dport 4789 dir "$2" tmpl proto esp mode transport
}

connect_esp() {
  add_association a out 1 2 && add_association b in 1 2 &&
    add_association b out 2 1 && add_association a in 2 1 &&
    add_vxlan 1 a 1414 && add_vxlan 2 b 1414
}

# add_wireguard NUMBER HOST: the container has its own subnet, which is routed into the tunnel.
add_wireguard() {
  local other=$((3 - $1))
  plug "$1" "$2" "10.32.$1.2" 1420 &&
    ip -n "c$1" route add default via "10.32.$1.1" &&
    ip -n "$2" address add "10.32.$1.1/24" dev port &&
    inside "$2" sysctl -qw net.ipv4.ip_forward=1 &&
    ip -n "$2" link add wg0 mtu 1420 up type wireguard &&
    inside "$2" wg set wg0 listen-port 51820 private-key "/run/wg$1.key" \
      peer "$(wg pubkey <"/run/wg$other.key")" endpoint "192.0.2.$other:51820" \
      allowed-ips "10.32.$other.0/24" &&
    ip -n "$2" route add "10.32.$other.0/24" dev wg0
}

connect_wireguard() {
  server=10.32.2.2
  (umask 077 && wg genkey >/run/wg1.key && wg genkey >/run/wg2.key) &&
    add_wireguard 1 a && add_wireguard 2 b
}

# Whether a network that could also carry frames in clear has encrypted them.
has_encrypted() {
  case $1 in
    weft)
      weft a status connections --json |
        jq -er '.[] | select(.security.sealed > 1000) | "   \(.overlay) in \(.security.suite)"'
      ;;
    esp) [ "$(ip -n a -s xfrm state | grep -cE ', [0-9]{4,}\(packets\)')" = 2 ] ;;
  esac
}

# --- The loads: each prints its rate -------------------------------------------------------------

# redis CLIENTS REQUESTS
redis() {
  inside c1 timeout 30 redis-benchmark -h "$server" -c "$1" -n "$2" -t get --csv |
    awk -F '"' '$2 == "GET" { print $4 }'
}

load_redis_1() { redis 1 2000; }
load_redis_50() { redis 50 10000; }

# wrk accepts only whole seconds, but also reports when it is interrupted.
load_nginx() {
  inside c1 /bin/timeout -s INT 0.3 wrk -t 1 -c 16 -H 'Connection: close' "http://$server:80/" |
    awk '$1 == "Requests/sec:" { print $2 }'
}

load_stream() {
  inside c1 timeout 30 iperf3 -c "$server" -t 1 -C cubic --json |
    jq '.end.sum_received.bits_per_second // empty | floor'
}

start_servers() {
  local port
  printf '%s\n' 'daemon off; master_process off; user root; pid /run/nginx.pid; events {}' \
    'http { access_log off; server { listen 80; return 200 hello; } }' >/run/nginx.conf
  /bin/ip netns exec c2 nginx -e stderr -c /run/nginx.conf >/run/nginx.log 2>&1 &
  servers=$!
  /bin/ip netns exec c2 redis-server --protected-mode no --save '' >/run/redis.log 2>&1 &
  servers="$servers $!"
  /bin/ip netns exec c2 iperf3 -s >/run/iperf3.log 2>&1 &
  servers="$servers $!"
  for port in 80 6379 5201; do
    await 30 inside c2 sh -c "netstat -ltn | grep -q ':$port '" || fail "nobody listens on $port"
  done
}

# sample NETWORK LOAD: leaves the median rate in the file /run/NETWORK.LOAD.
sample() {
  local rate
  : >/run/rates
  for _ in $(seq $rounds); do
    rate=$("load_$2")
    [ "${rate%%.*}" -gt 0 ] 2>/dev/null || fail "the client of $2 reports no rate"
    echo "$rate" >>/run/rates
  done
  echo "   $2: $(xargs </run/rates)"
  sort -n /run/rates | sed -n "$(((rounds + 1) / 2))p" >"/run/$1.$2"
}

measure() {
  local server=10.32.0.2 servers container load
  title="$1"
  echo "== $title"
  rm -f /run/*.log
  make_hosts veth 1500
  "connect_$1" || fail "it cannot be set up"
  # Sockets in TIME-WAIT would use up the ports, and slow down later rounds.
  for container in c1 c2; do inside $container sysctl -qw net.ipv4.tcp_max_tw_buckets=0; done
  start_servers
  await 60 inside c1 ping -c 1 -W 1 "$server" || fail "c1 does not reach c2"
  # Lets the daemons finish their start, and the kernel remove the previous network.
  sleep 3
  for load in $loads; do sample "$1" "$load"; done
  has_encrypted "$1" || fail "it has not encrypted"
  # shellcheck disable=SC2086 # several words
  kill $servers
  # shellcheck disable=SC2086
  wait $servers
  [ "$1" != weft ] || stop a b
  remove_hosts
}

# --- The result ----------------------------------------------------------------------------------

# rates LOAD: of all networks, in one line.
rates() { for network in $networks; do cat "/run/$network.$1"; done | xargs; }

# print_row LOAD TITLE DIVISOR UNIT
print_row() {
  rates "$1" | awk -v title="$2" -v divisor="$3" -v unit="$4" '{
    printf "| %s | %.2f %s |", title, $1 / divisor, unit
    for (field = 2; field <= NF; field++) printf " **%.2f** (%.2f) |", $1 / $field, $field / divisor
    print ""
  }'
}

print_table() {
  local cipher
  cipher=$(awk '$1 == "name" { name = $3 } $1 == "driver" && name == "seqiv(rfc4106(gcm(aes)))" {
    print $3; exit }' /proc/crypto)
  echo "-- table"
  echo "    Weft $(/bin/weftd --version), Linux $(uname -r), ESP by $cipher"
  echo
  echo "| what | Weft | against kernel WireGuard | against kernel ESP | against VXLAN in clear |"
  echo "| --- | --- | --- | --- | --- |"
  print_row redis_1 "Redis, one client" 1000 "k requests"
  print_row redis_50 "Redis, 50 clients" 1000 "k requests"
  print_row nginx "nginx, a connection per request" 1000 "k requests"
  print_row stream "One TCP stream" 1000000000 Gbit
  echo "-- end of table"
}

try_wireguard() {
  local network load
  datapath=automatic
  # nginx looks its user up, and makes folders for temporary files.
  echo root:x:0:0::/:/bin/sh >/etc/passwd
  echo root:x:0: >/etc/group
  mkdir -p /var/lib/nginx
  for network in $networks; do measure "$network"; done
  title="the result"
  # ESP only adds work to VXLAN, so a clock that counts instructions must show that.
  for load in $loads; do
    rates "$load" | awk '{ exit !($3 < $4) }' || fail "$load is no slower in ESP than in clear"
  done
  print_table
}
