# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
# shellcheck disable=SC2016 # names in single quotes are jq's
#
# The part of `guest` for `run nics`: hosts a and b as a mesh, each with an emulated NIC that it
# drives in one of these ways:
#
#     vfio, uio    by DPDK, on vfio-pci or uio_pci_generic
#     zero-copy    by AF_XDP, with workers that sleep
#     busy         the same with workers that spin, and so busy-poll
#     copy         by AF_XDP, on a NIC that has no zero-copy

devices=/sys/bus/pci/devices

# --- NICs ----------------------------------------------------------------------------------------

# The PCI address of a NIC, as `run` plugs them in.
slot() {
  case $1 in
    virtio) echo 0000:00:10.0 ;;
    virtio2) echo 0000:00:11.0 ;;
    e1000) echo 0000:00:12.0 ;;
    igb) echo 0000:01:00.0 ;;
    virtio-mq) echo 0000:00:14.0 ;;
    virtio-plain) echo 0000:00:15.0 ;;
    virtio-hot) echo 0000:02:00.0 ;;
    vmxnet3) echo 0000:00:17.0 ;;
  esac
}

# NIC DRIVER; without one the kernel's own.
rebind() {
  local slot
  slot=$(slot "$1")
  [ ! -e "$devices/$slot/driver" ] || echo "$slot" >"$devices/$slot/driver/unbind"
  echo "${2-}" >"$devices/$slot/driver_override"
  echo "$slot" >/sys/bus/pci/drivers_probe
  [ -e "$devices/$slot/driver" ] || fail "${2-its driver} does not take $1"
}

interface_of() { find "$devices/$(slot "$1")/" -maxdepth 3 | sed -n 's|.*/net/\([^/]*\)$|\1|p'; }
set_timeout() { inside "$1" sh -c "echo $2 >/sys/class/net/eth0/gro_flush_timeout"; }
set_huge_pages() { echo "$1" >/proc/sys/vm/nr_hugepages; }

# --- Hosts ---------------------------------------------------------------------------------------

way() { cat "/run/$1.way"; }
nic() { cat "/run/$1.nic"; }
is_dpdk() { [ "$(way "$1")" = vfio ] || [ "$(way "$1")" = uio ]; }

# HOST NUMBER: binds the host's NIC for DPDK, or makes it the host's eth0.
give_nic() {
  local host=$1 number=$2 way nic
  way=$(way "$host") nic=$(nic "$host")
  case $way in
    vfio) rebind "$nic" vfio-pci ;;
    uio) rebind "$nic" uio_pci_generic ;;
    *)
      ip link set "$(interface_of "$nic")" netns "$host" name eth0
      # More chunks than a fill ring begins with, as servers' NICs have.
      [ "$nic" != igb ] || inside "$host" ethtool -G eth0 rx 1024
      # An administrator's own, and one that an emulated worker can keep to.
      [ "$way $nic" != "busy virtio2" ] || set_timeout "$host" 50000000
      ip -n "$host" address add "$network.$number/24" dev eth0
      ip -n "$host" link set eth0 up
      ;;
  esac
}

# HOST NUMBER WAY NIC: its namespace, its container's, and its file.
make_host() {
  local host=$1 number=$2 way=$3 nic=$4 cores=$(($2 % 2)) idle=adaptive
  echo "$way" >"/run/$host.way"
  echo "$nic" >"/run/$host.nic"
  echo 0 >"/run/$host.lost"
  echo 0 >"/run/$host.closed"
  ip netns add "$host"
  ip netns add "c$number"
  ip -n "$host" link set lo up
  [ "$way" != busy ] || idle=spin
  [ "$nic" != virtio-mq ] || cores="0, 1"
  give_nic "$host" "$number"
  {
    printf '%s\n' "datapath = '$datapath'" '[underlay]'
    if is_dpdk "$host"; then
      printf '%s\n' 'mode = "dpdk"' "dpdk = '$(slot "$nic")'" "address = '$network.$number/24'"
    else
      printf '%s\n' 'mode = "xdp"' 'interface = "eth0"'
    fi
    printf '%s\n' '[workers]' "cores = [$cores]" "idle = '$idle'" '[attachments]' \
      'on_stop = "keep"' '[api]' "socket = '/run/$host.sock'" '[store]' "path = '/run/$host.db'" \
      '[firewall]' 'enabled = false' '[mesh]' "name = '02:00:00:00:00:0$number'" \
      "nickname = '$host'" "peers = ['$network.$((3 - number))']"
    [ "$overlay" = VXLAN ] || echo 'password_file = "/run/password"'
  } >"/run/$host.toml"
}

