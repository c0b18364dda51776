# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034
#
# What the scripts of this folder know of the architecture that they work for, and of its programs.
#
#     WEFT_ARCH     amd64 or arm64, else this machine's. On amd64, arm64 is built by packaging/cross

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
top=${here%/*}

fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

case ${WEFT_ARCH:-$(uname -m)} in
  amd64 | x86_64) architecture=amd64 machine=x86_64 loader=/lib64/ld-linux-x86-64.so.2 ;;
  arm64 | aarch64) architecture=arm64 machine=aarch64 loader=/lib/ld-linux-aarch64.so.1 ;;
  *) fail "Weft is for amd64 and arm64, not for ${WEFT_ARCH:-$(uname -m)}" ;;
esac
triplet=$machine-linux-gnu

# Where the libraries are, what stands before a program to run it, and before `strip` and `objcopy`.
sysroot='' emulator=() binutils='' output=$top/.build-package
if [[ $machine != "$(uname -m)" ]]; then
  [[ $architecture == arm64 ]] || fail "programs for amd64 are built on amd64"
  sysroot=$top/.build-arm64/sysroot binutils=$triplet- output=$top/.build-arm64
  emulator=(qemu-aarch64 -L "$sysroot")
  if ! command -v qemu-aarch64 >/dev/null || ! command -v "${binutils}strip" >/dev/null; then
    fail "for arm64 install qemu-user and binutils-aarch64-linux-gnu"
  fi
fi

# dpkg-query, about the packages that the libraries are from.
query_packages() { dpkg-query "--admindir=$sysroot/var/lib/dpkg" "$@"; }

# archive ARGUMENT...: tar, such that the same files give the same bytes.
archive() {
  tar -c --sort=name --mtime="@${SOURCE_DATE_EPOCH:-0}" --owner=0 --group=0 --numeric-owner "$@"
}

# copy_stripped FROM TO
copy_stripped() {
  mkdir -p "${2%/*}"
  "${binutils}strip" --strip-unneeded --remove-section=.comment -o "$2" "$1"
  chmod 755 "$2"
}

# Whether the library for DPDK can be built, which is for this machine's DPDK alone.
has_dpdk() { [[ -z $sysroot ]] && pkg-config --exists libdpdk 2>/dev/null; }

# write_manuals ARGUMENT...: packaging/manuals, which asks the programs.
write_manuals() { WEFT_EMULATOR=${emulator[*]@Q} "$here/manuals" "$@"; }

# The shared libraries that programs name, one a line.
libraries_of() {
  LC_ALL=C readelf -d "$@" | sed -nE 's/.*\(NEEDED\).*\[(.*)\]/\1/p' | LC_ALL=C sort -u
}

# The oldest glibc that has all which programs ask of it.
glibc_of() {
  LC_ALL=C readelf -V "$@" | sed -nE 's/.*Name: GLIBC_([0-9.]+) .*/\1/p' | sort -V | tail -n 1
}

# Something about the last commit; nothing outside of a checkout.
commit() {
  git -c safe.directory="$top" -C "$top" log -1 --no-show-signature --format="$1" 2>/dev/null || :
}

# refuse_quick_build FOLDER PRODUCT...
refuse_quick_build() {
  local product
  for product in "${@:2}"; do
    [[ $("${emulator[@]}" "$1/$product" --version 2>/dev/null) != *"quick build"* ]] ||
      fail "$1/$product is a quick build, which is not for packages: unset WEFT_BIN_DIR, or run" \
        "make build and set WEFT_BIN_DIR=.build/release"
  done
}

# What packages of the programs in a folder are called, as 0.6.0~git20261226130328.d86341fc.
#
# It is taken from weftd, so it is true of programs that were built elsewhere. A later commit has a
# higher one. A tag has the bare number, which dpkg and rpm sort after all versions with a tilde.
# Where the commit does not say what was built, a sum of the program tells builds apart.
version_of() {
  local said number sum pattern='^(.*) \(commit ([0-9a-f]+)(-dirty)? of ([-0-9: ]+) UTC\)$'
  said=$("${emulator[@]}" "$1/weftd" --version) || fail "$1/weftd does not run"
  sum=$(sha256sum <"$1/weftd" | cut -c -8)
  if [[ ! $said =~ $pattern ]]; then
    echo "$said~git$(date -ur "$1/weftd" +%Y%m%d%H%M%S).unknown.$sum"
    return
  fi
  number=${BASH_REMATCH[1]}
  if [[ ${BASH_REMATCH[3]} || $(commit '%H %D,') != "${BASH_REMATCH[2]}"*"tag: v$number,"* ]]; then
    number+=\~git${BASH_REMATCH[4]//[-: ]/}.${BASH_REMATCH[2]}${BASH_REMATCH[3]:+.dirty.$sum}
  fi
  echo "$number"
}

# begin_package FOLDER PRODUCT...: sets `programs`, `version`, `folder` for the result, and
# `scratch`, which is the working folder from then on and goes with the script.
begin_package() {
  folder=$(realpath -m "${1:-$output}")
  programs=$("$here/build" "${@:2}")
  version=${WEFT_VERSION:-${WEFT_DEB_VERSION:-$(version_of "$programs")}}
  : "${SOURCE_DATE_EPOCH:=$(commit %ct)}"
  export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$EPOCHSECONDS} WEFT_BIN_DIR=$programs
  mkdir -p "$folder"
  scratch=$(mktemp -d)
  trap 'rm -rf -- "$scratch"' EXIT
  cd "$scratch" || exit
}

# Who answers for a package, as "Name <address>".
maintainer() {
  local name=${DEBFULLNAME:-$(commit %cn)} address=${DEBEMAIL:-$(commit %ce)}
  [[ -n $name && -n $address ]] ||
    fail "a package names its maintainer: set DEBFULLNAME and DEBEMAIL"
  echo "$name <$address>"
}
