# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# podman on the machines of hosts.sh: version 5 by netavark, 4 by CNI. unpack-podman puts both into
# .build, or into the folder WEFT_PODMAN_DIR.

declare -A suite=([4]=bookworm [5]=trixie) backend=([4]=cni [5]=netavark)
unpacked=$(realpath -m "${WEFT_PODMAN_DIR:-.build}")

# unpack_podman VERSION
unpack_podman() { Tests/Clients/Support/unpack-podman "${suite[$1]}" "$unpacked/podman$1"; }

# configure_podman MACHINE VERSION
configure_podman() {
  local folder=$unpacked/podman$2
  on "$1" mkdir -p /etc/cni/net.d /etc/containers /run/netavark
  on "$1" ln -s "$programs/weft" /run/netavark/weft
  on "$1" tee /etc/containers/containers.conf >/dev/null <<END
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[network]
network_backend = "${backend[$2]}"
cni_plugin_dirs = ["$programs", "$folder/usr/lib/cni"]
netavark_plugin_dirs = ["/run/netavark"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
helper_binaries_dir = ["$folder/bin"]
END
  printf '%s\n' '[storage]' 'driver = "vfs"' 'runroot = "/run/containers/storage"' \
    'graphroot = "/var/lib/containers/storage"' |
    on "$1" tee /etc/containers/storage.conf >/dev/null
  on "$1" tee /etc/containers/policy.json >/dev/null \
    <<<'{"default": [{"type": "insecureAcceptAnything"}]}'
}
