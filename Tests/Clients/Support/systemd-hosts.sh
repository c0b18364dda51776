# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2004,SC2034,SC2154 # hosts.sh declares the variables
#
# Two hosts, a and b, for the tests of packages. A host is a Debian of debootstrap, without a
# compiler, that systemd-nspawn boots in a network namespace. Source hosts.sh first, and set
# `cleanup` as the exit trap, which also ends the processes in `client` and `server`.

patience=120 pause=0.2
environment=(-i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin)
environment+=(DEBIAN_FRONTEND=noninteractive)
prefix=$group
namespaces=()
groups=() # control groups
mounts=()
machine_options=() # of systemd-nspawn
stream=

# --- Checks ---------------------------------------------------------------------------------------

# Runs a command, whose output is shown only if it fails.
must() {
  "$@" >"$scratch/said" 2>&1 || fail "'$*' failed: $(tail -n 30 "$scratch/said")"
}

must_not() {
  if "$@" >"$scratch/said" 2>&1; then fail "'$*' should have failed: $(<"$scratch/said")"; fi
}

says() { grep -qF -- "$1" "$scratch/said" || fail "'$1' is missing in: $(<"$scratch/said")"; }

daemon_of() { on "$1" systemctl show --property=MainPID --value weft; }

ping_by_name() {
  eventually on a ip netns exec box-a ping -nc 1 -W 1 box-b
  eventually on b ip netns exec box-b ping -nc 1 -W 1 box-a
}

# Pings of full size pass, and both hosts have sealed and opened them with the cipher that only
# libipsec-mb has.
check_encrypted() {
  must on a ip netns exec box-a ping -nqc 20 -i 0.05 -w 60 -s 1300 box-b
  eventually has_sealed a
  eventually has_sealed b
}

has_sealed() {
  on "$1" weft status connections --json | jq -e '[.. | .security? // empty] | ., any(
    .suite == "aes256gcm" and .sealed >= 20 and .opened >= 20 and .refused.not_authentic == 0)'
}

start_stream() {
  : >"$scratch/gap"
  packaging/gap "/proc/${first[a]}/root"/run/netns/box-a \
    "/proc/${first[b]}/root"/run/netns/box-b "$(on b weft dns-lookup box-b)" >"$scratch/gap" 2>&1 &
  stream=$!
  eventually grep flowing "$scratch/gap"
}

# end_stream SECONDS: the bar for the stream's longest pause.
end_stream() {
  kill "$stream" || true
  wait "$stream" || fail "the stream broke: $(<"$scratch/gap")"
  stream=
  tail -n 1 "$scratch/gap"
  soak_bar "seconds without frames" "$(awk '/^longest/ { print $4 }' "$scratch/gap")" "<= $1"
}

# upgrade_under_stream HOST COMMAND...
upgrade_under_stream() {
  local host=$1 began=$EPOCHSECONDS id before
  local state=(sh -ec "cat /etc/weft/*.*; ip -n box-$1 -4 -o address")
  say "an upgrade of host $host under a TCP stream"
  id=$(daemon_of "$host")
  before=$(on "$host" "${state[@]}")
  start_stream
  must on "$host" "${@:2}"
  ! grep '^weft: ' "$scratch/said" || fail "the upgrade complains"
  [[ $(daemon_of "$host") != "$id" ]] || fail "the upgrade did not restart weftd"
  ping_by_name
  end_stream 0.5
  eventually on "$host" journalctl -t weftd "_PID=$(daemon_of "$host")" --grep .
  must_not on "$host" journalctl -u weft --since "@$began" --grep 'Stopping|not our child'
  [[ $(on "$host" "${state[@]}") == "$before" ]] || fail "files or interfaces have changed"
}

# --- Hosts ----------------------------------------------------------------------------------------

# make_debian CODENAME FOLDER PACKAGE...: the least of Debian, with these.
make_debian() {
  local mirror inside=(unshare --pid --fork --mount-proc --root "$2" env "${environment[@]}")
  if [[ ! -e $2/etc/debian_version || -e $2/debootstrap ]]; then
    say "a clean Debian $1"
    mirror=$(apt-get indextargets --format "\$(REPO_URI)" 'Codename: bookworm' 'Label: Debian')
    [[ -n $mirror ]] || fail "apt knows no mirror of Debian 12: run apt-get update"
    must unshare --mount debootstrap --variant=minbase "$1" "$2" "${mirror%%$'\n'*}"
  fi
  if "${inside[@]}" dpkg -s "${@:3}" >/dev/null 2>&1; then return; fi
  must "${inside[@]}" apt-get update
  must "${inside[@]}" apt-get install -y --no-install-recommends \
    -o Dpkg::Options::=--force-unsafe-io "${@:3}"
}

