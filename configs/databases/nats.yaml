# NATS with JetStream on host-a, host-b and host-c (docs/how-to/databases.md).
# Clients use nats:4222.
#
#     HOST=host-a docker compose -p nats -f nats.yaml up -d
services:
  nats:
    image: databases
    container_name: nats-member
    restart: always
    # One route for each member: with a name for all of them, a lost route may never be restored.
    command:
      "nats-server --server_name ${HOST:?} --jetstream --store_dir /data --http_port 8222
      --cluster_name main --cluster nats://nats:6222 --routes nats://nats-member-on-host-a:6222,\
      nats://nats-member-on-host-b:6222,nats://nats-member-on-host-c:6222
      --connect_retries 1000000 --client_advertise nats-member-on-${HOST}:4222"
    volumes: ["nats:/data"]
    healthcheck:
      test: busybox wget -qO- http://nats:8222/healthz
      interval: 3s
      timeout: 3s
      retries: 2
    labels:
      weft.service: "4222"
      weft.allow: "tasks.nats, app:4222"
      weft.egress: nats

networks:
  default: {driver: weft}
volumes:
  nats:
