# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
# shellcheck disable=SC2034,SC2154 # the variables are those of `guest`
#
# The part of `guest` for `run kernel`: a host that sets nothing works on the kernel of another
# Debian, and is told what that one lacks. Expectations go by the number, as weftd's must not.

is_older() { [ "$(printf '%s\n' "$1" "$(uname -r)" | sort -V | head -n 1)" != "$1" ]; }

# Whether the doctor has a note of the kernel with these words.
is_noted() { grep -q "^note .*$1" /run/findings; }

ask_doctor() {
  title="weft doctor"
  is_wanted || return 0
  make_hosts veth 9000
  write_file a automatic mesh usual
  inside a /bin/weft doctor --config /run/a.toml --json |
    jq -r '.findings[] | select(.check == "kernel") | "\(.level) \(.text)"' | tee /run/findings
  grep -q '^ok .*shared UMEM.*nftables' /run/findings || fail "not all that is needed is found"
  if grep -q ^problem /run/findings; then fail "the kernel is refused"; fi
  [ "$(is_noted 'no fast path' && echo lacks)" = "$(is_older 5.19 && echo lacks)" ] ||
    fail "it is wrong about the fast path"
  [ "$(is_noted 'no jumbo' && echo lacks)" = "$(is_older 6.6 && echo lacks)" ] ||
    fail "it is wrong about jumbo frames"
  remove_hosts
}

# Names, the way to the host and out of it, a service and a policy.
try_host() {
  local host
  title="names, and the host"
  : >/etc/resolv.conf
  is_wanted || return 0
  make_hosts virtio 1500
  for host in $hosts; do write_file "$host" automatic mesh usual; done
  start a b
  attach
  weft b expose 10.32.0.9/24 >/dev/null || fail "host b is not exposed"
  await 60 inside c1 ping -c 1 -W 1 10.32.0.9 || fail "c1 does not reach host b"
  await 60 inside c2 nslookup -type=a c1.weave.local 10.32.0.9 || fail "c1 has no name"
  transfer b c1 10.32.0.9 1024
  ip -n c2 route replace default via 10.32.0.9
  # Host a has no route back, so only a masqueraded request is answered.
  await 60 inside c2 ping -c 1 -W 1 192.0.2.1 || fail "c2 does not reach the world"
  weft b status | grep -A 1 "Fast path"
  [ "$(weft b status --json | jq -c .problems)" = "[]" ] || fail "$(weft b status | grep Problem)"
  stop a b
  remove_hosts
}

try_kernel() {
  local method=segments
  datapath=automatic
  # `vxlan` stands for whether the status has a reason why the kernel does not carry everything.
  if is_older 5.19; then method=xdp vxlan=no fast=no; fi
  ask_doctor
  for secret in plain encrypted; do trial virtio "$method" "$secret"; done
  trial veth socket encrypted
  try_host
  try_service "$method"
  try_vlan
}
