# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034,SC2154
#
# What `runtimes` and `kubernetes` add to hosts.sh: two machines, a and b, with containerd and the
# reference plugins of CNI. Others' programs are looked for in WEFT_TOOLS_PATH and PATH, and the
# plugins in WEFT_CNI_PLUGINS.

plugins=${WEFT_CNI_PLUGINS:-/usr/lib/cni}
PATH=$programs:${WEFT_TOOLS_PATH:+$WEFT_TOOLS_PATH:}$PATH
declare -A address=([a]=192.0.2.1 [b]=192.0.2.2)
disk=yes pause=1

more_logs() { tail -n 12 "$scratch"/*/var/log/pods/*weft*/*/*.log; }

# Ends the script, and not as a failure, unless all of these programs are there.
skip_without() {
  local program missing=()
  for program in "$@" busybox containerd ctr curl iptables jq runc "$plugins/portmap"; do
    command -v "$program" >/dev/null || missing+=("$program")
  done
  ((EUID == 0)) || missing+=("the rights of root")
  ((${#missing[@]} > 0)) || return 0
  skip_rest "missing: ${missing[*]}; name their folders in WEFT_TOOLS_PATH and WEFT_CNI_PLUGINS"
}

api() {
  on "$1" curl -fsS --unix-socket /run/weft/weft.sock -H 'Accept: application/json' "weft$2"
}

add_machine() {
  local hierarchy
  make_machine "$1" "$1"
  # shellcheck disable=SC2016
  on "$1" bash -ec 'umount -l /sys/fs/cgroup/unified 2>/dev/null || true
    mount --make-rshared /
    rm -rf opt/cni
    mkdir -p etc/cni/net.d etc/containers opt/cni/bin
    cp "$0"/{bridge,host-local,loopback,portmap} opt/cni/bin
    echo "nameserver 127.0.0.1" >etc/resolv.conf' "$plugins"
  for hierarchy in $(findmnt -rn -t cgroup,cgroup2 -o TARGET); do
    mkdir -p "$hierarchy/$group-$1"
  done
}

# Makes both machines, and the image box:1 of busybox.
begin() {
  begin_machines findmnt
  trap 'echo "$title: FAIL: in ${FUNCNAME[*]:-main}, lines $LINENO ${BASH_LINENO[*]}" >&2' ERR
  add_machine a
  add_machine b
  join_machines a b
  make_box_image
}

make_box_image() {
  local applet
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
