# The Hillock image: broker, gateway, console, outbox relay and the hillock command. See docs/operate/containers.md.
# Build it from the top of the tree:
#
#   docker build -t hillock -f tools/container/Dockerfile .
#
# With Podman, add --format docker: the OCI format has no HEALTHCHECK.

# Debian 12 or 13, or your own image based on one of them.
ARG BASE=docker.io/library/debian:trixie-slim

FROM ${BASE} AS build
WORKDIR /src
COPY tools/setup.sh tools/setup.sh
RUN sh tools/setup.sh build
COPY . .
# The flags of the release preset without -g, because the programs are stripped.
RUN cmake --preset release -DCMAKE_C_FLAGS_RELWITHDEBINFO='-O2 -DNDEBUG' -DCMAKE_CXX_FLAGS_RELWITHDEBINFO='-O2 -DNDEBUG' \
 && cmake --build build/release --target hillockd hillock hillock-gateway hillock-outbox \
 && install -D -s -t /out/sbin build/release/hillockd \
 && install -D -s -t /out/bin build/release/hillock build/release/hillock-gateway build/release/hillock-outbox \
 && install -D -m 644 -t /out/share/doc/hillock LICENSE

# Everything but the programs. tests/e2e/image.py adds programs that are already built to this stage.
FROM ${BASE} AS runtime
COPY tools/setup.sh /tmp/setup.sh
# setup.sh needs the package lists to find this release's library names.
# The volume has mode 1777 so that any uid can start on a new one. Its data directory and its token are private to that uid.
RUN apt-get update \
 && sh /tmp/setup.sh runtime \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ca-certificates curl tzdata \
 && apt-get clean \
 && rm -rf /var/lib/apt/lists/* /tmp/setup.sh \
 && groupadd --gid 10001 hillock \
 && useradd --uid 10001 --gid 10001 --no-log-init --no-create-home --home-dir /var/lib/hillock --shell /usr/sbin/nologin hillock \
 && install -d -m 1777 -o 10001 -g 10001 /var/lib/hillock
LABEL org.opencontainers.image.title="Hillock" \
      org.opencontainers.image.description="A durable task broker, with its HTTP gateway and console" \
      org.opencontainers.image.version="0.7.0" \
      org.opencontainers.image.licenses="Apache-2.0 AND GPL-2.0-or-later"
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    HILLOCKD_CONFIG=-/var/lib/hillock/hillockd.conf \
    HILLOCK_URL=unix:///var/lib/hillock/socket
USER 10001:10001
VOLUME /var/lib/hillock
# Broker, gateway with console, and the broker's metrics.
EXPOSE 4333 4336 4337
HEALTHCHECK --interval=5s --timeout=4s --start-period=5m \
  CMD ["curl", "-fsS", "--max-time", "3", "--noproxy", "*", "http://127.0.0.1:4337/readyz"]
CMD ["hillock", "up", "--container", "/var/lib/hillock"]

FROM runtime
COPY --from=build /out/ /usr/local/
