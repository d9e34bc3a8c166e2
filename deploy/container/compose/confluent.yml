# Confluent's variables and volumes, for three servers whose IDs are their positions in ZOOKEEPER_SERVERS.
x-servers: &servers
  ZOOKEEPER_CLIENT_PORT: 2182
  ZOOKEEPER_TICK_TIME: 2000
  ZOOKEEPER_INIT_LIMIT: 5
  ZOOKEEPER_JUTE_MAX_BUFFER: 2097152
  ZOOKEEPER_LOG4J_ROOT_LOGLEVEL: WARN
  ZOOKEEPER_SERVERS: zookeeper-1:2888:3888;zookeeper-2:2888:3888;zookeeper-3:2888:3888

services:
  zookeeper-1:
    image: ringkeeper:zookeeper
    environment: {<<: *servers, ZOOKEEPER_SERVER_ID: 1}
    volumes: ["data1:/var/lib/zookeeper/data", "log1:/var/lib/zookeeper/log"]
  zookeeper-2:
    image: ringkeeper:zookeeper
    environment: {<<: *servers, ZOOKEEPER_SERVER_ID: 2}
    volumes: ["data2:/var/lib/zookeeper/data", "log2:/var/lib/zookeeper/log"]
  zookeeper-3:
    image: ringkeeper:zookeeper
    environment: {<<: *servers, ZOOKEEPER_SERVER_ID: 3}
    volumes: ["data3:/var/lib/zookeeper/data", "log3:/var/lib/zookeeper/log"]

volumes: {data1: {}, data2: {}, data3: {}, log1: {}, log2: {}, log3: {}}
