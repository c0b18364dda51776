# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# shellcheck disable=SC2154 # `cache`, `scratch` and `memory` are those of `run`
#
# The part of `run` that gets a new kernel and QEMU: Linux 6.12 has zero-copy for no NIC that QEMU
# emulates, and QEMU 7.2 has no igb. They are unpacked from Debian's backports into the cache.
# Nothing is installed, and apt's own lists stay as they are.

kernel_suite=trixie-backports
qemu_suite=bookworm-backports

# backports COMMAND ARGUMENT...: apt-get or apt-cache, with those suites alone.
backports() {
  local folder=$root/$scratch/apt
  "$1" -q -o "Dir::Etc::sourcelist=$folder/sources.list" -o Dir::Etc::sourceparts=- \
    -o "Dir::State::lists=$folder/lists" -o "Dir::Cache=$folder" \
    -o APT::Sandbox::User=root "${@:2}"
}

read_backports() {
  local suite
  mkdir -p "$scratch/apt/lists/partial"
  for suite in "$kernel_suite" "$qemu_suite"; do
    echo "deb http://deb.debian.org/debian $suite main"
  done >"$scratch/apt/sources.list"
  backports apt-get update --error-on=any >/dev/null || fail "apt cannot read Debian's backports"
}

# unpack_backports KIND PACKAGE/SUITE...: sets `unpacked` to a folder with their files.
unpack_backports() {
  local version file
  version=$(backports apt-cache show "$2" | awk '$1 == "Version:" && !found++ { print $2 }') ||
    fail "Debian's backports have no $2"
  unpacked=$cache/$1-${version#*:}
  [[ ! -e $unpacked ]] || return 0
  echo "== download $2 $version"
  mkdir "$scratch/$1"
  (cd "$scratch/$1" && backports apt-get download "${@:2}" >/dev/null) ||
    fail "apt cannot download ${*:2}"
  for file in "$scratch/$1"/*.deb; do dpkg-deb -x "$file" "$scratch/$1/files"; done
  rm -rf "${cache:?}/$1"-*
  mv "$scratch/$1/files" "$unpacked"
}

# Sets `kernel` to its folder.
get_new_kernel() {
  local release
  read_backports
  release=$(backports apt-cache depends "linux-image-amd64/$kernel_suite" |
    sed -n 's/^ *Depends: linux-image-\([0-9]\)/\1/p')
  unpack_backports new-linux linux-{binary,modules}-"$release/$kernel_suite"
  kernel=$unpacked
}

# Sets `kernel` and `qemu` to their folders.
get_backports() {
  get_new_kernel
  unpack_backports qemu {qemu-system-{x86,common,data},seabios}/"$qemu_suite"
  qemu=$unpacked
  if ldd "$qemu/usr/bin/qemu-system-x86_64" | grep 'not found'; then
    fail "the QEMU of $qemu_suite needs these libraries"
  fi
}

# Adds a module of that kernel after those that it needs; one that is not there is built in.
add_module() {
  local file needed plain=$scratch/$1.ko
  [[ ! -e $plain ]] || return 0
  file=$(find "$kernel" -regex ".*/${1//[-_]/[-_]}\\.ko\\(\\.xz\\)?" -print -quit)
  [[ -n $file ]] || return 0
  if [[ $file == *.xz ]]; then busybox xzcat "$file" >"$plain"; else cp "$file" "$plain"; fi
  for needed in $(tr '\0' '\n' <"$plain" | sed -n 's/^depends=//p' | tr ',-' ' _'); do
    add_module "$needed"
  done
  cp "$plain" "$memory/modules/$((module_number++)).ko"
}
