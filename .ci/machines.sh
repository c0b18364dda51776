# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# What .ci/runtimes and .ci/kubernetes share: two machines, a and b, with a wire between them and no
# way out. Each has its own network, mounts and processes, so that all of it ends with its first
# process. Others' programs are looked for in WEFT_TOOLS_PATH and PATH, and the reference plugins
# of CNI in WEFT_CNI_PLUGINS.

title=${0##*/}
top=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
programs=$(realpath -m "${WEFT_BIN_DIR:-$top/.build/release}")
plugins=${WEFT_CNI_PLUGINS:-/usr/lib/cni}
PATH=$programs:${WEFT_TOOLS_PATH:+$WEFT_TOOLS_PATH:}$PATH
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY WEFT_SOCKET

group=weft-$title-$$ # with a machine's name, its control group
declare -A first=()  # by machine, its first process
declare -A address=([a]=192.0.2.1 [b]=192.0.2.2)
scratch=

say() { echo "== $SECONDS s: $*"; }

fail() {
  echo "$title: FAIL: $*" >&2
  exit 1
}

# Ends the script, and not as a failure, unless all of these programs are there.
need() {
  local program missing=()
  for program in "$@" busybox containerd ctr curl iptables jq runc "$plugins/portmap"; do
    command -v "$program" >/dev/null || missing+=("$program")
  done
  ((EUID == 0)) || missing+=("the rights of root")
  ((${#missing[@]} > 0)) || return 0
  echo "$title: NOTHING WAS TESTED; missing: ${missing[*]}"
  echo "$title: name their folders in WEFT_TOOLS_PATH and WEFT_CNI_PLUGINS"
  echo "$title: SKIPPED"
  exit 0
}

# on MACHINE COMMAND...
on() { nsenter -t "${first[$1]}" -m -n -p -u -- timeout --foreground 300 "${@:2}"; }

# start MACHINE COMMAND...: a daemon, which is a child of the machine's first process.
start() {
  # shellcheck disable=SC2016
  on "$1" sh -c '"$@" & echo $! >"/run/$1.pid"' sh "${@:2}" >>"$scratch/$1-$2.log" 2>&1
}

# crash MACHINE DAEMON
crash() { on "$1" sh -c "kill -KILL \$(cat /run/$2.pid)"; }

# within SECONDS COMMAND...: tries until it works.
within() {
  local end=$((SECONDS + $1))
  until "${@:2}" >"$scratch/trial" 2>&1; do
    ((SECONDS < end)) || fail "not within $1 s: ${*:2}: $(tail -n 20 "$scratch/trial")"
    sleep 1
  done
}

# says PATTERN COMMAND...: whether what it prints fits, however it ends.
says() {
  local output
  output=$("${@:2}" 2>&1 || true)
  [[ ! $output =~ $1 ]] || return 0
  echo "expected '$1' of ${*:2}, and got: $output" >&2
  return 1
}

api() {
  on "$1" curl -fsS --unix-socket /run/weft/weft.sock -H 'Accept: application/json' "weft$2"
}

# Runs as the first process of a machine.
boot() {
  local home=$1 folder
  hostname "${home##*/}"
  ip link set lo up
  mkdir -p "$home/groups"
  mount --rbind /sys/fs/cgroup "$home/groups"
  mount -t sysfs sysfs /sys
  mount --move "$home/groups" /sys/fs/cgroup
  umount -l /sys/fs/cgroup/unified 2>/dev/null || true
  for folder in etc opt; do
    mkdir -p "$home/$folder"{,.work}
    mount -t overlay overlay "/$folder" \
      -o "lowerdir=/$folder,upperdir=$home/$folder,workdir=$home/$folder.work"
  done
  for folder in var/lib var/log; do
    mkdir -p "$home/$folder"
    mount --bind "$home/$folder" "/$folder"
  done
  for folder in /run /dev/shm; do mount -t tmpfs tmpfs "$folder"; done
  mount --make-rshared /
  cd /
  rm -rf etc/cni etc/containers etc/resolv.conf etc/machine-id opt/cni
  mkdir -p etc/cni/net.d etc/containers opt/cni/bin
  cp "$2"/{bridge,host-local,loopback,portmap} opt/cni/bin
  echo 'nameserver 127.0.0.1' >etc/resolv.conf
  tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
  touch "$home/up"
  # While it waits it reaps orphans.
  while :; do sleep 3600 || true; done
}

add_machine() {
  local hierarchy
  unshare -m -n -p -u --kill-child --mount-proc \
    bash -ec "$(declare -f boot); boot \"\$@\"" boot "$scratch/$1" "$plugins" \
    >"$scratch/$1-boot.log" 2>&1 &
  within 20 test -e "$scratch/$1/up"
  first[$1]=$(pgrep -P $!)
  for hierarchy in $(findmnt -rn -t cgroup,cgroup2 -o TARGET); do mkdir "$hierarchy/$group-$1"; done
}

power_off() {
  kill -KILL "${first[$1]}"
  unset "first[$1]"
}

cleanup() {
  local result=$? machine id
  trap '' INT TERM HUP ERR
  set +e
  if ((result != 0 && result < 128)); then
    tail -n 12 "$scratch"/*.log "$scratch"/*/var/log/pods/*weft*/*/*.log 2>/dev/null | cut -c -300
  fi
  for machine in "${!first[@]}"; do power_off "$machine"; done
  {
    for id in $(jobs -p); do kill -KILL "$id"; done
    wait
  } 2>/dev/null
  for _ in {1..30}; do
    find /sys/fs/cgroup -depth -type d -path "*/$group-*" -exec rmdir {} + 2>/dev/null && break
    sleep 1
  done
  rm -rf -- "$scratch"
  if ((result == 0)); then echo "$title: PASS"; else echo "$title: FAIL"; fi
  exit "$result"
}

# Makes both machines, and the image box:1 of busybox.
begin() {
  local machine applet
  [[ -x $programs/weftd ]] || fail "there is no $programs/weftd: run make build"
  scratch=$(mktemp -d -t "weft-$title.XXXXXX")
  trap cleanup EXIT
  trap 'exit 130' INT TERM HUP
  trap 'echo "$title: failed in ${FUNCNAME[*]:-main}, lines $LINENO ${BASH_LINENO[*]}" >&2' ERR
  add_machine a
  add_machine b
  nsenter -t "${first[a]}" -n ip link add eth0 type veth peer name eth0 netns "${first[b]}"
  for machine in a b; do
    on "$machine" ip address add "${address[$machine]}/24" dev eth0
    on "$machine" ip link set eth0 up
  done
  install -D -t "$scratch/box/bin" "$(command -v busybox)"
  for applet in httpd ip ping sh sleep wget; do ln -s busybox "$scratch/box/bin/$applet"; done
  echo hello >"$scratch/box/index.html"
  "$top/packaging/image" --folder "$scratch/box" box:1 "$scratch/box.tar" sleep 86400 >/dev/null
}

start_containerd() {
  cat >"$scratch/containerd.toml" <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "box:1"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "$(on "$1" realpath opt/cni/bin)"
END
  start "$1" containerd --config "$scratch/containerd.toml"
  within 60 on "$1" ctr -n k8s.io images import "$scratch/box.tar"
}
