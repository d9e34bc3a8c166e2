# Settings that have no dedicated variable, and a health check that uses a four-letter word.
services:
  zookeeper:
    image: ringkeeper:zookeeper
    container_name: zookeeper
    environment:
      ZOO_MY_ID: 1
      ZOO_TICK_TIME: 1000
      ZOO_STANDALONE_ENABLED: "true"
      ZOO_4LW_COMMANDS_WHITELIST: mntr, conf, ruok
      ZOO_CFG_EXTRA: |
        # For Prometheus
        metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
        metricsProvider.httpPort=7000
        extendedTypesEnabled=true
      JVMFLAGS: "-Xmx512m -Dzookeeper.snapCount=50000"
      ZOO_LOG4J_PROP: "INFO,ROLLINGFILE"
    volumes:
      - zoo_data:/data
      - zoo_datalog:/datalog
      - zoo_logs:/logs
    healthcheck:
      test: ["CMD-SHELL", "echo ruok | nc -w 2 localhost 2181 | grep imok"]
      interval: 10s
      timeout: 5s
      retries: 5

volumes:
  zoo_data:
  zoo_datalog:
  zoo_logs:
