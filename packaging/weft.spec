# SPDX-License-Identifier: Apache-2.0
#
# Packs what packaging/rpm has staged. The scripts do what those in debian/ do.

# The programs are stripped already, and may be of another architecture.
%global __os_install_post %{nil}
%global _build_id_links none
%global _buildhost weft
%global _binary_payload w4.gzdio
%global clamp_mtime_to_source_date_epoch 1
%global use_source_date_epoch_as_buildtime 1

Name: weft
Version: %{weft_version}
Release: 1
Summary: Overlay network for containers
License: Apache-2.0 AND BSD-2-Clause AND BSD-3-Clause AND ISC AND MIT AND LGPL-2.1-or-later
Group: System Environment/Daemons
Requires(post): coreutils, grep
Requires(preun): coreutils, grep
Recommends: iproute, libpcap
Suggests: containernetworking-plugins, ethtool

%description
Weft joins the containers of several Linux hosts into one Ethernet, gives
them addresses and names, and can encrypt what they send. It has policies,
balanced services and VLANs, and speaks the protocols of Weave Net.

This package has the daemon with its driver for Docker, the command weft, and
the plugins for netavark and CNI. It needs Linux 5.10 or newer.

%install
cp -a %{staged}/. %{buildroot}

# Beside an installation by `make install` or a tarball the package's programs would never run.
%pre
for prefix in /usr/local /usr; do
  [ -e "$prefix/share/weft/installed-files" ] || continue
  echo "weft: Weft is installed in $prefix without a package: run 'make uninstall', or for a" \
    "tarball $prefix/share/weft/uninstall, which keep configuration and data" >&2
  [ "$1" != 1 ] || exit 1
done

# A first installation starts nothing, as the host has no keys or password.
%post
if [ -d /run/systemd/system ]; then systemctl --system daemon-reload || :; fi
if [ "$1" = 1 ]; then
  if [ ! -e /etc/weft/weft.toml ]; then
    install -D -m 644 /usr/share/weft/weft.toml /etc/weft/weft.toml
  fi
  echo "Create a cluster with 'weft init', or join one with 'weft join'."
elif [ -d /run/systemd/system ] && systemctl --quiet is-active weft.service; then
  /usr/share/weft/upgrade /usr || :
elif [ -S /run/weft/weft.sock ]; then
  echo "weft: the old weftd goes on, as it is no service: 'weft stop && weft start' restarts it"
fi

# Configuration, password and data stay, as rpm knows no purge.
%preun
if [ "$1" = 0 ]; then
  # Without the program Docker could start no container at all.
  if grep -qsF '"/usr/bin/weft"' /etc/docker/daemon.json; then
    echo "weft: Docker starts containers by weft: run 'weft env --uninstall', restart Docker," \
      "and remove the package again" >&2
    exit 1
  fi
  # What runs is not the package's then.
  [ ! -e /usr/local/share/weft/installed-files ] || exit 0
  if [ -d /run/systemd/system ]; then
    systemctl --quiet disable --now weft.service weft-proxy.service || :
  fi
  # What is no service; in a chroot it would be the host's.
  if [ "$(stat -Lc %%d:%%i /proc/1/root 2>&1)" = "$(stat -Lc %%d:%%i /)" ] &&
    { [ ! -d /run/systemd/system ] || [ -S /run/weft/weft.sock ]; }; then
    /usr/bin/weft stop >/dev/null || :
  fi
  if [ -d /run/systemd/system ]; then systemctl stop weft-standby weft-retire || :; fi
  # weft0, the firewall rules, and the fast path of a weftd that was killed.
  if [ "$(stat -Lc %%d:%%i /proc/1/root 2>&1)" = "$(stat -Lc %%d:%%i /)" ]; then
    /usr/sbin/weftd --uninstall /etc/weft/weft.toml >/dev/null || :
  fi
fi

%postun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then systemctl --system daemon-reload || :; fi

%files
/usr/bin/weft
/usr/sbin/weftd
/usr/lib/systemd/system/*.service
%dir /usr/libexec/cni
/usr/libexec/cni/*
/usr/libexec/netavark
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
/usr/share/weft
%doc /usr/share/man/man*/*
%dir /usr/share/doc/weft
%doc /usr/share/doc/weft/*.md
%doc /usr/share/doc/weft/configs
%doc /usr/share/doc/weft/docs
%license /usr/share/doc/weft/LICENSE
%license /usr/share/doc/weft/licences
