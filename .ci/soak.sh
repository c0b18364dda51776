# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# `.ci/run soak`: lists the parts of the soak, runs some of them, or resumes the whole soak.

# Holds a directory of checkpoints for each tree, until a whole soak has passed.
soak_checkpoints=$root/.build/soak

# A script that lacks a tool succeeds with one skipped test, which does not count as passed.
soak_state() {
  if grep -qsx '[^ ]* 0 0 1' "$WEFT_CHECKPOINTS/$1"; then
    echo skipped
  elif has_passed "$1"; then
    echo passed
  elif compgen -G "$soak_checkpoints/*/$1" >/dev/null; then
    echo outdated
  else
    echo pending
  fi
}

# Runs these parts, even if they have passed before.
run_soak_parts() {
  local part steps=(install)
  for part in "$@"; do
    if [[ " ${soak_parts[*]} " != *" $part "* ]]; then
      echo ".ci/run: the soak has no part \"$part\"; make soak-parts lists them" >&2
      return 2
    fi
    # With these steps in the list, `run_steps` builds the tests while the clients run.
    if [[ $part == clients:* && " ${steps[*]} " != *" build "* ]]; then steps+=(build); fi
    if [[ $part == test:* && " ${steps[*]} " != *" compile "* ]]; then steps+=(compile); fi
    steps+=("$part")
  done
  mkdir -p "$WEFT_CHECKPOINTS"
  rm -f "${@/#/$WEFT_CHECKPOINTS/}"
  run_steps "${steps[@]}"
}

# Parts that passed on another tree run last, so that the part that failed is tried first after a
# fix, and a complete soak still covers one tree.
resume_soak() {
  local part pending=() outdated=()
  for part in "${soak_parts[@]}"; do
    case $(soak_state "$part") in
      passed) run_step "$part" ;;
      outdated) outdated+=("$part") ;;
      *) pending+=("$part") ;;
    esac
  done
  run_soak_parts "${pending[@]}" "${outdated[@]}"
  rm -rf "$soak_checkpoints"
}

soak() {
  local part
  WEFT_CHECKPOINTS=$soak_checkpoints/$(fingerprint)
  export WEFT_CHECKPOINTS
  case ${1-} in
    '') resume_soak ;;
    list)
      for part in "${soak_parts[@]}"; do printf '%-32s%s\n' "$part" "$(soak_state "$part")"; done
      ;;
    *) run_soak_parts "$@" ;;
  esac
}
