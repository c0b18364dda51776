# etcd on host-a, host-b and host-c (docs/how-to/databases.md). Clients use http://etcd:2379.
#
#     HOST=host-a docker compose -p etcd -f etcd.yaml up -d
services:
  etcd:
    image: databases
    container_name: etcd-member
    restart: always
    command: >-
      etcd --name ${HOST:?} --data-dir /data
      --listen-client-urls http://0.0.0.0:2379 --listen-peer-urls http://0.0.0.0:2380
      --advertise-client-urls http://etcd-member-on-${HOST}:2379
      --initial-advertise-peer-urls http://etcd-member-on-${HOST}:2380
    environment:
      ETCD_INITIAL_CLUSTER: "host-a=http://etcd-member-on-host-a:2380,\
        host-b=http://etcd-member-on-host-b:2380,host-c=http://etcd-member-on-host-c:2380"
    volumes: ["etcd:/data"]
    # Passes only on a member that has a quorum.
    healthcheck:
      test: busybox wget -qO- http://etcd:2379/health
      interval: 3s
      timeout: 3s
      retries: 2
    labels:
      weft.service: "2379"
      weft.reset: failing
      weft.allow: "etcd, app:2379"
      weft.egress: etcd

networks:
  default: {driver: weft}
volumes:
  etcd:
