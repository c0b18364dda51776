# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=sh

# Which of the two builds is meant (docs/internals/decisions/040-optimisation-levels.md).
export WEFT_BUILD="${WEFT_BUILD:-quick}"
case $WEFT_BUILD in
  quick) build_folder=.build-quick ;;
  release) build_folder=.build ;;
  *) echo "WEFT_BUILD is \"$WEFT_BUILD\"; accepted: quick, release" >&2 && exit 2 ;;
esac

# A seed repeats a test only if sets and dictionaries keep their order too.
export SWIFT_DETERMINISTIC_HASHING=1 PYTHONHASHSEED=0

# Runs the package manager. The compiler spends a fifth of its time in malloc and page faults, so
# its heap gets transparent huge pages and a larger thread cache. Tests keep glibc's defaults.
run_swift() (
  if [ "$1" = build ]; then
    # The package manager compiles all manifests again for each new environment.
    unset WEFT_LOGS WEFT_SEED
    GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216
    export GLIBC_TUNABLES="$GLIBC_TUNABLES:glibc.malloc.tcache_count=4096"
  fi
  exec ${swift_launcher:+"$swift_launcher"} swift "$@"
)
