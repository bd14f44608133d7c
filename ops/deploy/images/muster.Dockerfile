# The node, the authorizer and all operator commands. Built by ./ops/image.
FROM scratch
COPY passwd /etc/passwd
COPY program /usr/bin/muster
COPY --chown=65532:65532 empty /var/lib/muster
COPY --chown=65532:65532 empty /var/lib/muster-authorizer
COPY --chown=65532:65532 empty /tmp
USER 65532:65532
WORKDIR /var/lib/muster
ENV PATH=/usr/bin MUSTER_NODE_CONFIG=/etc/muster/node.toml NO_COLOR=1
EXPOSE 7400 7500 7600 7601
STOPSIGNAL SIGTERM
# Checks liveness, not readiness: a node must not be killed while it repairs its log or has no quorum. Probe /health/api to route
# operator requests, and /health/ready to check that the node serves terminals.
# This check is for nodes: run `authorizer` with --no-healthcheck, and probe its /health/ready.
HEALTHCHECK --interval=10s --timeout=6s --start-period=30s --retries=3 CMD ["/usr/bin/muster", "node", "health", "--live"]
ENTRYPOINT ["/usr/bin/muster"]
CMD ["node"]