# make_root HOST DEBIAN NAME: the host's files, in $scratch/HOST; NAME tells its roots apart.
make_root() {
  local root=$scratch/$1 own=$scratch/$3
  mkdir -p "$root" "$own"{-upper,-overlay}
  mount -t overlay -o "lowerdir=$2,upperdir=$own-upper,workdir=$own-overlay" none "$root"
  mounts+=("$root")
  echo "host-$3" >"$root/etc/hostname"
  tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
  : >"$root/etc/resolv.conf"
  # The kernel is this machine's, and its settings stay as they are.
  must systemctl --root "$root" mask systemd-{sysctl,binfmt,modules-load}.service timers.target
}

# The network namespaces of hosts a and b, at 192.0.2.1 and 192.0.2.2.
make_wire() {
  local host number=0
  mkdir -p "$scratch"/{packages,sockets}
  for host in a b; do
    ip netns add "$prefix-$host"
    namespaces+=("$prefix-$host")
  done
  ip -n "$prefix-a" link add eth0 type veth peer name eth0 netns "$prefix-b"
  for host in a b; do
    ip -n "$prefix-$host" address add "192.0.2.$((++number))/24" dev eth0
    ip -n "$prefix-$host" link set eth0 up
    must ip netns exec "$prefix-$host" ethtool -K eth0 tx off tso off gso off
  done
}

# run_machine HOST ARGUMENT...: systemd-nspawn with these more. To hosts.sh it is a machine.
#
# Each boot has control groups of its own, as this machine may have no systemd that makes them.
run_machine() {
  local host=$1 tree group own=() name=$prefix-${#groups[@]}
  # One name in all trees, or systemd-nspawn makes more groups.
  for tree in $(findmnt -nro TARGET -t cgroup2) $(findmnt -nro TARGET -O name=systemd); do
    mkdir -m 755 "$tree/$name"
    own+=("$tree/$name")
    groups+=("$tree/$name")
  done
  (
    for group in "${own[@]}"; do echo "$BASHPID" >"$group/cgroup.procs"; done
    # As on a host, /proc/sys/net can be written. That hides /sys/module, which DPDK needs.
    export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
    SYSTEMD_NSPAWN_LOCK=0 exec systemd-nspawn --directory "$scratch/$host" \
      --machine "$prefix-$host" --register=no --keep-unit --link-journal=no --resolv-conf=off \
      --console=read-only --network-namespace-path "/run/netns/$prefix-$host" \
      --capability=CAP_NET_ADMIN,CAP_IPC_LOCK,CAP_BPF,CAP_PERFMON --system-call-filter=bpf \
      --bind-ro /sys/module \
      --bind-ro "$scratch/packages:/packages" --bind "$scratch/sockets:/run/sockets" "${@:2}"
  ) >"$scratch/$host.log" 2>&1 &
  keeper[$host]=$!
}

boot() {
  run_machine "$1" --boot "${machine_options[@]}"
  eventually pgrep -x -P "${keeper[$1]}" systemd
  first[$1]=$(<"$scratch/last")
  eventually on "$1" systemctl is-active multi-user.target
}

shut_down() {
  kill "${keeper[$1]}"
  wait "${keeper[$1]}" || true
  unset "first[$1]"
}

add_box() {
  must on "$1" sh -ec "weft expose; ip netns add box-$1"
  eventually on "$1" weft dns-args
  must on "$1" weft attach --netns "box-$1" --resolver
}

cleanup() {
  local result=$? host name
  trap '' INT TERM HUP
  set +e
  for name in $stream ${client-} ${server-}; do kill "$name" 2>/dev/null; done
  for host in "${!first[@]}"; do
    ((result == 0)) || on "$host" journalctl -qu weft -u docker >"$scratch/$host-journal.log" 2>&1
  done
  show_logs "$result"
  for host in "${!keeper[@]}"; do
    for name in $(pgrep -P "${keeper[$host]}"); do kill -KILL "$name"; done
    kill "${keeper[$host]}" 2>/dev/null
  done
  wait
  remove_groups
  for name in "${namespaces[@]}"; do ip netns del "$name"; done
  for name in "${mounts[@]}"; do umount "$name"; done
  rm -rf --one-file-system -- "$scratch"
  exit "$result"
}
