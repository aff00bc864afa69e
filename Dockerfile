# Builds the image of deploy/image/build on any host: `docker build -t ottla .`, or `podman build --format docker -t ottla .`
# See docs/reference/image.md.

# Debian or Ubuntu, with Rust and a C compiler. The image's C library and shell come from the same release.
ARG BASE=docker.io/library/rust:1-slim-bookworm

FROM ${BASE} AS build
RUN apt-get update && apt-get install -y --no-install-recommends python3
WORKDIR /ottla
COPY . .
# What `ottla --version` shows in place of a hash of the sources.
ARG OTTLA_COMMIT
RUN python3 deploy/image/build --unpacked /image && rm -rf target

# These repeat `container_settings` of deploy/image/build, which has the reasons. The compat suite `dockerfile` compares the two.
FROM scratch
COPY --from=build /image/ /
USER 1000
WORKDIR /home/appuser
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin BASH_ENV=/etc/bash-env OTTLA_IMAGE=1
ENTRYPOINT ["/entrypoint.sh"]
CMD ["/etc/kafka/docker/run"]
EXPOSE 9092 9664
VOLUME /var/lib/kafka/data
# Older builders reject --start-interval.
HEALTHCHECK --interval=1s --start-period=300s --retries=10 CMD ["/usr/bin/ottla", "healthcheck"]
LABEL org.opencontainers.image.title="ottla" \
      org.opencontainers.image.description="A broker that speaks the Kafka wire protocol"
