# The pinned version of nats-server. Built by ./ops/image. It has no health check, because nats-server cannot probe itself. A
# node's readiness check covers its NATS connection.
FROM scratch
COPY passwd /etc/passwd
COPY program /usr/bin/nats-server
USER 65532:65532
ENV PATH=/usr/bin
EXPOSE 4222
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/nats-server"]
CMD ["--config", "/etc/nats/nats.conf"]
