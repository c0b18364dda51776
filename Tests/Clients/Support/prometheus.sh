# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154

# Puts Debian's Prometheus into the PATH. It is only unpacked, as installing it starts a service.
unpack_prometheus() {
  local tools=$top/.build/prometheus
  PATH=$tools/usr/bin:$PATH
  if [[ -x $tools/usr/bin/promtool ]]; then return; fi
  mkdir -p "$tools"
  (cd "$tools" && apt-get -q download prometheus && dpkg-deb -x prometheus_*.deb .)
}
