# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
#
# The part of `guest` for `run uplink`, on top of nics.sh. Host a drives two NICs by DPDK as a bond,
# on VLAN 100. Their cables end in the namespace `rack`, which has Linux's bonding for LACP or a
# bridge for active-backup, and routes to the subnet of host b.

members="virtio virtio-hot"

# MEMBER: the rack's NIC at the other end of the cable.
far_end() { if [ "$1" = virtio ]; then echo virtio2; else echo virtio-plain; fi; }

# MODE
make_rack() {
  local member
  if [ "$1" = lacp ]; then
    ip -n rack link add trunk type bond mode 802.3ad miimon 100 lacp_rate fast \
      xmit_hash_policy layer3+4
  else
    ip -n rack link add trunk type bridge
  fi
  for member in $members; do
    ip -n rack link set "$(far_end "$member")" down
    ip -n rack link set "$(far_end "$member")" master trunk
    ip -n rack link set "$(far_end "$member")" up
  done
  ip -n rack link set trunk up
  ip -n rack link add link trunk name trunk.100 up type vlan id 100
  ip -n rack address add 192.0.2.254/24 dev trunk.100
}

make_namespaces() {
  local name
  for name in a b c1 c2 rack; do
    ip netns add "$name"
    ip -n "$name" link set lo up
  done
  for name in $members; do
    rebind "$name" vfio-pci
    ip link set "$(interface_of "$(far_end "$name")")" netns rack name "$(far_end "$name")"
  done
  inside rack sysctl -qw net.ipv4.ip_forward=1
  ip -n rack link add to-b up type veth peer name eth0 netns b
  ip -n rack address add 198.51.100.254/24 dev to-b
  ip -n b address add 198.51.100.2/24 dev eth0
  ip -n b link set eth0 up
  ip -n b route add default via 198.51.100.254
  inside b ethtool -K eth0 tx off >/dev/null
}

# MODE
write_files() {
  local host
  printf '%s\n' '[underlay]' 'mode = "dpdk"' "dpdk = ['$(slot virtio)', '$(slot virtio-hot)']" \
    "bond = '$1'" 'vlan = 100' 'address = "192.0.2.1/24"' 'gateway = "192.0.2.254"' \
    '[workers]' 'cores = [1]' '[mesh]' 'peers = ["198.51.100.2"]' >/run/a.toml
  printf '%s\n' '[underlay]' 'mode = "socket"' '[workers]' 'cores = [0]' '[mesh]' >/run/b.toml
  for host in $hosts; do
    printf '%s\n' "name = '02:00:00:00:00:0$host'" "nickname = '$host'" \
      '[api]' "socket = '/run/$host.sock'" '[store]' "path = '/run/$host.db'" \
      '[firewall]' 'enabled = false' >>"/run/$host.toml"
  done
}

# PATTERN: the states of both members, in alphabetical order.
await_members() {
  await 60 says a "[.underlay.bond.members[].state] | sort | join(\" \") | test(\"^$1\$\")" ||
    fail "the members are not '$1': $(weft a status; inside rack cat /proc/net/bonding/trunk)"
}

# The far host begins, so that a switch must have learned of a failover.
is_traffic_whole() { inside c2 /bin/ping -q -c 5 -i 0.05 -w 1 10.32.0.1; }

# BEGUN WHAT
expect_traffic_back() {
  local took
  await 60 is_traffic_whole || fail "no traffic since $2: $(weft a status)"
  took=$(($(now) - $1))
  echo "   $2: five pings in a row are answered after $took ms"
  [ "$took" -le 5000 ] || fail "that is more than 5 s"
}

lacks_carrier() { ip -n rack link show "$(far_end "$1")" | grep -q NO-CARRIER; }

# MEMBER on|off
set_cable() {
  monitor "set_link $1 $2"
  monitor "set_link $(far_end "$1") $2"
}

# MEMBER STATES
try_cable() {
  local begun
  begun=$(now)
  set_cable "$1" off
  await 30 lacks_carrier "$1" || fail "the cable of $1 stays plugged in"
  expect_traffic_back "$begun" "the cable of $1 is pulled"
  await_members "active down"
  says a ".problems | any(test(\"member $(slot "$1") has no link\"))" >/dev/null ||
    fail "no problem names $1: $(weft a status)"
  set_cable "$1" on
  await_members "$2"
}

# STATES: the active NIC leaves the bus, and one with another MAC address takes its place.
try_replacement() {
  local begun model=virtio-net-pci,disable-legacy=on,iommu_platform=on,speed=10000,duplex=full
  monitor "device_del virtio-hot"
  await 60 test ! -e "$devices/$(slot virtio-hot)/driver" || fail "virtio-hot stays"
  begun=$(now)
  # A NIC that leaves takes the carrier with it; QEMU's hub does not.
  monitor "set_link $(far_end virtio-hot) off"
  await 30 lacks_carrier virtio-hot || fail "the cable of virtio-hot stays plugged in"
  expect_traffic_back "$begun" "virtio-hot is removed"
  await 60 test ! -e "$devices/$(slot virtio-hot)" || fail "host a does not release virtio-hot"
  await_members "active missing"
  monitor "device_add $model,bus=express2,id=virtio-hot,netdev=virtio-hot,romfile="
  await 60 has_interface virtio-hot || fail "virtio-hot does not return"
  rebind virtio-hot vfio-pci
  monitor "set_link $(far_end virtio-hot) on"
  await_members "$1"
}

has_two_lacp_ports() { inside rack grep -q 'Number of ports: 2' /proc/net/bonding/trunk; }

# MODE STATES
try_bond() {
  title="a bond with $1"
  is_wanted || return 0
  make_rack "$1"
  write_files "$1"
  start a b
  # On a busy machine `weft` may give up before its daemon is done.
  await 200 weft a attach --netns c1 10.32.0.1/24 || fail "c1 cannot be attached"
  await 200 weft b attach --netns c2 10.32.0.2/24 || fail "c2 cannot be attached"
  await_members "$2"
  [ "$1" != lacp ] || await 30 has_two_lacp_ports || fail "Linux has not aggregated both links"
  await 120 reach || fail "c1 does not reach c2: $(weft a status)"
  transfer c1 c2 10.32.0.1 512
  transfer c2 c1 10.32.0.2 512
  # With active-backup, each of these faults meets the active member.
  try_cable virtio "$2"
  try_replacement "$2"
  try_cable virtio "$2"
  try_cable virtio-hot "$2"
  transfer c1 c2 10.32.0.1 512
  await 30 says a '.problems == [] and .losses.underlay == 0 and .frames.balanced
    and all(.workers[]; .frames_total - .frames_free < 1024)' ||
    fail "host a is not well: $(weft a status -v)"
  stop a b
  ip -n rack link del trunk
}

try_uplink() {
  local tried=0
  : >/etc/resolv.conf
  open_monitor
  make_namespaces
  try_bond lacp "active active"
  try_bond active-backup "active backup"
  [ "$tried" -gt 0 ] || fail "no trial matches $WEFT_TRIALS"
}
