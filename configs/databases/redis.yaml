# Redis with its first master on host-a, and a Sentinel on each of three hosts
# (docs/how-to/databases.md). Clients use redis:6379, which leads to the master, or sentinel:26379.
# Both programs record a failover in their configuration files, so those are written only once.
#
#     HOST=host-a docker compose -p redis -f redis.yaml up -d
services:
  redis:
    image: databases
    container_name: redis-member
    restart: always
    working_dir: /data
    command:
      - sh
      - -ec
      - |
        if [ ! -e redis.conf ] && [ ${HOST:?} != ${FIRST:-host-a} ]; then
          echo replicaof redis-member-on-${FIRST:-host-a} 6379 >redis.conf
        fi
        touch redis.conf
        exec redis-server redis.conf --protected-mode no --appendonly yes --appendfsync always \
          --min-replicas-to-write 1 --min-replicas-max-lag 4
    volumes: ["redis:/data"]
    # Passes only on a master with a replica, and thus not on a former master that is cut off.
    healthcheck:
      test: redis-cli -h redis info replication | grep -q 'good_slaves:[1-9]'
      interval: 3s
      timeout: 3s
      retries: 2
    labels:
      weft.service: "6379"
      weft.reset: failing
      weft.allow: "redis, sentinel, app:6379"
      weft.egress: redis

  sentinel:
    image: databases
    container_name: sentinel-member
    restart: always
    working_dir: /data
    command:
      - sh
      - -ec
      - |
        [ -e sentinel.conf ] || printf 'sentinel %s\n' 'resolve-hostnames yes' \
          'monitor main redis-member-on-${FIRST:-host-a} 6379 2' \
          'down-after-milliseconds main 5000' 'failover-timeout main 15000' >sentinel.conf
        exec redis-server sentinel.conf --sentinel
    volumes: ["sentinel:/data"]
    labels:
      weft.service: "26379"
      weft.allow: "sentinel, app:26379"
      weft.egress: "redis, sentinel"

networks:
  default: {driver: weft}
volumes:
  redis:
  sentinel:
