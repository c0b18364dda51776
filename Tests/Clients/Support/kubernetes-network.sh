# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034,SC2154
#
# What `kubernetes-record` and `kubernetes-reset` share: a third machine, a firewall, and what the
# API server records of the network.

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