# HOST NUMBER
remove_host() {
  if is_dpdk "$1"; then
    rebind "$(nic "$1")"
  else
    ip -n "$1" link set eth0 down
    inside "$1" sh -c 'echo 0 >/sys/class/net/eth0/napi_defer_hard_irqs'
    set_timeout "$1" 0
    ip -n "$1" link set eth0 name "$(nic "$1")" netns 1
  fi
  ip netns del "$1"
  ip netns del "c$2"
  rm -rf "/run/$1".* "/etc/netns/c$2"
}

# HOST NUMBER: its container gets an address of the cluster's, and asks its host for names.
join() {
  # On a busy machine `weft` may give up before its daemon is done.
  await 200 weft "$1" expose && await 200 attach_with_resolver "$@"
}
attach_with_resolver() { weft "$1" attach --netns "c$2" --resolver >"/run/$1.address"; }

answers() { inside "$1" ping -c 1 -W 2 "$2"; }

# The status of a host with its connections, as a file: under emulation each program costs.
read_status() {
  { weft "$1" status --json && weft "$1" status connections --json; } |
    jq -s '.[0] + {connections: .[1]}
      | .port = (.ports[] | select(.kind == "underlay" and .mode != "sockets"))' >"/run/$1.json"
}

# QEMU's e1000 does not clear its register of missed frames when it is read, so DPDK adds the same
# frames again and again. Frames that were missed before the first stream make that count useless.
note_lost() {
  read_status "$1"
  jq '.port.kernel_drops.rx_ring_full' "/run/$1.json" >"/run/$1.lost"
  echo "   host $1 begins with $(cat "/run/$1.lost") frames missed"
}

# If both hosts dial at once, one session is dropped, and its last heartbeats fail authentication.
note_refused() {
  if grep -q 'another connection with' "/run/$1.log"; then
    weft "$1" status connections --json | jq '[.[].security.refused.not_authentic] | add // 0'
  else
    echo 0
  fi >"/run/$1.refused"
}

# HOST QUESTION
says() { weft "$1" status --json | jq -e "$2"; }

# --- What is tried -------------------------------------------------------------------------------

nic_complaints='
  (.underlay | select(.state != "up") | "its underlay is \(.state)"),
  (.underlay | select(.method != if $way == "vfio" or $way == "uio" then "dpdk" else "xdp" end)
    | "its way is \(.method): \(.method_reason)"),
  (.underlay | select(.zero_copy == ($way == "uio" or $way == "copy"))
    | "zero-copy is \(.zero_copy): \(.reason)"),
  (.underlay | select((.reason | startswith("busy polling")) != ($way == "busy"))
    | "its reason is: \(.reason)"),
  (.losses.underlay | select(. != $closed) | "its underlay was closed \(.) times"),
  (.port | select([.received_bytes, .sent_bytes] | min < $bytes)
    | "the streams went past its NIC: \(.)"),
  (.port.kernel_drops | if $lost > 0 then del(.rx_ring_full) else . end
    | select($whole and add > 0) | "frames were lost: \(.)"),
  (.drops[] | select($whole and .frames > 0 and (.reason | test("alformed|hecksum|nvalid|Missing")))
    | "frames were dropped: \(.)"),
  ([.connections[] | select(.state == "established")] | map("\(.overlay) \(.security.protocol)")
    | select(. != [{ESP: "fastdp esp", sleeve: "sleeve sleeve", VXLAN: "fastdp null"}[$overlay]])
    | "its connections are \(.)"),
  (.connections[].security.refused | select(. and add > $refused)
    | "packets were refused: \(.)"),
  (.frames | select((.balanced and .held == 0) | not) | "its frames do not add up: \(.)")'

# HOST BYTES WHOLE; whole if nothing has happened that loses frames.
complain_of_nic() {
  read_status "$1" && jq -r --arg way "$(way "$1")" --arg overlay "$overlay" --argjson bytes "$2" \
    --argjson whole "$3" --argjson lost "$(cat "/run/$1.lost")" \
    --argjson refused "$(cat "/run/$1.refused")" \
    --argjson closed "$(cat "/run/$1.closed")" "$nic_complaints" "/run/$1.json"
}
is_nic_well() { complain_of_nic "$@" >/run/complaints 2>&1 && [ ! -s /run/complaints ]; }

