# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# The outcome of a test script. Its last line is "NAME: PASS" only if every part ran and passed, and
# "NAME: SKIPPED" if a part could not run. A script that fails exits with 1.

script=$(realpath -m "$0")
title=${0##*/}
skipped_count=0
too_slow=() # the measurements that missed their bars
failure=    # the message of `fail`

# Prints the directory of the programs to test: WEFT_BIN_DIR, or else the newer of the two builds.
# The working directory is the top of the checkout.
programs_folder() {
  local newer=.build/release
  if [[ .build-quick/release/weftd -nt $newer/weftd ]]; then newer=.build-quick/release; fi
  realpath -m "${WEFT_BIN_DIR:-$newer}"
}

# A filter for all that a failure shows or keeps.
redact() {
  LC_ALL=C sed -E 's/(weft-(token|root-key|host-key)-1-|SWMTKN-|#token=)[[:alnum:]_-]+/\1REDACTED/g'
}

fail() {
  failure=$*
  redact <<<"$title: FAIL: $failure" >&2
  exit 1
}

# select_parts PART[:ARGUMENT]...: fails unless the script has these parts, as functions `part_NAME`
# or in a line `known_parts=(...)`. Tests/list says which parts run in which tier.
select_parts() {
  local part known
  known=$(sed -nE 's/^part_(\w+)\(\).*/\1/p; s/^known_parts=\((.*)\)/\1/p' "$script" | xargs)
  (($# > 0)) || fail "name some of the parts $known; or run .ci/test -k ${script##*/Tests/}"
  for part in "$@"; do
    [[ " $known " == *" ${part%%:*} "* ]] || fail "there is no part '$part'; accepted: $known"
  done
}

# skip REASON: a part cannot run. Not for use in a subshell.
skip() {
  echo "$title: SKIPPED: $*"
  skipped_count=$((skipped_count + 1))
}

# skip_rest REASON: ends the script.
skip_rest() {
  skip "$@"
  finish
  exit
}

# include SCRIPT ARGUMENT...: runs another script, whose skipped parts count as this script's.
include() {
  local line
  while IFS= read -r line; do
    case $line in
      *": PASS" | *": SKIPPED") continue ;;
      *": SKIPPED: "*) skipped_count=$((skipped_count + 1)) ;;
    esac
    echo "$line"
  done < <("$@")
  wait $!
}

# bar DESCRIPTION FIGURE CONDITION: fails the script at its end, unless the figure meets a condition
# like '<= 200'. Only for benchmarks, which have an idle machine.
bar() {
  [[ $("$(programs_folder)/weftd" --version) != *'quick build'* ]] ||
    fail "a quick build cannot be measured: run make build, and set WEFT_BIN_DIR=.build/release"
  echo "$1: $2 (bar: $3)"
  jq -en "$2 $3" >/dev/null || too_slow+=("$1 is $2, not $3")
}

# Like `bar`, for a test that otherwise runs beside others: only WEFT_SOAK judges the figure.
soak_bar() { if [[ -n ${WEFT_SOAK-} ]]; then bar "$@"; else echo "$1: $2"; fi; }

finish() {
  ((${#too_slow[@]} == 0)) || fail "$(printf '%s; ' "${too_slow[@]}")is the machine idle?"
  if ((skipped_count == 0)); then echo "$title: PASS"; else echo "$title: SKIPPED"; fi
}
