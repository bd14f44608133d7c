# Three regions on one host, with round-trip times of 30, 80 and 150 ms, for trying out the loss of a region. Run `./prepare`
# first; see README.md in this directory. Traffic between regions passes through proxies (`link-*`) that add the delay.
version: "3.8"

x-common: &common
  image: muster:${MUSTER_TAG:-latest}
  user: "${MUSTER_USER:-65532:65532}"
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-nats: &nats
  image: muster-nats:${MUSTER_TAG:-latest}
  user: "${MUSTER_USER:-65532:65532}"
  restart: unless-stopped
  # The certificate path is relative to the working directory.
  working_dir: /etc/nats
  command: ["--config", "server.conf"]
  environment: { GOGC: "40", GOMEMLIMIT: 1GiB }
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-shared: &shared
  stop_grace_period: 30s

services:
  nats-eu:
    <<: *nats
    networks: { eu: { aliases: [real-nats-eu] } }
    volumes: ["./state/cluster/nats/eu:/etc/nats:ro"]
  nats-us:
    <<: *nats
    networks: { us: { aliases: [real-nats-us] } }
    volumes: ["./state/cluster/nats/us:/etc/nats:ro"]
  nats-ap:
    <<: *nats
    networks: { ap: { aliases: [real-nats-ap] } }
    volumes: ["./state/cluster/nats/ap:/etc/nats:ro"]

  node-eu:
    <<: [*common, *shared]
    networks: { eu: { aliases: [real-node-eu] } }
    environment: { MUSTER_NODE_CONFIG: /etc/muster/nodes/1/node.toml }
    volumes:
      - ./state/cluster/nodes/1:/etc/muster/nodes/1
      - ./state/cluster/keyring.json:/etc/muster/keyring.json:ro
      - ./state/cluster/ca.pem:/etc/muster/ca.pem:ro
      - ./state/cluster/nats-ca.pem:/etc/muster/nats-ca.pem:ro
      - ./state/cluster/nats.password:/etc/muster/nats.password:ro
  node-us:
    <<: [*common, *shared]
    networks: { us: { aliases: [real-node-us] } }
    environment: { MUSTER_NODE_CONFIG: /etc/muster/nodes/2/node.toml }
    volumes:
      - ./state/cluster/nodes/2:/etc/muster/nodes/2
      - ./state/cluster/keyring.json:/etc/muster/keyring.json:ro
      - ./state/cluster/ca.pem:/etc/muster/ca.pem:ro
      - ./state/cluster/nats-ca.pem:/etc/muster/nats-ca.pem:ro
      - ./state/cluster/nats.password:/etc/muster/nats.password:ro
  node-ap:
    <<: [*common, *shared]
    networks: { ap: { aliases: [real-node-ap] } }
    environment: { MUSTER_NODE_CONFIG: /etc/muster/nodes/3/node.toml }
    volumes:
      - ./state/cluster/nodes/3:/etc/muster/nodes/3
      - ./state/cluster/keyring.json:/etc/muster/keyring.json:ro
      - ./state/cluster/ca.pem:/etc/muster/ca.pem:ro
      - ./state/cluster/nats-ca.pem:/etc/muster/nats-ca.pem:ro
      - ./state/cluster/nats.password:/etc/muster/nats.password:ro

  # link-A-B is the proxy through which region A reaches the hosts of region B.
  link-eu-us:
    <<: *common
    image: muster-lab:${MUSTER_TAG:-latest}
    networks: { eu: { aliases: [node-us, nats-us] }, us: {} }
    command: ["link", "--round-trip", "30", "7400=real-node-us:7400", "7500=real-node-us:7500", "4222=real-nats-us:4222", "7222=real-nats-us:7222"]
    healthcheck: { disable: true }
  link-us-eu:
    <<: *common
    image: muster-lab:${MUSTER_TAG:-latest}
    networks: { us: { aliases: [node-eu, nats-eu] }, eu: {} }
    command: ["link", "--round-trip", "30", "7400=real-node-eu:7400", "7500=real-node-eu:7500", "4222=real-nats-eu:4222", "7222=real-nats-eu:7222"]
    healthcheck: { disable: true }
  link-eu-ap:
    <<: *common
    image: muster-lab:${MUSTER_TAG:-latest}
    networks: { eu: { aliases: [node-ap, nats-ap] }, ap: {} }
    command: ["link", "--round-trip", "80", "7400=real-node-ap:7400", "7500=real-node-ap:7500", "4222=real-nats-ap:4222", "7222=real-nats-ap:7222"]
    healthcheck: { disable: true }
  link-ap-eu:
    <<: *common
    image: muster-lab:${MUSTER_TAG:-latest}
    networks: { ap: { aliases: [node-eu, nats-eu] }, eu: {} }
    command: ["link", "--round-trip", "80", "7400=real-node-eu:7400", "7500=real-node-eu:7500", "4222=real-nats-eu:4222", "7222=real-nats-eu:7222"]
    healthcheck: { disable: true }
  link-us-ap:
    <<: *common
    image: muster-lab:${MUSTER_TAG:-latest}
    networks: { us: { aliases: [node-ap, nats-ap] }, ap: {} }
    command: ["link", "--round-trip", "150", "7400=real-node-ap:7400", "7500=real-node-ap:7500", "4222=real-nats-ap:4222", "7222=real-nats-ap:7222"]
    healthcheck: { disable: true }
  link-ap-us:
    <<: *common
    image: muster-lab:${MUSTER_TAG:-latest}
    networks: { ap: { aliases: [node-us, nats-us] }, us: {} }
    command: ["link", "--round-trip", "150", "7400=real-node-us:7400", "7500=real-node-us:7500", "4222=real-nats-us:4222", "7222=real-nats-us:7222"]
    healthcheck: { disable: true }

  # Runs operator commands in region eu.
  muster:
    <<: *common
    restart: "no"
    profiles: [tools]
    networks: [eu]
    volumes: ["./state:/state"]
    working_dir: /state
    environment: { MUSTER_CONTEXT: /state/cluster/context.json }
    healthcheck: { disable: true }
    entrypoint: ["/usr/bin/muster"]
    command: ["status"]

networks:
  eu: {}
  us: {}
  ap: {}