# KIB WHOLE: names resolve, streams pass, no ping is lost, and both hosts' accounts are right.
exchange_checked() {
  local host
  await 120 answers c1 c2.weave.local || fail "c1 does not reach c2 by its name"
  for host in $hosts; do note_refused "$host"; done
  transfer c1 c2 c1.weave.local "$1"
  transfer c2 c1 c2.weave.local "$1"
  inside c1 busybox ping -q -c 100 -A -w 60 -s 1372 "$(cat /run/b.address)" >/tmp/pings
  grep -q '100 packets transmitted, 100 packets received' /tmp/pings || fail "$(cat /tmp/pings)"
  for host in $hosts; do
    await 30 is_nic_well "$host" $(($1 * 1024)) "$2" && continue
    describe_underlays
    fail "host $host: $(xargs -0 </run/complaints)"
  done
}

# Shows on which side frames are lost.
describe_underlays() {
  local host
  for host in $hosts; do
    echo "-- the underlay of host $host:"
    read_status "$host" &&
      jq -Mc '.port, .frames, .connections[], (.drops[] | select(.frames > 0))' "/run/$host.json"
    ip -n "$host" -brief link
    ip -n "$host" neighbour
  done
}

# The numbers of the NIC's two settings that defer its interrupts.
deferral() {
  inside "$1" cat /sys/class/net/eth0/napi_defer_hard_irqs /sys/class/net/eth0/gro_flush_timeout |
    xargs
}

# What a host with zero-copy sockets has of the kernel.
judge_zero_copy() {
  local host=$1 found wanted="0 0"
  # A driver that is not bound with need_wakeup looks without a pause for chunks that are not there.
  found=$(inside "$host" ss --xdp -e | sed -n 's/.*fill[a-z ]*empty:\([0-9]*\).*/\1/p' |
    sort -n | tail -n 1)
  echo "   host $host: the driver found its fill ring empty $found times"
  [ "$(way "$host")" = busy ] || [ "$found" -lt 5000 ] || fail "the driver of host $host spins"
  found=$(awk '/^AnonHugePages/ { print $2 }' "/proc/$(cat "/run/$host.pid")/smaps_rollup")
  [ "$found" -ge $((62 * 1024)) ] || fail "host $host has $found KiB in huge pages"
  [ "$(way "$host")" != busy ] || wanted="2 200000"
  if [ "$(way "$host") $(nic "$host")" = "busy virtio2" ]; then
    wanted="2 50000000"
    found=$(inside "$host" awk '/^TcpExt/ && !n { while ($++n != "BusyPollRxPackets"); next }
      /^TcpExt/ { print $n }' /proc/net/netstat)
    echo "   host $host: $found frames came by busy polling"
    [ "$found" -ge 100 ] || fail "host $host does not busy-poll"
  fi
  [ "$(deferral "$host")" = "$wanted" ] || fail "host $host defers so: $(deferral "$host")"
}

# Host a has two queues: RSS spreads the lanes of its peer, so neither worker has over 75 %.
judge_lanes() {
  local counts before
  # Lanes use their source ports only under load.
  /bin/ip netns exec c2 /bin/ping -q -i 0.002 -s 1300 -w 8 "$(cat /run/a.address)" >/dev/null
  before=$(weft a status --json | jq -c '[.workers[].frames.received]')
  inside c2 sh -c 'for port in $(seq 7000 7127); do nc -w 1 "$0" $port; done' \
    "$(cat /run/a.address)" 2>/dev/null
  counts=$(weft a status --json | jq -c --argjson before "$before" \
    '[[.workers[].frames.received], $before] | transpose | map(.[0] - .[1])')
  echo "   the workers of host a received $counts frames"
  echo "$counts" | jq -e 'add >= 128 and max * 4 <= add * 3' >/dev/null ||
    fail "encrypted flows do not spread over the workers of host a"
}

judge_way() {
  local host=$1 found
  case $(way "$host")-$(nic "$host") in
    zero-copy-* | busy-*) judge_zero_copy "$host" ;;
    copy-virtio-plain) found='no zero-copy, EINVAL: .*iommu_platform=on' ;;
    copy-e1000) found='no zero-copy, which needs native mode' ;;
    vfio-virtio-mq)
      # Flows from many ports, which RSS spreads.
      inside c2 sh -c 'for port in $(seq 7000 7031); do nc -w 1 c1.weave.local $port; done' \
        2>/dev/null
      read_status "$host"
      jq -e '.port.queues == 2 and all(.workers[]; .frames.received > 0)' "/run/$host.json" \
        >/dev/null || fail "host $host does not use two queues: $(weft "$host" status)"
      ;;
  esac
  [ "$(way "$host")" != copy ] || weft "$host" status | grep -q "Mode: .*, copy ($found" ||
    fail "host $host does not say why it copies: $(weft "$host" status | grep Mode:)"
}

open_monitor() {
  exec 3<>/dev/ttyS2
  stty raw -echo <&3
  cat <&3 >/dev/null &
}

# The first newline ends the line that the terminal may have begun by echoing QEMU's greeting.
monitor() { printf '\n%s\n' "$1" >&3; }

# HOST up|down: by its cable, as QEMU's monitor pulls it.
set_link() {
  if [ "$(nic "$1")" = igb ]; then
    # This one is set down instead, by which its driver makes its rings anew.
    ip -n "$1" link set eth0 "$2"
  else
    monitor "set_link $(nic "$1") $(echo "$2" | sed 's/up/on/; s/down/off/')"
  fi
}

try_links() {
  local host
  echo "   the links go down"
  for host in $hosts; do set_link "$host" down; done
  for host in $hosts; do
    await 60 says "$host" '.underlay.state != "up"' || fail "host $host does not see its link go"
  done
  ! answers c1 "$(cat /run/b.address)" >/dev/null || fail "c2 answers without a link"
  for host in $hosts; do set_link "$host" up; done
  await 120 answers c1 "$(cat /run/b.address)" || fail "c1 does not reach c2 again"
}

has_interface() { [ -n "$(interface_of "$1")" ]; }

# HOST NUMBER: the NIC is removed under traffic, and returns with another MAC address.
try_unplugging() {
  local host=$1 nic pings model=igb,bus=express report='.problems | any(test("is gone"))'
  nic=$(nic "$host")
  [ "$nic" = igb ] || model=virtio-net-pci,disable-legacy=on,iommu_platform=on,bus=express2
  ! is_dpdk "$host" || report='.problems != [] and (.underlay.reason | test("was removed"))'
  echo "   $nic is removed"
  /bin/ip netns exec c1 ping -q -i 0.02 "$(cat /run/b.address)" >/dev/null &
  pings=$!
  monitor "device_del $nic"
  await 60 test ! -e "$devices/$(slot "$nic")" || fail "host $host does not release its NIC"
  weft "$host" status >/dev/null || fail "host $host does not answer while it closes its NIC"
  await 180 says "$host" ".underlay.state != \"up\" and ($report)" ||
    fail "host $host does not report the removal: $(weft "$host" status)"
  ! answers c1 "$(cat /run/b.address)" >/dev/null || fail "c2 answers without a NIC"
  kill "$pings"
  wait "$pings" 2>/dev/null
  monitor "device_add $model,id=$nic,netdev=$nic,mac=52:54:00:00:$((10 + tried)):0$2,romfile="
  await 60 has_interface "$nic" || fail "$nic does not return"
  give_nic "$host" "$2"
  await 120 answers c1 "$(cat /run/b.address)" ||
    fail "c1 does not reach c2 again: $(weft "$host" status)"
  # A DPDK port stays open meanwhile.
  is_dpdk "$host" || echo 1 >"/run/$host.closed"
}

# Both hosts read a changed file, between pings of which none is lost.
try_reload() {
  local host pings
  echo "   a reload"
  /bin/ip netns exec c1 ping -q -i 0.05 "$(cat /run/b.address)" >/tmp/pings &
  pings=$!
  for host in $hosts; do
    echo 'rekey_seconds = 1800' >>"/run/$host.toml"
    kill -HUP "$(cat "/run/$host.pid")"
  done
  for host in $hosts; do
    await 60 grep -q 'reloaded.*rekey\|rekey.*reloaded' "/run/$host.log" ||
      fail "host $host has not reloaded"
  done
  sleep 1
  kill -INT "$pings"
  wait "$pings"
  # The last ones may have been under way.
  awk '/transmitted/ { ok = $4 > 0 && $1 - $4 <= 2 } END { exit !ok }' /tmp/pings ||
    fail "pings were lost: $(cat /tmp/pings)"
}

# Both daemons die while their NICs have frames, and the next ones take NICs and containers over.
try_kill() {
  local host pings
  echo "   kill -9"
  /bin/ip netns exec c1 ping -q -i 0.02 "$(cat /run/b.address)" >/dev/null &
  pings=$!
  for host in $hosts; do
    kill -KILL "$(cat "/run/$host.pid")"
    wait "$(cat "/run/$host.pid")" 2>/dev/null
  done
  start a b
  kill "$pings"
  wait "$pings" 2>/dev/null
}

