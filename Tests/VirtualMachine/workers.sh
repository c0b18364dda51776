# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
# shellcheck disable=SC2034,SC2154 # the variables are those of `guest`
#
# The part of `guest` for `run workers` in which host a's worker loses its core. Host a has the
# cores 1 and 2. All else runs on core 0, including pings through that worker. The
# second trial runs pktbench on all four cores.

# The first worker's folder in /proc.
worker() {
  grep -l ^weft-worker "/proc/$(cat /run/a.pid)"/task/*/comm | sort -V | sed 's,/comm$,,; q'
}
current_core() { cut -d ' ' -f 39 "$(worker)/stat"; }
allowed_cores() { awk '$1 == "Cpus_allowed_list:" { print $2 }' "$(worker)/status"; }
reported_core() { weft a status --json | jq '.workers[0].core'; }

is_reported() { [ "$(reported_core)" = "$(current_core)" ]; }

# Whether the worker is pinned to one core of this pattern, and the status names it.
is_pinned() { allowed_cores | grep -qx "$1" && is_reported; }

expect_worker() {
  await 40 "$@" || fail "not '$*': the worker runs on core $(current_core)," \
    "may use $(allowed_cores), and the status says $(reported_core)"
}

# Prints the milliseconds from the answer in /run/mark to the first of 30 prompt answers in a row.
# A starved worker still runs for a moment each second, so single answers prove nothing.
outage() {
  awk -F '[][ =]+' '
    NR == 1 { mark = $2; next }
    $7 != "icmp_seq" || $2 <= mark { next }
    $8 != last + 1 || $12 > 400 { count = 0 }
    { last = $8 }
    !count++ { first = $2 }
    count == 30 { printf "%d", (first - mark) * 1000; exit }
    END { exit count < 30 }' /run/mark /run/pings
}

# Begins a step with this title.
mark() {
  title="$setting, $1"
  echo "== $title"
  grep icmp_seq /run/pings | tail -n 1 >/run/mark
}

# The round trips since the mark, in milliseconds.
round_trips() { grep -F -A 70 -f /run/mark /run/pings | sed 's/.*time=//; s/[. ].*//' | xargs; }

expect_traffic() {
  await 20 outage || fail "traffic is not back: $(round_trips)"
  echo "   traffic is back after $(outage) ms, on core $(current_core)"
  [ "$(outage)" -le 3000 ] || fail "that is more than 3 s: $(round_trips)"
}

try_realtime() {
  local core hog load
  # The kernel keeps 5 % of the core for ordinary threads, so the worker must need more.
  /bin/nsenter --net=/run/netns/c1 /bin/ping -q -A -s 8000 10.32.0.2 >/dev/null &
  load=$!
  core=$(current_core)
  mark "a realtime process on core $core"
  # Programs start slowly here, so the process marks its own start.
  rm /run/mark
  /bin/taskset -c "$core" /bin/chrt -f 50 /bin/sh -c \
    'tail -n 1 /run/pings >/run/mark; while :; do :; done' &
  hog=$!
  await 30 test -s /run/mark || fail "the realtime process does not start"
  expect_traffic
  expect_worker is_pinned $((3 - core))
  kill "$hog" "$load" || fail "the realtime process or the load has not run"
  wait "$hog" "$load" 2>/dev/null
}

# try_taskset CORES PATTERN: the pattern, here and below, has the cores where the worker may end up.
try_taskset() {
  mark "taskset to $1"
  /bin/taskset -cp "$1" "$(basename "$(worker)")" >/dev/null || fail "taskset fails"
  expect_traffic
  expect_worker is_pinned "$2"
}

try_offline() {
  local core
  core=$(current_core)
  mark "core $core goes offline"
  echo 0 >"/sys/devices/system/cpu/cpu$core/online" || fail "it stays online"
  expect_traffic
  expect_worker is_reported
  mark "core $core returns"
  echo 1 >"/sys/devices/system/cpu/cpu$core/online" || fail "it stays offline"
  expect_traffic
  expect_worker is_pinned "$1"
}

start_on_two_cores() {
  /bin/taskset -cp 1,2 $$ >/dev/null
  start a
  /bin/taskset -cp 0 $$ >/dev/null
}

try_workers() {
  local host pings setting="no setting"
  datapath=automatic pause=0.5
  make_hosts veth 1500
  for host in $hosts; do write_file "$host" automatic encrypted usual; done
  sed -i 's/^cores = .*/#cores/' /run/a.toml
  sed -i 's/^cores = .*/cores = [0]/' /run/b.toml
  start_on_two_cores
  start b
  ! grep 'no fast path' /run/a.log || fail "the kernel refuses the tc programs"
  attach
  await 120 reach || fail "c1 does not reach c2"
  /bin/ip netns exec c1 /bin/ping -D -n -i 0.1 10.32.0.2 >/run/pings &
  pings=$!
  # By now, the daemon's frequent audits after its start are over.
  await 60 grep -q icmp_seq=100 /run/pings || fail "the pings have stopped"
  # The second process follows the worker to the core that the daemon's other threads had.
  try_realtime
  try_realtime
  try_taskset 1 '[12]'
  try_taskset 1,2 '[12]'
  try_offline '[12]'

  setting="workers.cores"
  stop a
  sed -i 's/^#cores/cores = [2]/' /run/a.toml
  start_on_two_cores
  await 120 reach || fail "c1 does not reach c2 after the restart"
  try_taskset 1,2 2
  try_offline 2
  try_realtime
  kill "$pings"
  stop a b
  remove_hosts
  /bin/taskset -cp 0-3 $$ >/dev/null
}

# --- pktbench on four cores, against the kernel's WireGuard --------------------------------------

# Rates in real time mean nothing in an emulator, and are neither judged nor shown.
# bench RESULTS ARGUMENT...: each result is "NAME WORKERS COMPETITOR".
bench() {
  local expected=$1 found
  shift
  title="pktbench $*"
  echo "== $title"
  PATH=/bin /bin/pktbench "$@" --pairs 1 --seconds 2 --json - >/run/results 2>/run/pktbench.log ||
    fail "it ends with code $?"
  found=$(jq -r '[.measures[] | "\(.name) \(.workers) \(.against)"] | join(", ")' /run/results)
  [ "$found" = "$expected" ] || fail "the results are: $found"
}

try_pktbench() {
  rm -f /run/*.log
  bench "scaling.x16 1 null, scaling.x16 2 kernel-wireguard" \
    scaling --streams 16 --against kernel-wireguard
  [ "$(grep -c 'weft: .*, 2 workers' /run/pktbench.log)" = 2 ] || fail "a worker had no frames"
  bench "stream.two-hosts.encrypted.x1 null kernel-wireguard" stream --against kernel-wireguard
}
