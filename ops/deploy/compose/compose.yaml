# Three nodes of muster and one nats-server on one host: to try it, or to copy from. A cluster that must survive its
# host has one node a host. `./prepare` first; README.md beside this file says the rest.
version: "3.8"

x-node: &node
  image: muster:${MUSTER_TAG:-latest}
  user: "${MUSTER_USER:-65532:65532}"
  # Docker cannot tell exit code 6, a disk that failed, from others (7 repairs itself): on such a node stop it by hand and look
  # at the disk.
  restart: unless-stopped
  networks: [peers, bus]
  depends_on: [nats]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # A clean stop hands over the leadership and answers what was taken in.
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
    # It collects garbage less often, up to this size: a quarter less CPU a message. Three quarters of what it may have.
    environment: { GOGC: "800", GOMEMLIMIT: 1GiB }
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Each node gets its own folder, and of the shared files what it needs: not the authority's key, not its peers' keys.
  node-1:
    <<: *node
    volumes:
      - ./state/cluster/nodes/1:/etc/muster/nodes/1
      # The containers are read-only: with `[retention]` in node.toml, its archive_directory is a volume, best on another disk.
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

  # `docker-compose run --rm muster device list`: operators' commands, where the nodes' names resolve.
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
    command: ["cluster", "status"]

networks:
  peers: {}
  bus: {}
  terminals: {}
