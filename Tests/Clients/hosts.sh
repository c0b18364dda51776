# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Hosts in namespaces, for the scripts of this folder. Nothing leads out of them, and all that runs
# in them ends with the script. A script takes one of two kinds:
#
# - `enter_sandbox`, then `make_host`: a host is a network namespace with a weftd. All share files
#   and processes with the script, which makes them cheap and easy to look into.
# - `begin_machines`, then `make_machine`: a machine has its own network, mounts and processes, for
#   programs that take a host for theirs, such as `weft launch`, Docker and a kubelet.
#
# Who reads this file is at the top of the checkout afterwards, with the programs of the last build
# or WEFT_BIN_DIR in its PATH. WEFT_SEED decides all that it draws. If it fails, its hosts' logs
# are kept in WEFT_LOGS, or else in .build/logs.

# shellcheck source=Tests/Clients/verdict.sh
source "$(dirname "${BASH_SOURCE[0]}")/verdict.sh"

script_arguments=("$@")
top=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
cd "$top" || exit
programs=$(programs_folder)
PATH=$programs:$PATH:/usr/sbin
unset WEFT_SOCKET WEFT_PASSWORD WEAVE_PASSWORD WEAVE_HTTP_ADDR DOCKER_HOST DOCKER_CONTEXT

scratch=             # a folder for files and logs, which goes with the script
group=weft-$title-$$ # control groups of this name, or of it and a dash and more, go with it, too
declare -A daemon=() # by host, its weftd
declare -A first=()  # by machine, its first process
declare -A keeper=() # by machine, who started that

# What a script may set otherwise.
patience=60    # seconds for which `eventually` tries
pause=0.05     # seconds between two tries
environment=() # arguments of env for commands on machines
disk=          # if set, a machine's files are in $scratch/NAME; else in its own memory
init=(bash -c 'sleep 7200 & wait') # a machine's first process; this one reaps orphans
more_logs() { :; }                 # shows what else explains a failure

# --- Randomness ----------------------------------------------------------------------------------

# Seeds $RANDOM, though not that of subshells, and exports the seed for the programs of Support.
use_seed() {
  export WEFT_SEED=${WEFT_SEED:-1}
  if [[ ! $WEFT_SEED =~ ^(0|[1-9][0-9]{0,9})$ ]] || ((WEFT_SEED >= 1 << 31)); then
    fail "WEFT_SEED is '$WEFT_SEED': give a decimal number below 2^31"
  fi
  RANDOM=$WEFT_SEED
}

use_seed

# seeded_bytes COUNT
seeded_bytes() {
  python3 -Sc 'import random, sys
sys.stdout.buffer.write(random.Random(sys.argv[1]).randbytes(int(sys.argv[2])))' "$WEFT_SEED" "$1"
}

# --- Checking ------------------------------------------------------------------------------------

say() { echo "== $SECONDS s: $*"; }

# within SECONDS COMMAND...: tries until it succeeds. What it printed last is in $scratch/last.
within() {
  local end=$((SECONDS + $1))
  until "${@:2}" >"$scratch/last" 2>&1; do
    ((SECONDS < end)) || fail "not within $1 s: ${*:2}: $(tail -n 40 "$scratch/last")"
    sleep "$pause"
  done
}

eventually() { within "$patience" "$@"; }

# prints PATTERN COMMAND...: whether what it prints matches, however it ends.
prints() {
  local text
  text=$("${@:2}" 2>&1) || true
  [[ $text =~ $1 ]] || { echo "$text" && false; }
}

# expect PATTERN COMMAND...: fails unless it prints that.
expect() { prints "$@" >&2 || fail "'${*:2}' does not print '$1'"; }

# quietly COMMAND...: shows its output only if it fails.
quietly() { "$@" >"$scratch/last" 2>&1 || fail "$*: $(<"$scratch/last")"; }

# need TOOL...: fails without root or Weft's programs, and skips the script without one of these.
need() {
  local tool
  ((EUID == 0)) || fail "it makes namespaces: run it as root"
  [[ -x $programs/weft && -x $programs/weftd ]] || fail "$programs lacks programs: run make build"
  for tool in "$@"; do
    command -v "$tool" >/dev/null || skip_rest "$tool is missing: run .ci/run install:soak"
  done
}

# Skips a part unless WEFT_EARLIER_WEFTD names the weftd of a release, beside its other programs.
has_release() {
  if [[ -x ${WEFT_EARLIER_WEFTD-} ]]; then return; fi
  skip "WEFT_EARLIER_WEFTD names no weftd of a release; .ci/build-release builds one"
  false
}

# release_is_before VERSION
release_is_before() {
  local version
  read -r version _ < <("$WEFT_EARLIER_WEFTD" --version)
  ! printf '%s\n' "$1" "$version" | sort -CV
}

# --- Both kinds ----------------------------------------------------------------------------------

# on NAME COMMAND...: runs it on a machine, or in the network namespace of a host or a container.
on() {
  if [[ -v first[$1] ]]; then
    nsenter --target "${first[$1]}" --net --mount --pid --uts --ipc -- \
      timeout --foreground 300 env "${environment[@]}" "WEFT_SEED=$WEFT_SEED" "${@:2}"
  else
    WEFT_SOCKET=/run/$1.sock nsenter "--net=/run/netns/$1" "${@:2}"
  fi
}

# plug NAME NUMBER: its eth0 is up, at 192.0.2.NUMBER.
plug() { on "$1" sh -ec "ip address add 192.0.2.$2/24 dev eth0; ip link set eth0 up"; }

# Their eth0 sends complete frames, as over a wire: a veth would leave checksums and GSO undone.
no_offloads() {
  local name
  for name in "$@"; do on "$name" ethtool -K eth0 tx off tso off gso off >/dev/null; done
}

# cover FOLDER STORE: what is written to the folder goes to the store. Only with mounts of our own.
cover() {
  mkdir -p "$2$1"/{upper,spare}
  mount -n -t overlay overlay "$1" -o "lowerdir=$1,upperdir=$2$1/upper,workdir=$2$1/spare"
}

# own_etc STORE: an /etc without this machine's identity, name servers and networks.
own_etc() {
  cover /etc "$1" || return
  rm -rf /etc/{cni,containers,docker,machine-id,netns,resolv.conf,weft}
  : >/etc/resolv.conf
  tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
}

forget_proxies() { unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY; }

# --- Refusals ------------------------------------------------------------------------------------
#
# Silence may also be a slow machine or a broken probe, so a refusal is shown by a counter. COUNTER
# is a command in one word, which prints lines of "NAME NUMBER", such as 'policy_drops a'.

# metrics_of HOST [SECONDS]
metrics_of() {
  local socket=/run/$1.sock
  if [[ -v first[$1] ]]; then socket="/proc/${first[$1]}/root"/run/weft/weft.sock; fi
  curl -sSf -m "${2-$patience}" --unix-socket "$socket" http://weft/metrics
}

# frame_drops HOST REASON: the frames that its workers have dropped for this reason.
frame_drops() { metrics_of "$1" | grep -F "weft_frames_dropped_total{reason=\"$2\"}"; }

# policy_drops HOST: by rule. The reason policyRefused would also rise for frames of no connection.
policy_drops() {
  metrics_of "$1" | awk '/^weft_filter_refused_frames_total/ {
    count = $NF; $NF = ""; gsub(/ /, "_"); print $0, count }'
}

# nft_refusals PREFIX...: what Weft's tables have refused in the namespace that a prefix like `on a`
# enters. The number is the milliseconds until the set element expires, which each packet raises.
nft_refusals() {
  "$@" nft list sets | awk '
    function amount(unit) { return match($0, "[0-9]+" unit) ? substr($0, RSTART) + 0 : 0 }
    BEGIN { RS = "[,{}\n]" }
    $1 == "set" { set = $2 }
    set ~ /^(refused_|isolated_attempts)/ && split($0, halves, " expires ") == 2 {
      gsub(/[ \t]/, "", halves[1])
      $0 = halves[2] " "
      print halves[1], 60000 * amount("m[^s]") + 1000 * amount("s") + amount("ms")
    }'
}

