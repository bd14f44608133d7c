# The test tools, for the delayed links of ops/deploy/compose/regions. `./ops/image --lab` builds it.
FROM scratch
COPY passwd /etc/passwd
COPY program /usr/bin/muster-lab
USER 65532:65532
ENTRYPOINT ["/usr/bin/muster-lab"]
