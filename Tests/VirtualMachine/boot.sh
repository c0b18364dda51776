# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# shellcheck disable=SC2154 # `seconds` is set by `run`
#
# The part of `run` that supervises QEMU. On a busy host, an emulated processor occasionally loses
# its timer during boot, and the guest then hangs. `guest` prints its first line once every timer
# works and before Weft starts, so booting a silent guest again cannot hide a fault of Weft.

boot_seconds=${WEFT_BOOT_SECONDS:-240}
boot_attempts=3

# Succeeds as soon as the guest has printed a line to this file or QEMU has exited.
await_boot() {
  local deadline=$((SECONDS + boot_seconds))
  while [[ ! -s $1 ]] && kill -0 "$emulator" 2>/dev/null; do
    ((SECONDS < deadline)) || return 1
    sleep 0.2
  done
}

stop_emulator() {
  kill -TERM "$emulator" 2>/dev/null || true
  wait "$emulator" || true
}

# emulate FOLDER COMMAND...: runs QEMU, whose serial lines go to FOLDER, and exits with its status.
emulate() {
  local folder=$1 attempt
  trap 'stop_emulator; exit 130' INT TERM HUP
  for ((attempt = 1; attempt <= boot_attempts; attempt++)); do
    timeout -k 5 "$seconds" "${@:2}" &
    emulator=$!
    if await_boot "$folder/said"; then
      wait "$emulator"
      exit
    fi
    stop_emulator
    echo "-- boot $attempt did not finish in $boot_seconds s; the end of the kernel's log:" >&2
    tail -n 30 "$folder/console" >&2
  done
  echo "vm: FAIL: the machine does not boot; on a slow host, raise WEFT_BOOT_SECONDS" \
    >>"$folder/said"
  exit 1
}
