# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# Nebula on the sites of nat-routers.sh, for comparison. The first site is lighthouse and relay.
# WEFT_NEBULA is the directory of `nebula` and `nebula-cert`.

nebula=${WEFT_NEBULA:-/usr/bin}

has_nebula() {
  if [[ -x $nebula/nebula ]]; then return; fi
  skip "not compared with Nebula: install Debian's nebula, or set WEFT_NEBULA"
  false
}

nebula_address() { echo "172.29.0.${site[$1]}"; }

# start_nebula RELAYS HOST...: RELAYS is true or false. Nebula stays on the relay if the relayed
# handshake finishes first, so it finds more direct paths without one.
start_nebula() {
  local host folder
  folder=$(mktemp -d -p "$scratch")
  env -C "$folder" "$nebula/nebula-cert" ca -name laboratory
  for host in "${@:2}"; do
    env -C "$folder" "$nebula/nebula-cert" sign -name "$host" -ip "$(nebula_address "$host")/24"
    jq -n --arg folder "$folder" --arg host "$host" --argjson site "${site[$host]}" \
      --argjson relays "$1" '
      ($site == 1) as $first | (if $first then [] else ["172.29.0.1"] end) as $servers |
      [{port: "any", proto: "any", host: "any"}] as $all | {
        pki: {ca: "\($folder)/ca.crt", cert: "\($folder)/\($host).crt",
          key: "\($folder)/\($host).key"},
        static_host_map: (if $first then {} else {"172.29.0.1": ["198.51.100.1:4242"]} end),
        lighthouse: {am_lighthouse: $first, hosts: $servers,
          local_allow_list: {interfaces: {eth0: true}}},
        relay: {am_relay: $first, relays: $servers, use_relays: $relays},
        listen: {host: "[::]", port: 4242, read_buffer: 10485760, write_buffer: 10485760},
        punchy: {punch: true, respond: true},
        tun: {mtu: 1400, tx_queue: 5000},
        logging: {level: "error"},
        firewall: {inbound: $all, outbound: $all}
      }' >"$folder/$host.yml"
    start "$host" env "$nebula/nebula" -config "$folder/$host.yml"
  done
}

nebula_path() { observed_path "$1" "$2" on "$1" ping "$(nebula_address "$2")"; }