# WAY NIC WAY NIC OVERLAY [disturbed|unplugged]: host a, host b, and ESP, sleeve or VXLAN.
try_pair() {
  local begun host first length=256 network=192.0.2 overlay=$5
  title="$1 on $2, $3 on $4, $overlay${6+, $6}"
  is_wanted || return 0
  begun=$(now)
  [ -z "${WEFT_SOAK-}" ] || length=4096
  # The wire drops ESP of that network. Hosts that copy prefer sleeve anyway.
  [ "$overlay" != sleeve ] || [ "$1" = copy ] || network=198.51.100
  make_host a 1 "$1" "$2"
  make_host b 2 "$3" "$4"
  start a b
  join a 1 &
  first=$!
  join b 2 || fail "c2 cannot be attached"
  wait "$first" || fail "c1 cannot be attached"
  [ "$2" != e1000 ] || note_lost a
  exchange_checked "$length" true
  for host in $hosts; do judge_way "$host"; done
  [ "$2 $overlay" != "virtio-mq sleeve" ] || judge_lanes
  if [ "${6-}" = unplugged ]; then
    try_unplugging a 1
    try_unplugging b 2
    exchange_checked "$length" false
  elif [ -n "${6-}" ]; then
    try_reload
    try_links
    [ -z "${WEFT_SOAK-}" ] || exchange_checked "$length" false
    try_kill
    exchange_checked "$length" false
  fi
  stop a b
  for host in $hosts; do
    # What a daemon that was killed has set, the next one takes for the administrator's.
    [ "$(way "$host")${6-}" != busy ] || [ "$(deferral "$host")" = "0 0" ] ||
      fail "host $host still defers its interrupts"
  done
  remove_host a 1
  remove_host b 2
  echo "   done in $(($(now) - begun)) ms"
}

# PATTERN: weftd with host a's file says that, and ends in order.
expect_sentence() {
  local status=0
  inside a timeout 120 /bin/weftd --config /run/a.toml 2>/run/a.log || status=$?
  case $status in 69 | 78) ;; *) fail "weftd ended with code $status" ;; esac
  grep -E "$1" /run/a.log | sed 's/^/   /' | grep . || fail "weftd does not say '$1'"
}

try_refusals() {
  local network=192.0.2 overlay=ESP
  title="what DPDK cannot use"
  is_wanted || return 0
  set_huge_pages 0
  make_host a 1 uio e1000
  expect_sentence 'huge pages'
  rebind e1000 vfio-pci
  cp /run/a.toml /run/a.good
  printf '%s\n' '[dpdk]' 'huge_pages = true' >>/run/a.toml
  expect_sentence 'huge pages'
  sed 's/:12.0/:1e.0/' /run/a.good >/run/a.toml
  expect_sentence '0000:00:1e.0'
  cp /run/a.good /run/a.toml
  rebind e1000
  expect_sentence 'vfio-pci'
  [ -n "$(interface_of e1000)" ] || fail "the NIC was taken from the kernel"
  remove_host a 1
}

try_nics() {
  local tried=0
  pause=0.5 datapath=af_xdp
  : >/etc/resolv.conf
  open_monitor
  try_pair vfio virtio zero-copy igb ESP ${WEFT_SOAK:+disturbed}
  if [ -n "${WEFT_SOAK-}${WEFT_TRIALS-}" ]; then
    try_pair vfio e1000 zero-copy virtio2 ESP disturbed
    try_pair zero-copy virtio busy igb ESP
    try_pair zero-copy igb busy virtio2 ESP disturbed
    try_pair copy virtio-plain copy e1000 sleeve
    set_huge_pages 192
    try_pair vfio virtio zero-copy virtio2 sleeve
    try_pair uio e1000 zero-copy igb ESP disturbed
    try_pair vfio virtio-mq zero-copy igb VXLAN
    try_pair vfio virtio-mq zero-copy igb sleeve
    try_pair zero-copy virtio-mq zero-copy igb sleeve
    try_pair vfio virtio-hot zero-copy igb VXLAN unplugged
    try_pair uio virtio-hot vfio igb VXLAN unplugged
    try_pair vfio vmxnet3 zero-copy virtio2 VXLAN
    try_refusals
  fi
  [ "$tried" -gt 0 ] || fail "no trial matches $WEFT_TRIALS"
}
