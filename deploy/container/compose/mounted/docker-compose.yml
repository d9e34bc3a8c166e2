# A configuration file and directories mounted from the host. Docker creates missing directories, owned by root.
services:
  zookeeper:
    image: ringkeeper:zookeeper
    command: ["zkServer.sh", "start-foreground"]
    environment:
      - ZOO_MY_ID=1
    volumes:
      - ./zoo.cfg:/conf/zoo.cfg:ro
      - ./data:/data
      - ./log with a blank:/datalog
    healthcheck:
      test: zkCli.sh -server localhost:2182 ls /
