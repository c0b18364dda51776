#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# Installs or upgrades Weft, and starts nothing. Run it as root:
#
#     curl -fsSL @URL@/install.sh | sh
#
# It adds Weft's repository to apt or dnf, or else unpacks the tarball into /usr/local. To choose,
# end the line with `sh -s apt`, `sh -s dnf` or `sh -s tarball`. `sh -s download` installs nothing,
# and only saves the verified tarballs, images and chart in the current directory.

# The shell reads up to the closing brace before it runs anything, so a partial download is inert.
{
  set -eu
  umask 022
  url=@URL@
  fingerprint=@FINGERPRINT@
  version=@VERSION@

  fail() {
    echo "install.sh: $*" >&2
    exit 1
  }

  has() { command -v "$1" >/dev/null; }

  fetch() { curl -fsSL --create-dirs -o "$1" "$url/$1" || fail "cannot download $url/$1"; }

  check_host() {
    case $(uname -sm) in
      'Linux x86_64') architecture=amd64 ;;
      'Linux aarch64') architecture=arm64 ;;
      *) fail "Weft is for Linux on amd64 and arm64, not for $(uname -sm)" ;;
    esac
    # Raspberry Pi OS runs its 32-bit edition on a 64-bit kernel.
    [ "$(getconf LONG_BIT 2>/dev/null)" != 32 ] ||
      fail "this is a 32-bit system on a 64-bit kernel: Weft needs the 64-bit edition"
    [ "$(id -u)" = 0 ] || fail "installing needs root: repeat the line as root, or pipe to sudo sh"
  }

  # Debian 13 has sqv instead of gpgv. Both print the fingerprint of the key that has signed.
  fetch_checksums() {
    for file in weft.gpg SHA256SUMS SHA256SUMS.sig; do fetch "$file"; done
    if has gpgv; then
      signers=$(gpgv -q --status-fd 1 --keyring ./weft.gpg SHA256SUMS.sig SHA256SUMS 2>/dev/null) &&
        signers=$(echo "$signers" | sed -n 's/^\[GNUPG:\] VALIDSIG .* //p')
    elif has sqv; then
      signers=$(sqv --keyring weft.gpg SHA256SUMS.sig SHA256SUMS 2>/dev/null)
    else
      fail "the signature needs gpgv or sqv; on Amazon Linux, run dnf swap gnupg2-minimal gnupg2"
    fi && [ "$signers" = "$fingerprint" ] && return
    fail "$url/SHA256SUMS is not signed by the key $fingerprint"
  }

  # Keys are checked like this too, because a key file could hold a second key.
  fetch_checked() {
    fetch "$1"
    grep -qxF "$(sha256sum "$1")" SHA256SUMS || fail "$url/$1 does not have its signed checksum"
  }

  # Writes standard input to a file. A new file is removed again if the installation fails.
  put() {
    [ -e "$1" ] || created="$created $1"
    mkdir -p "${1%/*}"
    cat >"$1"
  }

  # DPkg::Lock::Timeout does not cover the lists, which a new server refreshes while it boots.
  update_lists() {
    waited=0
    until LC_ALL=C apt-get -qq update "$@" 2>errors; do
      if ! grep -q 'Could not get lock' errors || [ "$waited" -ge 300 ]; then
        cat errors >&2
        return 1
      fi
      [ "$waited" -gt 0 ] || echo "install.sh: waiting for another process that uses apt" >&2
      sleep 2
      waited=$((waited + 2))
    done
    cat errors >&2
  }

  with_apt() {
    has apt-get || fail "this system has no apt: end the line with 'sh -s tarball'"
    key=/etc/apt/keyrings/weft.gpg list=/etc/apt/sources.list.d/weft.sources
    fetch_checked weft.gpg
    update_lists || echo "install.sh: continuing, as only Weft's repository must work" >&2
    put "$key" <weft.gpg
    printf '%s\n' 'Types: deb' "URIs: $url/apt" 'Suites: weft' 'Components: main' \
      "Architectures: $architecture" "Signed-By: $key" >repository
    # The repository may supply only Weft. A pin by host name would also hit a mirror on the same
    # server, and apt refuses a repository that changes its Origin. A host's preference for a suite
    # overrides the pin, so the suite has a name that no distribution uses.
    printf 'Package: %s\nPin: release o=Weft\nPin-Priority: %s\n\n' 'weft weft-*' 500 '*' -1 >pins
    put /etc/apt/preferences.d/weft.pref <pins
    put "$list" <repository
    update_lists --error-on=any --no-list-cleanup \
      -o "Dir::Etc::SourceList=$list" -o Dir::Etc::SourceParts=-
    DEBIAN_FRONTEND=noninteractive apt-get -qy -o DPkg::Lock::Timeout=300 install --no-remove \
      "weft=$version"
  }

  with_dnf() {
    has dnf || fail "this system has no dnf: end the line with 'sh -s tarball'"
    key=/etc/pki/rpm-gpg/RPM-GPG-KEY-weft
    fetch_checked weft.asc
    put "$key" <weft.asc
    printf '%s\n' '[weft]' name=Weft "baseurl=$url/rpm" gpgcheck=1 repo_gpgcheck=1 \
      "gpgkey=file://$key" skip_if_unavailable=1 priority=1 'includepkgs=weft,weft-*' >repository
    put /etc/yum.repos.d/weft.repo <repository
    if rpm --quiet -q weft; then action=upgrade; else action=install; fi
    dnf -y --refresh --setopt=weft.skip_if_unavailable=0 "$action" weft
  }

  with_tarball() {
    name=weft-$version-linux-$architecture
    fetch_checked "releases/$version/$name.tar.gz"
    tar -xzf "releases/$version/$name.tar.gz"
    bash "$name/install"
  }

  with_download() {
    files=$(cut -c 67- SHA256SUMS | grep -F -e "/$version/weft-" -e "/weft-$version.tgz") ||
      fail "$url/SHA256SUMS does not list Weft $version"
    for file in $files; do fetch_checked "$file"; done
    for file in $files; do
      mv "$file" ..
      echo "${file##*/}: verified"
    done
  }

  method=tarball
  if [ ! -e /usr/local/share/weft/installed-files ]; then
    if has apt-get; then method=apt; elif has dnf; then method=dnf; fi
  fi
  method=${*:-$method}
  case $method in
    download) scratch=$PWD ;;
    apt | dnf | tarball) check_host && scratch=/var/lib ;;
    *) fail "give apt, dnf, tarball, download or no argument" ;;
  esac

  # /tmp often forbids programs, and the tarball's are tried before they are installed.
  [ -w "$scratch" ] || fail "the files go to $scratch, which this user cannot write to"
  scratch=$(mktemp -d "$scratch/weft-install.XXXXXX") created=
  trap 'rm -rf "$scratch" $created' EXIT
  trap 'exit 1' HUP INT TERM
  cd "$scratch"
  fetch_checksums
  "with_$method" </dev/null
  created=
  [ "$method" = download ] ||
    echo "Weft is installed. A new host needs 'weft init' if it is the first, or else 'weft join'."
}
