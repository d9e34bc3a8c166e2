# What public Compose files and test suites expect of ZooKeeper's images. try-image runs these against ours, in a
# container named zk. docs/reference/container-image.md lists those that do not work.
#
#   command:   starts the server
#   read_only: makes the root file system read-only
#   log:       patterns that test suites wait for
#   checks:    shell commands that must pass while the server runs, and fail without it

official:
  environment: {}
  command: [zkServer.sh, start-foreground]
  log:
    - binding to port
    - binding to port 0.0.0.0/0.0.0.0:2181
  checks:
    - zkServer.sh status
    - ./bin/zkServer.sh status
    - echo 'ls /' | ./bin/zkCli.sh | grep -F '[zookeeper]'
    - wget -qO- zk:8080/commands/stat
    # Testcontainers' default: the port is open.
    - grep -qi ':0885 ' /proc/net/tcp* && nc -z zk 2181

bitnami:
  environment: {ALLOW_ANONYMOUS_LOGIN: "yes", ZOO_SERVER_ID: "1", ZOO_4LW_COMMANDS_WHITELIST: "ruok,srvr"}
  log:
    - Started AdminServer on address
  checks:
    - curl -s localhost:8080/commands/ruok | grep 'error.*null'
    - curl -s localhost:8080/commands/ruok | grep -q ruok
    - test "$(echo ruok | nc localhost 2181)" = imok
    - echo srvr | nc zk 2181
    - /opt/bitnami/zookeeper/bin/zkCli.sh -server zk:2181 ls /
    - ZOO_HC_TIMEOUT=$TIMEOUT /opt/bitnami/scripts/zookeeper/healthcheck.sh

bitnami, with authentication:
  read_only: true
  environment:
    ZOO_ENABLE_AUTH: "yes"
    ZOO_SERVER_USERS: app,other
    ZOO_SERVER_PASSWORDS: a"b\n'${user.home}${x}&é,second
    ZOO_CLIENT_USER: app
    ZOO_CLIENT_PASSWORD: a"b\n'${user.home}${x}&é
  checks:
    - /opt/bitnami/scripts/zookeeper/healthcheck.sh
    - echo mntr | nc zk 2181 | grep zk_version
    - curl -sf localhost:8080/commands/stat
    - zkCli.sh whoami | grep 'sasl. app'
    - ZOO_CLIENT_USER= zkCli.sh ls / 2>&1 | grep 'failed to authenticate'
    - printf 'second\r\n' | ZOO_CLIENT_USER=other ZOO_CLIENT_PASSWORD_FILE=/dev/stdin zkCli.sh whoami | grep 'sasl. other'
    - >-
      echo 'Client { org.apache.zookeeper.server.auth.DigestLoginModule required username=other password=second; };' |
      CLIENT_JVMFLAGS=-Djava.security.auth.login.config=/dev/stdin zkCli.sh whoami | grep 'sasl. other'

bitnami, with authentication and its own four-letter words:
  environment:
    ZOO_ENABLE_AUTH: "yes"
    ZOO_SERVER_USERS: app
    ZOO_SERVER_PASSWORDS: secret
    JVMFLAGS: -Dzookeeper.4lw.commands.whitelist=conf
  checks:
    - echo conf | nc zk 2181 | grep clientPort

confluent:
  environment: {ZOOKEEPER_CLIENT_PORT: "2181", KAFKA_OPTS: -Dzookeeper.4lw.commands.whitelist=ruok}
  checks:
    - nc -z localhost 2181
    - bash -lc 'echo ruok | nc -w 5 localhost 2181'
    - echo ruok | nc -w 5 zk 2181 | grep -q imok
    - bash -c 'echo >/dev/tcp/zk/2181'
    - zookeeper-shell zk:2181 ls /
    - cub zk-ready zk:2181 "$TIMEOUT"

confluent, with its start script:
  environment: {ZOOKEEPER_CLIENT_PORT: "2181"}
  command: [/etc/confluent/docker/run]

confluent, with a computed server ID:
  environment: {ZOOKEEPER_CLIENT_PORT: "2181", ZOOKEEPER_SERVER_ID: zk-0}
  command: [bash, -c, "ZOOKEEPER_SERVER_ID=$((${ZOOKEEPER_SERVER_ID#zk-} + 1)) exec /etc/confluent/docker/run"]
