# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# The two soaks. `.ci/run soak` is required for a release, and fails if a part is skipped.
# `.ci/run night` has every part at full counts, and takes many hours.

# Upgrades from the last release, and meshes with its hosts.
mixed_parts=(
  'clients:package:service,released,keys,runtimes' clients:combinations clients:growth:mixed
  clients:{outsiders,restarts,host-network,ipv6-underlay,queries}:release clients:membership:chain
  clients:nat:renewal:release clients:paths:release clients:bridge-parity:upgrade
  clients:{published-ports,discovery,stable-addresses,members}:release
  clients:{subnets,imports}:released clients:claims
  clients:release clients:limited:released
)
# The parts of CI's scripts that CI leaves out, and clients that are slow to set up. These run while
# the sanitizers' tests and the fuzzer compile.
slow_parts=(
  clients:{newer-dockers,podman,how-to-containers,vps-and-home}
  'clients:bridge-parity:plain:2-12,labels:2-12' 'clients:subnets:restart,partition'
  'clients:docker:choices,policies,recipes,restarts,crowd,compose,swarm'
  'clients:articles:subnets,others,proxy,restarts,compose,settings,reset'
  'clients:labels:names,page,restarts,crash' 'clients:membership:open,files,clocks'
  'clients:ipv6-underlay:narrower,drivers' 'clients:mistakes:udp,mtu'
  clients:{names:compose,firewalls,resolvers,prometheus,page}
  'clients:accidents:machines,ruleset,docker29' 'clients:imports:homes,compose,takeover'
  clients:histories:10 'clients:stable-addresses:nginx,full,outage,standby,podman4,podman5'
  clients:databases 'clients:members:podman,silence' clients:{installer,advice}
  'clients:published-ports:bystander,routing'
  'clients:limited:frames,commands,services,blocks,docker,secrets,relayed,restarts,backups'
)
# Likewise, but they count frames or requests, and therefore never run beside a compiler.
lossless_parts=(
  clients:{chaos,tester,observing:ports,keyed-mesh:encrypted,restarts:lease,drops,bench-page}
  'clients:compose:settings,application,restart,partition'
  'clients:published-ports:exports,sockets,changes'
  'clients:discovery:parity,states,prometheus,podman,power'
  'clients:nat:renewal:session,renewal:direct,renewal:relayed'
  'clients:paths:cloud:advertise,family:password,unnoticed:b,unnoticed:server,blackhole'
)
# These depend on timing, and run alone. Traefik has 3 s to drop a replica, and a host may take the
# delays of a busy machine for a full line instead of a policer.
timed_parts=(speed:{launch:speed,accidents:floods,moving-in,discovery:traefik,paths:policer})
release_parts=(
  "${slow_parts[@]}" sanitize fuzz "${mixed_parts[@]}" "${lossless_parts[@]}" hostile test:pktbench
  stolen vm:{default,nics,kernel:bullseye,firewall:bullseye} "${timed_parts[@]}"
)

night_parts=(
  format bpf compile "${clients[@]/#/clients:}" "${lossless_clients[@]/#/clients:}"
  "${benchmarks[@]/#/speed:}"
  clients:{drops,firewalls,resolvers,prometheus,libmemif,runtimes,package,from-weave,bench-page}
  clients:{newer-dockers,podman,growth,chaos,combinations,page,how-to-containers}
  clients:{tester,vps-and-home,release,claims,from-weave:release,databases}
  clients:{moving-in,installer,advice,published-ports:bystander,limited:idle}
  clients:kubernetes{,-scale,-services,-dual-stack,-keys}
  vm:{default,nics,pair,vhost,weave} vm:{kernel,firewall}:{bullseye,trixie}
  test:{integration,pktbench,unit,mesh,hosts,names,limited,growth} sanitize fuzz hostile bench
)

# `outdated` means passed on another tree.
soak_state() {
  if has_passed "$1"; then
    echo passed
  elif compgen -G "${WEFT_CHECKPOINTS%/*}/*/$1" >/dev/null; then
    echo outdated
  else
    echo pending
  fi
}

# Runs these parts, and continues after a failure.
run_soak_parts() {
  local steps=(install:soak build) lines
  if [[ " $* " == *" clients:"* && $WEFT_EARLIER_WEFTD == "$last_release"/* ]]; then
    steps+=(release)
  fi
  mkdir -p "$WEFT_CHECKPOINTS"
  echo "== WEFT_SEED=$WEFT_SEED"
  lines=$(expand_steps "${steps[@]}" "$@")
  run_steps "$lines" keep-going
}

# A release needs every part to have run.
fail_skipped_parts() {
  local part
  for part in "${!started[@]}"; do
    was_skipped "$part" || continue
    echo ".ci/run: a release needs the part $part, which was skipped" >&2
    failed_steps+=("$part")
    echo "$part 0 1 0" >"$(counts_of "$part")"
  done
}

# soak KIND [list | PART...]: without parts, it runs all that have not passed on this tree.
soak() {
  local kind=$1 part parts=("${release_parts[@]}") last_release=$root/.build-released/last
  shift
  if [[ $kind == night ]]; then
    export WEFT_SOAK=1
    parts=("${night_parts[@]}")
  else
    export WEFT_CHAOS_MINUTES=${WEFT_CHAOS_MINUTES:-5} WEFT_FUZZ_SECONDS=${WEFT_FUZZ_SECONDS:-10}
  fi
  if [[ -z ${WEFT_SEED-} ]]; then
    drawn_seed=$((SRANDOM % 1000000000 + 1))
    export WEFT_SEED=$drawn_seed
  fi
  export WEFT_EARLIER_WEFTD=${WEFT_EARLIER_WEFTD:-$last_release/weftd}
  export WEFT_RELEASED=${WEFT_RELEASED:-$last_release/weft.deb}
  export WEFT_DEBIAN_ROOT=${WEFT_DEBIAN_ROOT:-$root/.build/debian}
  WEFT_CHECKPOINTS=$root/.build/$kind/$(fingerprint)
  export WEFT_CHECKPOINTS
  if [[ ${1-} == list ]]; then
    for part in "${parts[@]}"; do printf '%-10s%s\n' "$(soak_state "$part")" "$part"; done
  elif (($# > 0)); then
    rm -f "${@/#/$WEFT_CHECKPOINTS/}"
    run_soak_parts "$@"
    report
  else
    run_soak_parts "${parts[@]}"
    if [[ $kind == soak ]]; then fail_skipped_parts; fi
    report
    rm -rf "$root/.build/$kind"
  fi
}
