# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154,SC2016
#
# Runs pages of the guide on the machines of hosts.sh. A page may contain four kinds of code block:
#
#     console   "PROMPT$ COMMAND" lines. A command must succeed, or fail if it ends in "# fails"
#               or "# refused". Lines without a prompt are its exact standard output.
#     yaml      a file for every host, named by a comment in its first line
#     toml      a file for one host, with the first line "# PATH on PROMPT"
#     text      a diagram
#
# The script defines `machines_of PROMPT`, the pattern `runnable`, and two tables by command:
# `effects` has a check to run afterwards, and `covered` names another test that runs the command.

# Probes are retried until gossip has converged. Any other command gets one attempt.
probe='(^| )(wget|curl|ping|nc|dns-lookup|why|policy test) '
declare -A seen=()
home=/run/home

# typed HOST COMMAND: runs it as if in one long-lived shell, whose exported variables persist.
typed() {
  local limit=200 pipe='^(.*) \| ssh ([^ ]*) (.*)$' parts
  # A mock of ssh, which enters the machine with that prompt.
  if [[ $2 =~ $pipe ]]; then
    parts=("${BASH_REMATCH[@]}")
    typed "$1" "${parts[1]}" | typed "$(machines_of "${parts[2]}")" "${parts[3]}"
    return
  fi
  # A mock of systemd. Tests/Clients/package runs the real unit.
  if [[ $2 == 'systemctl enable --now weft' ]]; then set -- "$1" 'weft launch'; fi
  if [[ $2 =~ $probe ]]; then limit=15; fi
  # Debian 12's Compose is no plugin of Docker's client, but every version runs as a program.
  on "$1" timeout "$limit" bash -c \
    'cd "$0" && source .exports && eval "$1" && export -p >.exports' \
    "$home" "${2/#docker compose /docker-compose }"
}

# attempt HOST COMMAND COMMENT OUTPUT: whether the command behaves as documented.
attempt() {
  local status=0 denied=1 input=/dev/null
  if [[ $3 == 'paste the token' ]]; then input=$scratch/token; fi
  typed "$1" "$2" <"$input" >"$scratch/output" || status=$?
  cat "$scratch/output"
  echo "exit code $status"
  if [[ $3 == fails || $3 == refused ]]; then
    case $3:$2 in
      refused:curl*) denied=7 ;;
      *:weft*) denied=2 ;;
      *:curl*) denied=28 ;;
    esac
    ((status == denied))
  else
    ((status == 0)) && [[ -z $4 || $(<"$scratch/output")$'\n' == "$4" ]]
  fi
}

# run_command PLACE LINE OUTPUT
run_command() {
  local prompt=${2%%\$ *} command comment='' file needle host targets
  read -r command <<<"${2#*\$ }"
  if [[ $command =~ ^(.*[^ ])\ +#\ (.*)$ ]]; then
    command=${BASH_REMATCH[1]} comment=${BASH_REMATCH[2]}
  fi
  seen[$command]=yes
  if [[ -n ${covered[$command]-} ]]; then
    read -r file needle <<<"${covered[$command]}"
    grep -qF -- "$needle" "$file" || fail "$1: $file no longer covers '$command'"
    return
  fi
  read -ra targets < <(machines_of "$prompt") || targets=()
  [[ ${#targets[@]} -gt 0 && $command =~ $runnable ]] ||
    fail "$1: '$2' is neither run here nor covered by another test"
  for host in "${targets[@]}"; do
    if [[ $command =~ $probe ]]; then
      title="guide: $1" eventually attempt "$host" "$command" "$comment" "$3"
    else
      attempt "$host" "$command" "$comment" "$3" >"$scratch/last" 2>&1 ||
        fail "$1: on $host: $command: $(<"$scratch/last")"
    fi
    title="guide: $1" eval "${effects[$command]-}"
  done
}

run_page() {
  local lines index=0 line block='' place body host prompt='^[a-z-]+\$ '
  say "guide: $1"
  mapfile -t lines <"$1"
  while ((index < ${#lines[@]})); do
    line=${lines[index++]} place=$1:$index body=''
    case $block:$line in
      :'```console' | :'```yaml' | :'```toml' | :'```text') block=${line:3} ;;
      :*'```'* | :'~~~'* | :'    '*) fail "$place: use a console, yaml, toml or text block" ;;
      *:'```') block='' ;;
      console:* | yaml:* | toml:*)
        until [[ ${lines[index]-'```'} == '```' || ${lines[index]} =~ $prompt ]]; do
          body+=${lines[index++]}$'\n'
        done
        if [[ $block == console ]]; then
          run_command "$place" "$line" "$body"
        elif [[ $block == toml ]]; then
          [[ $line =~ ^#\ (/etc/[^ ]+)\ on\ (.+)$ ]] || fail "$place: expected '# PATH on HOST'"
          on "$(machines_of "${BASH_REMATCH[2]}")" install -D -m 644 /dev/stdin \
            "${BASH_REMATCH[1]}" <<<"$body"
        else
          [[ $line =~ ^#\ [a-z-]+\.yaml$ ]] || fail "$place: expected '# NAME.yaml'"
          for host in "${hosts[@]}"; do on "$host" tee "$home/${line:2}" <<<"$body"; done >/dev/null
        fi
        ;;
      *) [[ ! $line =~ $prompt ]] || fail "$place: a command outside a console block" ;;
    esac
  done
}

check_tables() {
  local command
  for command in "${!effects[@]}" "${!covered[@]}"; do
    [[ -n ${seen[$command]-} ]] ||
      fail "no page has '$command' any more: update the tables of $0"
  done
}
