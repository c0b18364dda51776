# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034,SC2154
#
# For clusters of three machines: a firewall, and what the API server records of the network.

address[c]=192.0.2.3

# Ends the API server, and deletes all that it has stored.
end_api_server() {
  end a kube-apiserver KILL
  end a etcd KILL
  rm -rf "${scratch:?}"/{a/var/lib/etcd,cache}
}

# hide NODE: its firewall drops Weft's ports.
hide() {
  on "$1" nft -f - <<END
table inet hidden {
  chain in { type filter hook prerouting priority -400; th dport 6783-6784 drop; }
  chain out { type filter hook output priority -400; th dport 6783-6784 drop; }
}
END
}

reveal() { on "$1" nft delete table inet hidden; }

recorded() { system get configmap weft-network -o 'jsonpath={.data.range} {.data.divided}'; }
marks() { kube get nodes -o json | jq -r '.items[].metadata.annotations["weft.network"] // empty'; }

# node_addresses NODE...: those of weft0.
node_addresses() {
  local node
  for node; do on "$node" ip -j -4 address show weft0 | jq -r '.[].addr_info[].local'; done
}

recorded_encryption() { system get configmap weft-network -o 'jsonpath={.data.encryption}'; }

# key_states: the last word of each Node's key.
key_states() {
  kube get nodes -o json |
    jq -r '.items | map(.metadata.annotations["weft.key"] // "none" | split(" ")[-1]) | join(" ")'
}

# begin_lan NODE...: machines for kubelets on a switch, and the images.
begin_lan() {
  local node
  begin_machines findmnt
  trap 'echo "$title: FAIL: in ${FUNCNAME[*]:-main}, lines $LINENO ${BASH_LINENO[*]}" >&2' ERR
  make_machine switch
  on switch ip link add wire up type bridge
  on switch sysctl -qe net.bridge.bridge-nf-call-iptables=0
  for node; do
    add_machine "$node"
    connect_to_switch "$node" "${address[$node]##*.}"
  done
  make_box_image
  make_weft_image
}

# end_flows_within MILLISECONDS: no flow has broken, or paused for longer.
end_flows_within() {
  local name names=("${!flow[@]}") milliseconds
  end_flows '^$'
  for name in "${names[@]}"; do
    read -r _ _ milliseconds <"$scratch/$name.result"
    ((milliseconds <= $1)) || fail "$name has paused for more than $1 ms"
  done
}
