# Container image for a Ringkeeper server.
#
#   docker build -f deploy/container/Dockerfile -t ringkeeper .
#   docker run --rm -v ringkeeper:/var/lib/ringkeeper -p 2181:2181 ringkeeper
#
# To replace a ZooKeeper image, whose volumes belong to a different user (see docs/guides/containers.md):
#
#   docker build -f deploy/container/Dockerfile --target zookeeper -t ringkeeper:zookeeper .
#
# Docker's default seccomp profile blocks io_uring. The server then writes the transaction log from a separate thread,
# and logs that it does. To allow io_uring: --security-opt seccomp=deploy/container/seccomp.json

FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
# A profile of this commit within the build context, such as that of a release. Without one, the build includes a
# training run, which cannot cover the io_uring log driver if Docker blocks that.
ARG PGO_PROFILE
RUN rustup component add llvm-tools && deploy/pgo-build target/image && install -s -D target/image/ringkeeper /out/ringkeeper
RUN deploy/third-party-notices ringkeeper >/out/THIRD-PARTY-NOTICES.txt

# Not distroless: the entry point, health checks and interactive debugging need a shell. The server needs only glibc.
FROM debian:bookworm-slim AS server
# nc for health checks written for ZooKeeper containers, the GSSAPI library that the server loads for Kerberos, and
# openssl, with which the Helm chart's probes and hooks query an admin server that accepts only HTTPS.
RUN apt-get update \
    && apt-get install -y --no-install-recommends libgssapi-krb5-2 netcat-openbsd openssl \
    && rm -rf /var/lib/apt/lists/*
# A new volume inherits the mode of its mount point. These are world-writable, because the container may run as any
# user.
RUN groupadd --system --gid 10001 ringkeeper \
    && useradd --system --uid 10001 --gid ringkeeper --home-dir /var/lib/ringkeeper --shell /usr/sbin/nologin ringkeeper \
    && groupadd --system --gid 1000 zookeeper \
    && useradd --system --uid 1000 --gid zookeeper --home-dir /data --shell /usr/sbin/nologin zookeeper \
    && install -d -m 1777 /var/lib/ringkeeper /conf /data /datalog /logs /bitnami/zookeeper /bitnami/zookeeper/data
# Make the scripts available at the paths that ZooKeeper's images use.
RUN install -d /opt/bitnami/scripts/zookeeper /opt/bitnami/zookeeper/conf \
    && ln -s /usr/bin /opt/bitnami/zookeeper/bin \
    && ln -s /usr/bin/healthy /opt/bitnami/scripts/zookeeper/healthcheck.sh \
    && for name in /entrypoint.sh /run.sh; do \
        ln -s /docker-entrypoint.sh "$name" && ln -s /docker-entrypoint.sh "/opt/bitnami/scripts/zookeeper$name"; \
    done
COPY --from=build /out/ringkeeper /usr/bin/ringkeeper
COPY --from=build /out/THIRD-PARTY-NOTICES.txt /usr/share/doc/ringkeeper/THIRD-PARTY-NOTICES.txt
COPY LICENSE /usr/share/doc/ringkeeper/LICENSE
COPY deploy/container/entrypoint /docker-entrypoint.sh
COPY deploy/container/places.sh /usr/share/ringkeeper/places.sh
COPY deploy/container/healthy /usr/bin/healthy
COPY deploy/bin/zkEnv.sh /usr/bin/zkEnv.sh
COPY deploy/bin/zkServer.sh /usr/bin/zkServer.sh
COPY deploy/bin/zkCli.sh /usr/bin/zkCli.sh
COPY deploy/bin/zkCleanup.sh /usr/bin/zkCleanup.sh
COPY deploy/bin/zkServer-initialize.sh /usr/bin/zkServer-initialize.sh
COPY deploy/container/gosu /usr/bin/gosu
# The container's writable layer is slow and is deleted with the container, so keep the data on a volume.
VOLUME /var/lib/ringkeeper
# Only a default, which places.sh may replace. Servers that skip the entry point have their data here.
ENV RINGKEEPER_DATA_DIR=/var/lib/ringkeeper
# Used only by `zkServer.sh start`. Otherwise, read the server log with `docker logs`.
ENV ZOO_LOG_DIR=/logs
# Client port, quorum port, ZooKeeper's election port (unused by Ringkeeper), and the admin server, if enabled.
EXPOSE 2181 2888 3888 8080
# The server loads its data before it accepts clients, which takes a while for several gigabytes.
HEALTHCHECK --start-period=5m --interval=10s --timeout=5s CMD ["healthy"]
# Every setting can be given as a RINGKEEPER_... environment variable, or as a flag after `serve`.
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["serve"]

# This image starts as root, changes the owner of its directories to the user of the ZooKeeper image that it replaces,
# and then runs as that user.
FROM server AS zookeeper
# Programs that health checks and commands written for those images call.
RUN apt-get update \
    && apt-get install -y --no-install-recommends curl wget \
    && rm -rf /var/lib/apt/lists/*
COPY deploy/container/confluent/cub /usr/bin/cub
COPY deploy/container/confluent/zookeeper-shell /usr/bin/zookeeper-shell
COPY deploy/container/confluent/run /etc/confluent/docker/run
# Defaults of the official ZooKeeper image.
ENV ZOO_TICK_TIME=2000
ENV ZOO_ADMINSERVER_ENABLED=true
# For scripts in derived images and manifests. The server's actual directories depend on which volumes are mounted.
ENV ZOO_CONF_DIR=/conf
ENV ZOO_DATA_DIR=/data
ENV ZOO_DATA_LOG_DIR=/datalog

FROM server
USER 10001:10001
