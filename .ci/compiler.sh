# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=sh

# Runs the package manager. The compiler spends a fifth of its time in malloc and page faults, so
# its heap gets transparent huge pages and a larger thread cache. Tests keep glibc's defaults.
run_swift() (
  if [ "$1" = build ]; then
    GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216
    export GLIBC_TUNABLES="$GLIBC_TUNABLES:glibc.malloc.tcache_count=4096"
  fi
  exec swift "$@"
)