# is_dropped COUNTER PROBE...: whether the probe fails while the counter rises. The probe need not
# wait long for an answer. Returns 2 if it got one.
is_dropped() {
  local before
  before=$($1) || return 1
  if "${@:2}"; then return 2; fi
  $1 | awk 'NR == FNR { before[$1] = $2; next } $2 > before[$1] + 0 { has_risen = 1 }
    END { exit !has_risen }' <(echo "$before") - || ! echo "'$1' has not risen"
}

# expect_drop COUNTER PROBE...: probes until the counter rises, and fails at the first answer. For a
# rule that is still on its way, use `eventually is_dropped`.
expect_drop() {
  local end=$((SECONDS + patience)) text
  until text=$(is_dropped "$@" 2>&1); do
    (($? != 2)) || fail "'${*:2}' is not refused: $text"
    ((SECONDS < end)) || fail "'${*:2}' fails for another reason: $text"
    sleep "$pause"
  done
}

# --- Failures ------------------------------------------------------------------------------------

repeating_command() {
  local name words=()
  for name in $(compgen -e WEFT_); do
    case ${name#WEFT_} in
      *PASSWORD | *TOKEN) [[ ${!name} != 1 ]] || words+=("$name=1") ;;
      LOGS | SANDBOX) ;;
      *) words+=("$name=${!name}") ;;
    esac
  done
  printf ' %q' "${words[@]}" "${script#"$top"/}" "${script_arguments[@]}"
}

# The nonzero counters of what weftd and the kernel have dropped, for each machine and namespace.
show_drops() {
  local name names=("${!first[@]}") namespace metrics
  if is_in_sandbox; then names+=(/run/netns/*); fi
  for name in "${names[@]##*/}"; do
    namespace=/run/netns/$name
    if [[ -v first[$name] ]]; then namespace=/proc/${first[$name]}/ns/net; fi
    {
      metrics=$(metrics_of "$name" 5) || (($? != 28)) || echo "unknown, as weftd does not answer"
      grep -E '^weft_.*(drop|refused|lost).* [1-9][0-9]*$' <<<"$metrics"
      nsenter "--net=$namespace" nstat -as | awk '/Drop|Errors|Discards|RateLim/ { print $1, $2 }'
      nsenter "--net=$namespace" ip -j -s link | jq -r '.[] | .ifname as $link | .stats64
        | to_entries[] | select(.value.dropped > 0) | "\($link) \(.key) \(.value.dropped)"'
    } | sed "s/^/dropped on $name: /"
  done
} 2>/dev/null

# keep_logs NAME: copies the logs, but no other files, as those may be keys. Shows the drops.
keep_logs() {
  local folder=${WEFT_LOGS:-$top/.build/logs} name file
  mkdir -p "$folder" && folder=$(mktemp -d "$folder/$1.XXXX") || return 0
  for file in "$scratch"/*.log; do
    if [[ -f $file ]]; then redact <"$file" >"$folder/${file##*/}"; fi
  done
  for name in "${!first[@]}"; do
    for file in "/proc/${first[$name]}/root"/var/lib/weft/*.log*; do
      if [[ -f $file ]]; then redact <"$file" >"$folder/$name.${file##*/}"; fi
    done
  done
  echo "the logs are in $folder"
  show_drops | tee "$folder/drops.txt"
}

