# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# Sites behind the kinds of NAT in RFC 4787, built from the machines of hosts.sh. The machine
# `internet` routes between the sites. Site N has 198.51.100.N and 2001:db8:N::/64. All sites use
# the same private addresses.
#
#     kind        mapping of UDP                  filtering
#     public      none                            none
#     cone        endpoint-independent            endpoint-independent
#     address     endpoint-independent            address-dependent
#     port        endpoint-independent            address- and port-dependent
#     linux       plain masquerading, which keeps the port unless a packet from outside came first
#     double      `linux` behind `port`
#     per-host    address-dependent               address- and port-dependent
#     random      address- and port-dependent     address- and port-dependent
#     ipv6        `random` for IPv4, and a stateful firewall for IPv6
#     no-udp      UDP and ESP are dropped

declare -A site=()   # by machine, the number of its site
declare -A router=() # by host, the router on its LAN
site_count=0

# cable MACHINE INTERFACE MACHINE: connects the interface to the second machine's eth0.
cable() {
  nsenter --target "${first[$1]}" --net ip link add "$2" up type veth peer eth0 netns "${first[$3]}"
  on "$3" ip link set eth0 up
  no_offloads "$3"
}

make_router() {
  make_machine "$1"
  on "$1" sysctl -qe net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 \
    net.ipv6.conf.default.accept_dad=0 net.bridge.bridge-nf-call-ip{,6}tables=0
}

