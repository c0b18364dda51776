# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2016
#
# For Tests/Clients/released: saves the data that a daemon stores, and starts a daemon on such data.
# The host uses AF_XDP, because the connection table is then a file.

# The state that a daemon must recover.
list_state() {
  api GET /attachments | jq -c '.[] | {netns, interface, mac, addresses, labels, vlan, isolated}'
  api GET /ip | jq -c '.owned[] | {containerid, addrs}'
  api GET /policies | jq -c '.[].policy'
  api GET /services | jq -c '.[].service'
  api GET /cluster/services | jq -c '.[].service'
  api GET /names/printer | jq -c '{printer: .}'
}

has_state() { list_state | sort | diff "$1" -; }

# send_datagram CONTAINER ADDRESS: from port 4000 to port 4000.
send_datagram() { on "$1" socat -u - "UDP:$2:4000,sourceport=4000,reuseaddr" <<<hello; }

# The policy lets `pod` reach `db` only within a connection that `db` has opened.
reply_arrives() {
  on db timeout 1 socat -u UDP-RECVFROM:4000 - >/run/reply &
  sleep 0.2
  send_datagram pod 10.32.7.1
  wait $! && grep -q hello /run/reply
}

# record_storage FOLDER
record_storage() {
  local host=1 ports=() address
  mkdir "$1"
  if grep -qx port.dpdk "$record/configuration.txt"; then
    ports=('[[port]]' 'name = "guest"' 'dpdk = "net_vhost1,iface=/run/guest.sock"'
      'address = "10.32.7.5/12"')
  fi
  printf '%s\n' '[ipam]' 'host_count = 1' "${ports[@]}" >"$1/settings.txt"
  start_host 1 engine "$(<"$1/settings.txt")"
  populate >/dev/null
  ip netns add lan
  ip netns add open
  on 1 weft attach --netns lan --vlan 100 --parent eth0 192.168.100.7/24
  on 1 weft attach --netns open --no-isolation
  if has_command 'attach --memif'; then
    api POST /attachments -f -d '{"memif": "/run/app.sock", "addresses": ["10.32.7.4/12"]}'
  fi >/dev/null
  address=$(on pod ip -j -4 address show eth0 | jq -r '.[0].addr_info[0].local')
  eventually on db ping -c 1 -W 1 "$address"
  if reply_arrives; then fail "the policy does not protect db"; fi
  send_datagram db "$address"
  eventually reply_arrives
  list_state | sort >"$1/state.txt"
  stop_host 1
  on 1 ip -j link | jq -r '.[] | select(.ifalias // "" | test("^weft[0-9]+ if="))
    | "\(.ifindex) \(.ifname) \(.altnames // ["-"] | join(",")) \(.ifalias)"' \
    >"$1/attachments.txt"
  (cd /run && tar -cz --sparse --numeric-owner 1.db* 1.sock.cni 1.sock.connections-1) \
    >"$1/files.tar.gz"
  remove_hosts
}

# add_alternative_name INDEX NAME: by RTM_NEWLINKPROP, because `ip` refuses a name with a slash.
add_alternative_name() {
  on 1 python3 - "$@" <<'END'
import socket, struct, sys
def attribute(kind, data):
    return struct.pack("HH", 4 + len(data), kind) + data + bytes(-len(data) % 4)
name = attribute(0x8000 | 52, attribute(53, sys.argv[2].encode() + b"\0"))
body = struct.pack("IiII", 0, int(sys.argv[1]), 0, 0) + name
netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW)
netlink.send(struct.pack("IHHII", 16 + len(body), 108, 5, 0, 0) + body)
sys.exit(struct.unpack_from("i", netlink.recv(4096), 16)[0] != 0)
END
}

# restore_attachment INTERFACE ALTERNATIVE_NAMES RECORD INDEX: makes the veth pair again. Only the
# inode of the container's namespace differs from the saved record.
restore_attachment() {
  local alias=$3 word container
  local -A field=()
  for word in $3; do field[${word%%=*}]=${word#*=}; done
  if [[ ${field[path]} == /run/netns/* ]]; then
    container=${field[path]##*/}
    ip netns add "$container"
    alias=${alias/ns=${field[ns]}/ns=$(stat -c %i "${field[path]}")}
    on 1 ip link add "$1" index "$4" up mtu 1376 type veth \
      peer name "${field[if]}" mtu 1376 address "${field[mac]}" netns "$container"
    on "$container" ip address add "${field[ip]}" dev "${field[if]}"
    on "$container" ip link set "${field[if]}" up
    on "$container" ethtool -K "${field[if]}" tx off >/dev/null
  else
    on 1 ip link add "$1" index "$4" type veth peer index $(($4 + 100))
  fi
  on 1 ip link set "$1" alias "$alias"
  for word in ${2//,/ }; do
    if [[ $word != - ]]; then add_alternative_name "$4" "$word"; fi
  done
}

# expect_storage_opens FOLDER
expect_storage_opens() {
  local host=1 index interface names alias
  say "$1"
  tar -xzf "$1/files.tar.gz" -C /run
  add_to_wire 1
  while read -r index interface names alias; do
    restore_attachment "$interface" "$names" "$alias" "$index"
  done <"$1/attachments.txt"
  start_host 1 engine "$(<"$1/settings.txt")"
  eventually reply_arrives
  eventually has_state "$1/state.txt"
  eventually on web ping -c 1 -W 1 10.32.7.1
  expect_drop 'frame_drops 1 policyRefused' on open ping -c 1 -W 0.2 10.32.7.1
  run_cni DEL ''
  if on pod ip link show eth0 &>/dev/null; then fail "weft-cni does not read its record"; fi
  stop_host 1
  remove_hosts
}