# show_logs STATUS: explains a failure, but not an interrupt. For an EXIT trap, while hosts run.
show_logs() {
  if (($1 == 0 || $1 == 130)); then return; fi
  # The trap inherits the redirections of a function that has called `fail`.
  if [[ -z $failure || ! /dev/fd/2 -ef /dev/fd/${console-2} ]]; then
    : "${failure:=exit code $1 of $BASH_COMMAND; in ${FUNCNAME[*]:1}, lines ${BASH_LINENO[*]:1}}"
    redact <<<"${script##*/}: FAIL: $failure" >&"${console-2}"
  fi
  {
    echo "the seed is $WEFT_SEED; repeat with:$(repeating_command)"
    keep_logs "${script##*/}" || true
    { tail -n 20 "$scratch"/*.log || true; more_logs || true; } 2>/dev/null | cut -c -300
  } | redact >&"${console-2}"
}

# --- Hosts ---------------------------------------------------------------------------------------

is_in_sandbox() { (($$ == 1)) && [[ ${WEFT_SANDBOX-} == "$title" ]]; }

# enter_sandbox ARGUMENT...: starts the script again with these, in namespaces that end with it.
# There /run, which is $scratch, and /etc are its own, and the bridge `wire` joins its hosts.
enter_sandbox() {
  if ! is_in_sandbox; then
    need curl ip jq
    WEFT_SANDBOX=$title exec unshare --net --mount-proc --pid --kill-child "$script" "$@"
  fi
  forget_proxies
  mount -n -t tmpfs tmpfs /run
  scratch=/run
  exec {console}>&2
  trap 'show_logs $?' EXIT
  trap 'exit 130' INT TERM HUP
  own_etc /run/covers
  ip link add wire up type bridge
  # Or the bridge drops damaged packets.
  sysctl -qe net.bridge.bridge-nf-call-iptables=0
}

# add_to_wire NUMBER: a network namespace of that name, at 192.0.2.NUMBER and 02:00:00:00:01:NUMBER.
add_to_wire() {
  ip netns add "$1"
  ip link add "to$1" up master wire type veth \
    peer name eth0 address "$(printf 02:00:00:00:01:%02x "$1")" netns "/run/netns/$1"
  on "$1" ip link set lo up
  plug "$1" "$1"
}

# make_host NUMBER LINE...: the same with a weftd, whose file /run/NUMBER.toml begins with these.
make_host() {
  [[ -e /run/netns/$1 ]] || add_to_wire "$1"
  printf '%s\n' "${@:2}" '[underlay]' 'interface = "eth0"' '[store]' "path = '/run/$1.db'" \
    '[api]' "socket = '/run/$1.sock'" 'address = "127.0.0.1:6784"' '[metrics]' >"/run/$1.toml"
  # These hosts share the machine's host name.
  grep -q nickname "/run/$1.toml" || sed -i "/^\[mesh\]$/a nickname = 'host$1'" "/run/$1.toml"
  ip netns exec "$1" weftd --config "/run/$1.toml" 2>"/run/$1.log" &
  daemon[$1]=$!
  eventually on "$1" curl -sSf --fail-early 127.0.0.1:678{2,4}/status
}

# signal HOST SIGNAL: for its weftd.
signal() { kill "-$2" "${daemon[$1]}"; }

# --- Machines ------------------------------------------------------------------------------------

# begin_machines TOOL...: before the first machine; the script needs these tools.
begin_machines() {
  need ethtool ip jq pgrep "$@"
  forget_proxies
  scratch=$(mktemp -d -t "weft-$title.XXXXXX")
  exec {console}>&2
  trap remove_machines EXIT
  trap 'exit 130' INT TERM HUP
}

# boot_machine HOME HOSTNAME DISK PROGRAMS INIT...: the first process of new namespaces.
boot_machine() {
  local home=$1 folder
  hostname "$2"
  ip link set lo up
  mkdir -p "$home"
  [[ -n $3 ]] || mount -n -t tmpfs -o mode=755 tmpfs "$home"
  mkdir -p "$home"/{groups,var/lib,var/log}
  mount -n --rbind /sys/fs/cgroup "$home/groups"
  mount -n -t sysfs sysfs /sys
  mount -n --move "$home/groups" /sys/fs/cgroup
  if [[ -e $home/etc ]]; then cover /etc "$home"; else own_etc "$home"; fi
  cover /opt "$home"
  mount -n -t tmpfs tmpfs /dev/shm
  mount -n -t tmpfs -o mode=755 tmpfs /run
  # For users who may not enter the checkout.
  mkdir /run/programs
  mount -n --bind "$4" /run/programs
  for folder in /var/lib /var/log; do mount -n --bind "$home$folder" "$folder"; done
  touch "$home.ready"
  exec "${@:5}"
}

# make_machine NAME [HOSTNAME]: its /etc, /opt, /run, /var/lib and /var/log are its own.
make_machine() {
  unshare --net --mount --pid --uts --ipc --kill-child --mount-proc \
    bash -ec "$(declare -f cover own_etc boot_machine); boot_machine \"\$@\"" boot \
    "$scratch/$1" "${2-host-$1}" "$disk" "$programs" "${init[@]}" >"$scratch/$1-boot.log" 2>&1 &
  keeper[$1]=$!
  eventually test -e "$scratch/$1.ready"
  first[$1]=$(pgrep -P "${keeper[$1]}")
}

# join_machines MACHINE MACHINE: by a veth pair, as 192.0.2.1 and 192.0.2.2.
join_machines() {
  nsenter --target "${first[$1]}" --net ip link add eth0 type veth peer eth0 netns "${first[$2]}"
  plug "$1" 1
  plug "$2" 2
}

# make_pair MACHINE MACHINE: two new machines, joined like that.
make_pair() {
  make_machine "$1"
  make_machine "$2"
  join_machines "$1" "$2"
}

# make_lan NAME...: replaces all machines with these, at 192.0.2.1 and up on the bridge `wire` of
# the machine `switch`.
make_lan() {
  local name number=0
  for name in "${!keeper[@]}"; do
    power_off "$name"
    rm -r "${scratch:?}/$name"{,.ready}
  done
  make_machine switch
  on switch ip link add wire up type bridge
  for name in "$@"; do add_to_lan "$name" $((++number)); done
}

# add_to_lan NAME NUMBER
add_to_lan() {
  make_machine "$1"
  connect_to_switch "$@"
}

# connect_to_switch MACHINE NUMBER
connect_to_switch() {
  nsenter --target "${first[switch]}" --net \
    ip link add "to-$1" up master wire type veth peer eth0 netns "${first[$1]}"
  plug "$1" "$2"
  no_offloads "$1"
}

# start MACHINE PROGRAM ARGUMENT...: a daemon, which writes to $scratch/MACHINE-PROGRAM.log.
start() {
  # shellcheck disable=SC2016
  on "$1" setsid --fork sh -c 'echo $$ >"/run/$0.test"; exec "$0" "$@"' "${@:2}" \
    >>"$scratch/$1-$2.log" 2>&1
}

# end MACHINE PROGRAM SIGNAL: ends a daemon of `start`, and waits until it is gone.
end() {
  local id
  id=$(on "$1" cat "/run/$2.test")
  on "$1" kill "-$3" "$id"
  eventually on "$1" test ! -e "/proc/$id"
}

# Ends a machine with all that runs on it.
power_off() {
  kill -KILL "${first[$1]:-${keeper[$1]}}"
  wait "${keeper[$1]}" || true
  unset "first[$1]" "keeper[$1]"
} 2>/dev/null

# cut_power MACHINE: for a machine on the LAN with a `disk`. Its peers see no connection close.
cut_power() {
  on "$1" cat /sys/class/net/eth0/address >"$scratch/$1.mac"
  on switch ip link delete "to-$1"
  power_off "$1"
  rm "$scratch/$1.ready"
}

# restore_power MACHINE NUMBER: boots it with the same files and MAC address.
restore_power() {
  add_to_lan "$1" "$2"
  on "$1" ip link set eth0 address "$(<"$scratch/$1.mac")"
}

# A control group can go only a moment after its last process.
remove_groups() {
  local folders end=$((SECONDS + 30))
  while ((SECONDS < end)); do
    mapfile -t folders < <(
      find /sys/fs/cgroup -maxdepth 2 -type d '(' -name "$group" -o -name "$group-*" ')'
    )
    ((${#folders[@]} > 0)) || return 0
    find "${folders[@]}" -depth -type d -delete || sleep 0.1
  done
} 2>/dev/null

remove_machines() {
  local result=$? name
  trap '' INT TERM HUP ERR
  set +e
  show_logs "$result"
  for name in "${!keeper[@]}"; do power_off "$name"; done
  {
    for name in $(jobs -p); do kill "$name"; done
    wait
  } 2>/dev/null
  remove_groups
  rm -rf -- "$scratch"
  exit "$result"
}