# Replaces all machines with an empty internet, which takes three hops to cross.
make_internet() {
  local name
  for name in "${!keeper[@]}"; do
    power_off "$name"
    rm -r "${scratch:?}/$name"{,.ready}
  done
  rm -f "$scratch"/*.log
  site=() router=() site_count=0
  make_router internet
  on internet nft 'table inet lab {
    chain hops { type filter hook prerouting priority 0; ip ttl 2-3 ip ttl set 1; }
    chain faults { type filter hook forward priority 0; }
    chain detours { type filter hook forward priority 1; }
  }'
}

# set_public_address MACHINE NUMBER: replaces the machine's address with 198.51.100.NUMBER.
set_public_address() {
  on internet ip route add "198.51.100.$2" dev "site${site[$1]}"
  on "$1" sh -ec "ip -4 address flush dev eth0
    ip address add 198.51.100.$2/24 dev eth0; ip route add default via 198.51.100.254"
}

connect_to_internet() {
  local index=$((++site_count))
  site[$1]=$index
  cable internet "site$index" "$1"
  on internet sh -ec "ip address add 198.51.100.254/32 dev site$index
    ip address add fe80::1/64 dev site$index
    sysctl -q net.ipv4.conf.site$index.proxy_arp=1 net.ipv4.neigh.site$index.proxy_delay=0"
  set_public_address "$1" "$index"
}

# connect_to_lan MACHINE ROUTER ADDRESS: the router is the first address of that /24.
connect_to_lan() {
  site[$1]=${site[$2]} router[$1]=$2
  cable "$2" "lan${3##*.}" "$1"
  on "$2" sh -ec "[ -e /sys/class/net/lan ] || ip link add lan up address 2:0:0:0:0:1 type bridge
    ip address replace ${3%.*}.1/24 dev lan; ip link set lan${3##*.} master lan"
  on "$1" sh -ec "ip address add $3/24 dev eth0; ip route add default via ${3%.*}.1"
}

# add_ipv6 HOST: routes the site's prefix to the host, through its router if it has one.
add_ipv6() {
  local prefix=2001:db8:${site[$1]} edge=${router[$1]-$1}
  on "$edge" sh -ec 'ip address add fe80::2/64 dev eth0 nodad
    ip -6 route add default via fe80::1 dev eth0'
  on internet ip route add "$prefix::/64" via fe80::2 dev "site${site[$1]}"
  on "$1" ip address add "$prefix::2/64" dev eth0 nodad
  if [[ $edge == "$1" ]]; then return; fi
  on "$edge" ip address add "$prefix::1/64" dev lan
  on "$1" ip -6 route add default via "$prefix::1"
}

# masquerade ROUTER [FLAG]
masquerade() {
  on "$1" nft "table inet lab {
    chain outbound {
      type nat hook postrouting priority 100; meta nfproto ipv4 oifname eth0 masquerade ${2-}
    }
    chain inbound { type nat hook prerouting priority -100; }
    chain input { type filter hook input priority 0; }
    chain forward {
      type filter hook forward priority 0; iifname eth0 ct state new ct status ! dnat drop
    }
  }"
}

# Unsolicited packets then leave no conntrack entry that could take a port away.
close_router() { on "$1" nft add rule inet lab input meta nfproto ipv4 ct state new drop; }

# map_ports ROUTER ADDRESS MASK FILTER: maps the UDP ports of an inside address to PORT xor MASK,
# with hairpinning. FILTER is cone, address or port.
map_ports() {
  local public=198.51.100.${site[$1]} type=inet_service sent='udp sport' received='udp dport'
  [[ $4 == cone ]] || type+=' . ipv4_addr' sent+=' . ip daddr' received+=' . ip saddr'
  [[ $4 != port ]] || type+=' . inet_service' sent+=' . udp dport' received+=' . udp sport'
  on "$1" nft "table ip map$3 {
    set open { type $type; flags dynamic; timeout 2m; size 65535; }
    chain outbound {
      type nat hook postrouting priority 90
      ip saddr $2 ip protocol udp snat to $public : udp sport ^ $3
    }
    chain remember {
      type filter hook postrouting priority 200; ct original ip saddr $2 update @open { $sent }
    }
    chain inbound {
      type nat hook prerouting priority -110
      ip daddr $public $received @open dnat to $2 : udp dport ^ $3
    }
  }"
}

# make_carrier ROUTER: a carrier-grade NAT, whose customers are in 100.64.0.0/24.
make_carrier() {
  make_router "$1"
  connect_to_internet "$1"
  masquerade "$1"
  close_router "$1"
}

# make_customer HOST CARRIER NUMBER: a host behind a masquerading router at 100.64.0.NUMBER.
make_customer() {
  make_router "$1-nat"
  connect_to_lan "$1-nat" "$2" "100.64.0.$3"
  masquerade "$1-nat"
  make_machine "$1" "$1"
  connect_to_lan "$1" "$1-nat" 192.168.1.2
}

# make_site HOST KIND
make_site() {
  local nat=$1-nat
  if [[ $2 == double ]]; then
    make_carrier "$1-carrier"
    map_ports "$1-carrier" 100.64.0.2 16384 port
    make_customer "$1" "$1-carrier" 2
    return
  fi
  make_machine "$1" "$1"
  if [[ $2 == public ]]; then
    connect_to_internet "$1"
    return
  fi
  make_router "$nat"
  connect_to_internet "$nat"
  connect_to_lan "$1" "$nat" 192.168.1.2
  if [[ $2 =~ random|ipv6 ]]; then masquerade "$nat" fully-random; else masquerade "$nat"; fi
  if [[ $2 != linux ]]; then close_router "$nat"; fi
  case $2 in
    linux | random) ;;
    cone | address | port) map_ports "$nat" 192.168.1.2 16384 "$2" ;;
    per-host)
      on "$nat" nft "insert rule inet lab outbound oifname eth0 ip protocol udp snat ip to \
        198.51.100.${site[$1]} : jhash ip daddr . udp sport mod 60000 seed 1 offset 1024"
      ;;
    ipv6) add_ipv6 "$1" ;;
    no-udp) on "$nat" nft add rule inet lab forward meta l4proto "{ udp, esp }" drop ;;
    *) fail "there is no kind of NAT '$2'; Support/nat-routers.sh lists them" ;;
  esac
}

# forget_after HOST SECONDS: sets the idle timeout of the mappings in the host's router.
forget_after() {
  on "${router[$1]}" sysctl -q \
    net.netfilter.nf_conntrack_{udp_timeout,udp_timeout_stream,tcp_timeout_established}="$2"
}

# cut_between HOST HOST: drops all traffic between their sites until `mend_internet`.
cut_between() {
  local sites="{ site${site[$1]}, site${site[$2]} }"
  on internet nft "add rule inet lab faults iifname $sites oifname $sites drop"
}

mend_internet() { on internet nft flush chain inet lab faults; }

# observed_path HOST HOST PING...: runs the ping command, and prints `direct` if its packets visit
# no third site, else `relayed` or `none`. A caller that does not poll raises `ping_seconds`.
observed_path() {
  local sites="{ site${site[$1]}, site${site[$2]} }" bytes
  on internet nft "flush chain inet lab detours
    add rule inet lab detours iifname $sites oifname != $sites meta length > 900 counter"
  if ! "${@:3}" -q -A -c 20 -w "${ping_seconds-3}" -s 900 >/dev/null 2>&1; then
    echo none
    return
  fi
  bytes=$(on internet nft list chain inet lab detours | sed -n 's/.* bytes //p')
  if ((bytes < 10 * 900)); then echo direct; else echo relayed; fi
}
