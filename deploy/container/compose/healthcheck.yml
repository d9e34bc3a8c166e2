# A health check that uses ZooKeeper's script, and an empty configuration directory in which the image generates
# zoo.cfg.
services:
  zookeeper:
    image: ringkeeper:zookeeper
    hostname: zookeeper
    environment:
      ZOO_4LW_COMMANDS_WHITELIST: "*"
      ZOO_MAX_CLIENT_CNXNS: 60
    volumes:
      - ./conf:/conf
      - zk_data:/data
    healthcheck:
      test: ["CMD", "zkServer.sh", "status"]
      interval: 30s
      timeout: 10s
      retries: 3
      start_period: 40s

volumes:
  zk_data:
