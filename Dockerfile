# The standard way to build the images, on machines that can reach a container registry:
#   docker build --target muster .        docker build --target muster-agent .
# ./ops/image builds the same images without pulling any. The third image, muster-nats, contains the unmodified official
# nats-server and is used by ops/deploy/compose:
#   docker build --target muster-nats .
FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
ENV RUSTFLAGS="-C target-feature=+crt-static"
RUN cargo build --profile dist --locked --package muster --features jemalloc --target "$(rustc -vV | sed -n 's/^host: //p')" \
 && cargo build --profile agent --locked --package muster-agent --target "$(rustc -vV | sed -n 's/^host: //p')" \
 && mkdir -p /out/empty && echo 'muster:x:65532:65532::/var/lib/muster:/sbin/nologin' >/out/passwd \
 && cp target/*/dist/muster target/*/agent/muster-agent /out/

FROM nats:2.15.4-scratch AS nats

FROM scratch AS muster-nats
COPY --from=build /out/passwd /etc/passwd
COPY --from=nats /nats-server /usr/bin/nats-server
USER 65532:65532
ENV PATH=/usr/bin
EXPOSE 4222
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/nats-server"]
CMD ["--config", "/etc/nats/nats.conf"]

FROM scratch AS muster-agent
COPY --from=build /out/passwd /etc/passwd
COPY --from=build /out/muster-agent /usr/bin/muster-agent
COPY --from=build --chown=65532:65532 /out/empty /var/lib/muster-agent
USER 65532:65532
WORKDIR /var/lib/muster-agent
ENV PATH=/usr/bin MUSTER_AGENT_CONFIG=/etc/muster/agent.toml NO_COLOR=1
STOPSIGNAL SIGTERM
# Checks that the main loop responds, because the socket of a hung agent still accepts connections.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s --retries=3 CMD ["/usr/bin/muster-agent", "status", "--running"]
ENTRYPOINT ["/usr/bin/muster-agent"]
CMD ["run"]

FROM scratch AS muster
COPY --from=build /out/passwd /etc/passwd
COPY --from=build /out/muster /usr/bin/muster
COPY --from=build --chown=65532:65532 /out/empty /var/lib/muster
COPY --from=build --chown=65532:65532 /out/empty /var/lib/muster-authorizer
COPY --from=build --chown=65532:65532 /out/empty /tmp
USER 65532:65532
WORKDIR /var/lib/muster
ENV PATH=/usr/bin MUSTER_NODE_CONFIG=/etc/muster/node.toml NO_COLOR=1
EXPOSE 7400 7500 7600
STOPSIGNAL SIGTERM
# Checks liveness, not readiness: a node must not be killed while it repairs its log or has no quorum. Probe /health/api to route
# operator requests, and /health/ready to check that the node serves terminals.
# This check is for nodes: run `authorizer` with --no-healthcheck, and probe its /health/ready.
HEALTHCHECK --interval=10s --timeout=6s --start-period=30s --retries=3 CMD ["/usr/bin/muster", "node", "health", "--live"]
ENTRYPOINT ["/usr/bin/muster"]
CMD ["node"]
