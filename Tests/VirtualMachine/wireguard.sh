# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
# shellcheck disable=SC2034 # the variables are those of `guest`
#
# The part of `guest` for `run workers` that runs pktbench on four cores, against the kernel's
# WireGuard. Rates of an emulator mean nothing, and are neither judged nor shown.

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

try_wireguard() {
  rm -f /run/*.log
  bench "scaling.x16 1 null, scaling.x16 2 kernel-wireguard" \
    scaling --streams 16 --against kernel-wireguard
  [ "$(grep -c 'weft: .*, 2 workers' /run/pktbench.log)" = 2 ] || fail "a worker had no frames"
  bench "stream.two-hosts.encrypted.x1 null kernel-wireguard" stream --against kernel-wireguard
}
