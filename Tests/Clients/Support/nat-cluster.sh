# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154,SC2034
#
# A cluster on the sites of nat-routers.sh: the public host `server`, and hosts that join it and get
# a container each.

environment=(-i PATH=/run/programs:/usr/sbin:/usr/bin SWIFT_BACKTRACE=enable=no)
declare -A address=() # of each host's container
pause=0.1

more_logs() {
  local host
  for host in a b; do on "$host" sh -c 'tail -n 25 /var/lib/weft/weftd.log; weft status'; done
}

milliseconds() { echo $((${EPOCHREALTIME/./} / 1000)); }

# at_most MILLISECONDS MEASURED DESCRIPTION
at_most() { [[ -z ${WEFT_SOAK-} ]] || bar "$3, in ms" "$2" "<= $1"; }

box() { on "$1" ip netns exec box "${@:2}"; }

pings() { box "$1" ping -c 1 -i 0.05 -w 1 "${address[$2]}"; }

path() { observed_path "$1" "$2" box "$1" ping "${address[$2]}"; }

launch_with_password() {
  quietly on "$1" env WEFT_PASSWORD=dZ3kq8Xw1LpV7mRt weft launch --no-proxy "${@:2}"
}

begin_cluster() {
  make_internet
  make_site server public
  add_ipv6 server
  if [[ -n ${WEFT_NAT_PASSWORD-} ]]; then
    launch_with_password server
  else
    quietly on server weft init
  fi
}

# join_cluster HOST...: each host gets a container named HOST-box.
join_cluster() {
  local host
  for host in "$@"; do
    if [[ -n ${WEFT_NAT_PASSWORD-} ]]; then
      launch_with_password "$host" 198.51.100.1
    else
      on server weft invite --address 198.51.100.1 2>/dev/null | quietly on "$host" weft join
    fi
    address[$host]=$(on "$host" sh -ec "ip netns add box; weft attach --netns box --name $host-box")
  done
}

# begin_pair KIND KIND: the hosts a and b, which have yet to join.
begin_pair() {
  begin_cluster
  make_site a "$1"
  make_site b "$2"
}

# start_pings INTERVAL: from a to b, until `stop_pings`.
start_pings() {
  : >"$scratch/a-ip.log"
  start a ip netns exec box ping -D -i "$1" -w 200 "${address[b]}"
  eventually grep -q icmp_seq "$scratch/a-ip.log"
}

# Prints the pings lost before the last reply, and the longest time without a reply.
stop_pings() {
  sleep 0.2
  end a ip INT
  awk -F '[][= ]+' '/bytes from/ && !/DUP/ {
      if (replies++ && 1000 * ($2 - last) > gap) gap = 1000 * ($2 - last)
      last = $2
      if ($8 > highest) highest = $8
    }
    END { printf "%d of %d pings lost, longest gap %d ms\n", highest - replies, highest, gap }
  ' "$scratch/a-ip.log"
}

# Whether pings from a to b and their replies cross the internet directly, and not over TCP.
uses_udp() {
  on internet nft 'flush chain inet lab faults
    add rule inet lab faults ip protocol tcp meta length > 900 counter'
  prints direct path a b && prints 'packets 0 ' on internet nft list chain inet lab faults
}

# run_parts PART...: PART is a name, then its arguments, separated by colons.
run_parts() {
  local part words
  for part in "$@"; do
    IFS=: read -ra words <<<"$part"
    "part_${words[0]}" "${words[@]:1}"
  done
}
