# Bitnami's ZOO_SERVERS syntax, with the server ID at the end of each entry.
x-common: &common
  image: ringkeeper:zookeeper
  user: "1001"

services:
  zookeeper1:
    <<: *common
    environment: &environment
      ALLOW_ANONYMOUS_LOGIN: "yes"
      ZOO_SERVER_ID: 1
      ZOO_SERVERS: zookeeper1:2888:3888::1,zookeeper2:2888:3888::2,zookeeper3:2888:3888::3
    volumes: ["data1:/bitnami/zookeeper"]
  zookeeper2:
    <<: *common
    environment:
      <<: *environment
      ZOO_SERVER_ID: 2
    volumes: ["data2:/bitnami/zookeeper"]
  zookeeper3:
    <<: *common
    environment:
      <<: *environment
      ZOO_SERVER_ID: 3
    volumes: ["data3:/bitnami/zookeeper"]

volumes: {data1: {}, data2: {}, data3: {}}
