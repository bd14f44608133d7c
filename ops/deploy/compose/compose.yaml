# Three muster nodes and one nats-server on one host, for evaluation or as a template. To survive a host failure, run each node on
# its own host. Run `./prepare` first; see README.md in this directory.
version: "3.8"

x-node: &node
  image: muster:${MUSTER_TAG:-latest}
  user: "${MUSTER_USER:-65532:65532}"
  # Docker's restart policy cannot distinguish exit code 6 (disk failure) from other codes (after 7, a restart repairs the node).
  # If a node exits with 6, stop it manually and inspect the disk.
  restart: unless-stopped
  networks: [peers, bus]
  depends_on: [nats]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # A graceful shutdown transfers leadership and completes the requests in flight.
  stop_grace_period: 30s

services:
  nats:
    image: muster-nats:${MUSTER_TAG:-latest}
    user: "${MUSTER_USER:-65532:65532}"
    restart: unless-stopped
    networks: [bus, terminals]
    ports: ["4222:4222"]
    volumes:
      - ./state/nats:/etc/nats:ro
      - ./state/nats-tls/tls.pem:/etc/nats-tls/tls.pem:ro
      - ./state/nats-tls/tls.key:/etc/nats-tls/tls.key:ro
    # A low GOGC saves memory for each connection. Set GOMEMLIMIT to 75% of the available memory.
    environment: { GOGC: "40", GOMEMLIMIT: 1GiB }
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Each node mounts its own directory and only the shared files that it needs, not the CA key or its peers' keys.
  node-1:
    <<: *node
    volumes:
      - ./state/cluster/nodes/1:/etc/muster/nodes/1
      # The containers are read-only. With `[retention]` in node.toml, mount archive_directory as a volume, ideally on another
      # disk.
      # - /srv/muster-archive:/archive
      - ./state/cluster/keyring.json:/etc/muster/keyring.json:ro
      - ./state/cluster/ca.pem:/etc/muster/ca.pem:ro
      - ./state/cluster/nats-ca.pem:/etc/muster/nats-ca.pem:ro
      - ./state/cluster/nats.password:/etc/muster/nats.password:ro
    environment: { MUSTER_NODE_CONFIG: /etc/muster/nodes/1/node.toml }
  node-2:
    <<: *node
    volumes:
      - ./state/cluster/nodes/2:/etc/muster/nodes/2
      - ./state/cluster/keyring.json:/etc/muster/keyring.json:ro
      - ./state/cluster/ca.pem:/etc/muster/ca.pem:ro
      - ./state/cluster/nats-ca.pem:/etc/muster/nats-ca.pem:ro
      - ./state/cluster/nats.password:/etc/muster/nats.password:ro
    environment: { MUSTER_NODE_CONFIG: /etc/muster/nodes/2/node.toml }
  node-3:
    <<: *node
    volumes:
      - ./state/cluster/nodes/3:/etc/muster/nodes/3
      - ./state/cluster/keyring.json:/etc/muster/keyring.json:ro
      - ./state/cluster/ca.pem:/etc/muster/ca.pem:ro
      - ./state/cluster/nats-ca.pem:/etc/muster/nats-ca.pem:ro
      - ./state/cluster/nats.password:/etc/muster/nats.password:ro
    environment: { MUSTER_NODE_CONFIG: /etc/muster/nodes/3/node.toml }

  # `docker-compose --profile authorizer up -d`: the authorizer for a reverse proxy on this host.
  authorizer:
    image: muster:${MUSTER_TAG:-latest}
    user: "${MUSTER_USER:-65532:65532}"
    profiles: [authorizer]
    restart: unless-stopped
    networks: [peers]
    # Only the proxy may reach it.
    ports: ["127.0.0.1:7600:7600"]
    volumes:
      - ./state/authorizer:/etc/muster-authorizer:ro
      - ./state/authorizer-cache:/var/lib/muster-authorizer
    command: ["authorizer", "--config", "/etc/muster-authorizer/authorizer.toml", "--listen", "0.0.0.0:7600"]
    # The image's health check is for nodes.
    healthcheck: { disable: true }
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Runs operator commands in the network where the node names resolve: `docker-compose run --rm muster device list`.
  muster:
    image: muster:${MUSTER_TAG:-latest}
    user: "${MUSTER_USER:-65532:65532}"
    profiles: [tools]
    networks: [peers]
    volumes: ["./state:/state"]
    working_dir: /state
    environment: { MUSTER_CONTEXT: /state/cluster/context.json, MUSTER_SOURCES: /state/nats }
    healthcheck: { disable: true }
    entrypoint: ["/usr/bin/muster"]
    command: ["status"]

networks:
  peers: {}
  bus: {}
  terminals: {}
