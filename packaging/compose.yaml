# Three servers on one host: docker compose -f compose.yaml up --wait
# The web UI is at http://localhost:8500. See docs/docker/cluster-in-compose.md.
name: pyconsul

x-server: &server
  image: pyconsul
  pull_policy: never
  command: >-
    agent -server -bootstrap-expect=3 -ui -client=0.0.0.0
    -retry-join=server1 -retry-join=server2 -retry-join=server3 -retry-interval=2s
  environment:
    CONSUL_BIND_INTERFACE: eth0
    # A stopped server keeps its vote, instead of being removed from the cluster.
    CONSUL_LOCAL_CONFIG: '{"autopilot": {"min_quorum": 3}}'
  networks:
    default:
      aliases: [consul]
  healthcheck:
    test: [CMD, consul, ready]
    interval: 5s
    timeout: 5s
    retries: 3
    start_period: 2m
  restart: unless-stopped

# Access control is off, so the ports are published on the loopback address only.
services:
  server1:
    <<: *server
    hostname: server1
    volumes: [server1:/consul/data]
    ports: ["127.0.0.1:8500:8500", "127.0.0.1:8600:8600", "127.0.0.1:8600:8600/udp"]
  server2:
    <<: *server
    hostname: server2
    volumes: [server2:/consul/data]
    ports: ["127.0.0.1:8510:8500"]
  server3:
    <<: *server
    hostname: server3
    volumes: [server3:/consul/data]
    ports: ["127.0.0.1:8520:8500"]

volumes:
  server1:
  server2:
  server3:
