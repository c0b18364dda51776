# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# Flows of `traffic` that go on while something happens to their hosts. The script has a function
# namespace_of, which prints the path of a container's network namespace.

declare -A flow=() # by name, its process

# serve CONTAINER [PORT...]: it echoes at these, or at 80 and 81.
serve() {
  local ports=${*:2}
  # shellcheck disable=SC2086
  nsenter "--net=$(namespace_of "$1")" Tests/Clients/Support/traffic serve ${ports:-80 81} &
}

# begin_flow NAME CONTAINER KIND ARGUMENT...
begin_flow() {
  rm -f "$scratch/$1.ready"
  nsenter "--net=$(namespace_of "$2")" Tests/Clients/Support/traffic "$scratch/$1.ready" "${@:3}" \
    >"$scratch/$1.result" &
  flow[$1]=$!
}

# Waits until each was answered; what is lost counts from then on.
await_flows() {
  local name
  for name in "${!flow[@]}"; do eventually test -e "$scratch/$name.ready"; done
}

# end_flows PATTERN: none may have broken, and those whose names match have lost nothing.
end_flows() {
  local name sent lost milliseconds losers=()
  kill "${flow[@]}" || true
  for name in $(printf '%s\n' "${!flow[@]}" | sort); do
    wait "${flow[$name]}" || fail "$name has failed"
    read -r sent lost milliseconds <"$scratch/$name.result"
    echo "   $name: $lost of $sent lost, longest pause $milliseconds ms"
    if [[ $name =~ $1 ]] && ((lost > 0)); then losers+=("$name"); fi
  done
  flow=()
  ((${#losers[@]} == 0)) || fail "lost something: ${losers[*]}"
}
