# Makes the network, for all hosts.
services:
  web:
    image: busybox
    command: sleep 3600
    stop_grace_period: 0s
    networks: [shop_net]
networks:
  shop_net:
    name: shop_net
    driver: pyconsul
    internal: true
    ipam: {driver: pyconsul}
