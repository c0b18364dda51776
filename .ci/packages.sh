# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034
#
# The Debian packages for each purpose: `.ci/run install:PURPOSE` installs PURPOSE_packages.

is_debian_12() { grep -qsx VERSION_CODENAME=bookworm /etc/os-release; }

# What weftd, weft and pktbench link; gcc brings the linker and the C runtime.
libraries=(gcc libbpf-dev libmnl-dev libsodium-dev libsqlite3-dev libxdp-dev libyaml-dev)
if [[ $(uname -m) == x86_64 ]]; then libraries+=(libipsec-mb-dev); fi

demo_packages=(
  "${libraries[@]}" busybox-static ethtool iperf3 iproute2 iptables iputils-ping jq
  libdevmapper1.02.1 procps tcpdump
)
build_packages=("${libraries[@]}" libcurl4-openssl-dev libdpdk-dev make pkg-config)
# The image contains libpcap, which tcpdump brings under the name that each Debian has for it.
packaging_packages=("${build_packages[@]}" binutils dpkg-dev jq python3 tcpdump)
lint_packages=(clang-format flake8 libbpf-dev make node-typescript shellcheck)
test_packages=(
  "${demo_packages[@]}" "${packaging_packages[@]}" "${lint_packages[@]}"
  bind9-dnsutils bpftool conntrack curl docker-compose dpdk-dev ipvsadm keepalived musl-tools
  netcat-openbsd nftables python3-cryptography python3-dissononce python3-scapy
  redis-tools socat strace tshark valgrind
  "librte-net-af-xdp$(if is_debian_12; then echo 23; else echo 25; fi)"
)
release_packages=(
  "${packaging_packages[@]}"
  apt-utils binutils-aarch64-linux-gnu createrepo-c curl gnupg gpgv mkdocs mkdocs-material qemu-user
  rpm rsync
)
counting_packages=(
  binutils busybox-static iperf3 iproute2 jq nginx-light qemu-system-x86 redis-server redis-tools
  wireguard-tools wrk
)
soak_packages=(
  "${test_packages[@]}" "${release_packages[@]}"
  chromium dbus-daemon debootstrap dnf dnsperf e2fsprogs golang-go kmod knot-dnsutils ldnsutils
  libc-ares-dev lintian nebula nginx-light pebble polkitd qemu-system-{arm,x86} redis-server
  rpmlint systemd-container unbound wireguard-go wireguard-tools wrk
  ansible-core python3-jsonschema etcd-server postgresql python3-psycopg2 python3-redis
  avahi-daemon cyclonedds-tools
)

# What the soak takes from conda-forge. The sysroot has the glibc of RHEL 9.
conda_packages=(
  actionlint cni cni-plugins coredns etcd kubernetes-{client,node,server}'=1.34' kubernetes-helm
  sysroot_linux-64=2.34 traefik
)

# install_packages PACKAGE...: those that are missing.
install_packages() {
  local package missing=() apt=(apt-get -o DPkg::Lock::Timeout=500 -q -y)
  for package in $(printf '%s\n' "$@" | sort -u); do
    [[ $(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null) == installed ]] ||
      missing+=("$package")
  done
  if ((${#missing[@]} == 0)); then
    echo "all packages are installed"
    return
  fi
  if ((EUID != 0)); then
    echo ".ci/run: run as root: apt-get install ${missing[*]}" >&2
    return 1
  fi
  export DEBIAN_FRONTEND=noninteractive
  "${apt[@]}" update
  "${apt[@]}" install --no-install-recommends "${missing[@]}"
}

# Docker's programs for tests, unpacked into .build: installed, Docker would change the host's
# firewall.
unpack_docker() {
  local folder=.build/docker package wanted=(docker.io containerd runc tini)
  if command -v dockerd >/dev/null || [[ -x $folder/usr/bin/docker-init ]]; then return; fi
  mkdir -p "$folder"
  is_debian_12 || wanted+=(docker-cli)
  if ! (cd "$folder" && apt-get -q download "${wanted[@]}"); then
    echo "Docker's packages cannot be downloaded; run apt-get update, or install Docker"
    return
  fi
  for package in "$folder"/*.deb; do dpkg-deb -x "$package" "$folder"; done
  rm -f "$folder"/*.deb
}

install_tools() {
  local folder=$PWD/.build/conda program=${WEFT_MICROMAMBA:-micromamba}
  if [[ -n ${WEFT_TOOLS_PATH-} ]] || grep -qsxF "${conda_packages[*]}" "$folder/packages"; then
    return
  fi
  if ! command -v "$program" >/dev/null; then
    echo ".ci/run: install micromamba, or name it in WEFT_MICROMAMBA. The soak needs these" \
      "packages of conda-forge: ${conda_packages[*]}" >&2
    return 1
  fi
  "$program" create -q -y -p "$folder" --override-channels -c conda-forge "${conda_packages[@]}"
  echo "${conda_packages[*]}" >"$folder/packages"
}
