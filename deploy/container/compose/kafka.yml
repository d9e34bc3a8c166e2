# Bitnami's variables and volumes, with a Kafka broker.
services:
  zookeeper:
    image: ringkeeper:zookeeper
    ports:
      - "2181:2181"
    volumes:
      - "zookeeper_data:/bitnami"
    environment:
      - ALLOW_ANONYMOUS_LOGIN=yes
      - ZOO_ENABLE_PROMETHEUS_METRICS=yes
    healthcheck:
      test: /opt/bitnami/scripts/zookeeper/healthcheck.sh

  kafka:
    image: kafka:3.9
    ports:
      - "9092:9092"
    environment:
      - KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper:2181
      - ALLOW_PLAINTEXT_LISTENER=yes
    depends_on:
      - zookeeper

volumes:
  zookeeper_data:
    driver: local
