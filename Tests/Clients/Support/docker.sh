# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# Docker on the machines of hosts.sh: the system's, that which `.ci/run install` has unpacked, or
# that of WEFT_DOCKER, which is a folder of `unpack-docker` or a suite of `.ci/run dockers`.

docker_folder=${WEFT_DOCKER:-$top/.build/docker}
if [[ $docker_folder != */* ]]; then docker_folder=$top/.build/docker-$docker_folder; fi
[[ -z ${WEFT_DOCKER-} || -d $docker_folder ]] ||
  fail "WEFT_DOCKER: there is no $docker_folder; .ci/run dockers unpacks trixie and sid"
PATH=$docker_folder/usr/sbin:$docker_folder/usr/bin:$PATH

# start_dockerd MACHINE [FLAG...]
start_dockerd() {
  start "$1" dockerd --storage-driver vfs --exec-opt native.cgroupdriver=cgroupfs \
    --cgroup-parent "/$group" "${@:2}"
  eventually on "$1" docker version
}

# in_container MACHINE CONTAINER COMMAND...: a program of the machine, in the container's network.
in_container() {
  on "$1" nsenter --net --target "$(on "$1" docker inspect -f '{{.State.Pid}}' "$2")" "${@:3}"
}

# Gives a machine's Docker the image `box`, of busybox.
import_box() {
  if [[ ! -e $scratch/image.tar ]]; then
    install -D /bin/busybox "$scratch/image/bin/busybox"
    "$scratch/image/bin/busybox" --install "$scratch/image/bin"
    tar -C "$scratch/image" -cf "$scratch/image.tar" .
  fi
  on "$1" docker import "$scratch/image.tar" box >/dev/null
}

# After import_box: the images of configs/compose, from Debian's busybox and Redis.
import_application() {
  if [[ ! -e $scratch/redis.tar ]]; then
    cp -a "$scratch/image" "$scratch/redis"
    # The server is this program under another name; its own package would start a daemon.
    cp /usr/bin/redis-check-rdb "$scratch/redis/bin/redis-server"
    ldd /usr/bin/redis-check-rdb | grep -o '/[^ ]*' | xargs cp -L --parents -t "$scratch/redis"
    tar -C "$scratch/redis" -cf "$scratch/redis.tar" .
  fi
  on "$1" docker tag box busybox
  on "$1" docker import "$scratch/redis.tar" redis:7-bookworm >/dev/null
}
