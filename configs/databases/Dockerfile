# One image for the examples of this folder: docker build -t databases .
#
# NATS comes from Debian 13: version 2.9 of Debian 12 loses acknowledged messages after crashes and
# partitions.
FROM debian:13 AS nats
RUN apt-get update && apt-get install -y --no-install-recommends nats-server

FROM debian:12
RUN apt-get update && apt-get install -y --no-install-recommends \
    busybox etcd-client etcd-server postgresql redis-server
COPY --from=nats /usr/sbin/nats-server /usr/sbin/
ENV PATH=/usr/lib/postgresql/15/bin:$PATH
