# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=dash
# shellcheck disable=SC2016 # names in single quotes are jq's
#
# The part of `guest` for `run pair`: one machine has `pktbench send`, the other `sink` or
# `reflect`, each on an emulated NIC that it drives by AF_XDP (xdp) or by DPDK (vfio, uio). They
# send as fast as they can. No frame may be lost between the two ports, as the queues on the way are
# long enough for all. `run` compares what both say.

frame_count=20000
# With several queues QEMU's igb does lose frames, and `run` checks their number.
igb_queue_count=1

# WAY NIC: sets `port` to pktbench's words for it.
take_nic() {
  case $1 in
    xdp)
      port=$(interface_of "$2")
      [ "$2" != igb ] || ethtool -L "$port" combined "$igb_queue_count"
      ip link set "$port" up
      ;;
    *)
      rebind "$2" "$([ "$1" = vfio ] && echo vfio-pci || echo uio_pci_generic)"
      port="--dpdk=$(slot "$2")"
      ;;
  esac
}

# WAY NIC
return_nic() {
  if [ "$1" = xdp ]; then ip link set "$port" down; else rebind "$2"; fi
}

# The other machine may not be ready yet.
send_patiently() {
  local status
  for _ in $(seq 30); do
    status=0
    pktbench send "$@" || status=$?
    [ $status = 69 ] || return $status
  done
  return 69
}

# A receiver that hears nothing waits until its machine is stopped, and its log would be lost. If a
# longer wait ends without this report, the guest itself has hung.
report_long_wait() {
  sleep 120
  echo "-- pktbench still runs after 120 s; its log and the NICs' counters:"
  tail -n 20 /run/pktbench.log
  cat /proc/net/dev
}

# SENDER'S-WAY NIC RECEIVER WAY NIC OPTION...
try_between() {
  local way=$1 nic=$2 receiver=$3 address=198.18.1.$((trial_number = trial_number + 1)) reporter
  title="send by $1 on $2, $3 by $4 on $5"
  [ "$igb_queue_count" = 1 ] || title="$title with $igb_queue_count queues"
  is_wanted || return 0
  if [ "$WEFT_END" = receiver ]; then way=$4 nic=$5; fi
  shift 5
  take_nic "$way" "$nic"
  report_long_wait &
  reporter=$!
  if [ "$WEFT_END" = receiver ]; then
    pktbench "$receiver" "$port" --address "$address" --once --json /run/run.json
  else
    send_patiently "$port" --to "$address" --count $frame_count --json /run/run.json "$@"
  fi >/run/pktbench.log 2>&1 || fail "pktbench has ended with $?"
  kill "$reporter" 2>/dev/null || true
  grep -v 'a second$' /run/pktbench.log
  jq -e --argjson count $frame_count --argjson queues "$igb_queue_count" '.runs[0]
    | .forth.sent == $count and .void == null and ([.forth, .back // empty]
    | all(.received > 0 and .damaged + .duplicates == 0 and (.lost == 0 or $queues > 1)
      and .sent == .received + .lost + .dropped_by_sender + .dropped_by_receiver))' /run/run.json \
    >/dev/null || fail "not all frames are accounted for"
  echo "account: $(jq -c '.runs[0].forth' /run/run.json)"
  return_nic "$way" "$nic"
}

# Frames of 60 and 1000 bytes, of an EtherType for experiments.
write_capture() {
  printf '\324\303\262\241\2\0\4\0\0\0\0\0\0\0\0\0\377\377\0\0\1\0\0\0'
  printf '\0\0\0\0\0\0\0\0\74\0\0\0\74\0\0\0............\210\265%046d' 0
  printf '\0\0\0\0\0\0\0\0\350\3\0\0\350\3\0\0............\210\265%0986d' 0
}

try_pair() {
  trial_number=0 tried=0
  set_huge_pages 96
  write_capture >/run/load.pcap
  try_between xdp virtio sink xdp igb --imix
  try_between xdp igb reflect xdp virtio-mq --flows 1000
  try_between vfio virtio reflect uio e1000 --imix --flows 1000
  try_between uio e1000 sink vfio virtio2 --size 60 1514
  try_between xdp e1000 sink vfio igb --pcap /run/load.pcap
  igb_queue_count=2
  try_between xdp virtio sink xdp igb --imix
  [ "$tried" -gt 0 ] || fail "no trial matches $WEFT_TRIALS"
}
