# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# shellcheck disable=SC2154 # `seconds` is set by `run`
#
# The part of `run` that supervises QEMU. With two emulated processors on a busy host, a kernel
# occasionally fails to boot: a processor loses its timer, or traps in code that the other one has
# just patched. `guest` prints its first line once every timer works and before Weft starts, so
# booting a silent guest again cannot hide a fault of Weft.

boot_seconds=${WEFT_BOOT_SECONDS:-240}
boot_attempts=3

# Waits for the first line of the guest in this file. Fails at the deadline, or if QEMU exits first.
await_boot() {
  local deadline=$((SECONDS + boot_seconds))
  while [[ ! -s $1 ]] && kill -0 "$emulator" 2>/dev/null; do
    ((SECONDS < deadline)) || return 1
    sleep 0.2
  done
  [[ -s $1 ]]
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
    echo "-- boot $attempt crashed or took over $boot_seconds s; the end of the kernel's log:" >&2
    tail -n 30 "$folder/console" >&2 || true
  done
  echo "vm: FAIL: the machine does not boot; on a slow host, raise WEFT_BOOT_SECONDS" \
    >>"$folder/said"
  exit 1
}
