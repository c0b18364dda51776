# One image for the examples of this folder: docker build -t databases .
FROM debian:12
RUN apt-get update && apt-get install -y --no-install-recommends \
    busybox etcd-client etcd-server nats-server postgresql redis-server
ENV PATH=/usr/lib/postgresql/15/bin:$PATH
