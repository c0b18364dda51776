# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154,SC2034
#
# Three machines a, b and c with Weft's defaults and Docker, which can lose power and boot again.

# shellcheck source=Tests/Clients/Support/docker.sh
source Tests/Clients/Support/docker.sh

disk=yes
declare -A number=([a]=1 [b]=2 [c]=3)

more_logs() { tail -n 20 "$scratch"/*/var/lib/weft/weftd.log; }

# proxied MACHINE COMMAND...: a client of the proxy.
proxied() { on "$1" env DOCKER_HOST=unix:///run/weft-docker.sock "${@:2}"; }

# compose MACHINE PROJECT ARGUMENT...: with the file $scratch/PROJECT.yml.
compose() { quietly proxied "$1" docker-compose -p "$2" -f "$scratch/$2.yml" "${@:3}"; }

join_cluster() { on a weft invite --address 192.0.2.1 2>/dev/null | quietly on "$1" weft join; }

# make_docker_cluster [FLAG...]: for `weft init`.
# shellcheck disable=SC2120
make_docker_cluster() {
  local host
  for host in a b c; do [[ -v first[$host] ]] || rm -rf "${scratch:?}/$host"; done
  make_lan a b c
  quietly on a weft init "$@"
  for host in b c; do join_cluster "$host"; done
  for host in a b c; do
    start_dockerd "$host"
    import_box "$host"
  done
}

# relaunch MACHINE FOLDER: with the programs of that folder.
relaunch() {
  quietly on "$1" weft stop
  quietly on "$1" env "PATH=$2:$PATH" weft launch
}

restart_docker() {
  end "$1" dockerd TERM
  start_dockerd "$1"
}

# boot MACHINE: after `cut_power`.
boot() {
  restore_power "$1" "${number[$1]}"
  quietly on "$1" weft launch
  start_dockerd "$1"
}

# shut_down MACHINE: in the order of systemd.
shut_down() {
  end "$1" dockerd TERM
  quietly on "$1" weft stop
  cut_power "$1"
}

# has_lost MACHINE OTHER: whether the other has left the machine's mesh.
has_lost() { ! on "$1" weft status peers | grep "^[^ ]*(host-$2)"; }
