# Uses the network on another host.
services:
  db:
    image: busybox
    command: sleep 3600
    stop_grace_period: 0s
    networks: [shop_net]
networks:
  shop_net:
    external: true
