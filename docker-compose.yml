# Three coordinators, any number of workers, Kafka, and MySQL as a source:
#
#   make build && docker compose up --build --scale worker=3
#   curl localhost:8083/connectors
#
# Every node serves the REST API; only the first coordinator publishes its port. To try Millrace without Docker, run make demo.
# The ports have no logins, so they are published on 127.0.0.1. MILLRACE_BIND=0.0.0.0 publishes them on all addresses.
# docs/guides/deploy.md explains TLS, logins and metrics.

x-millrace: &millrace
  image: millrace
  restart: unless-stopped
  # On SIGTERM a worker first moves its tasks to others. This limit must be longer than that takes.
  stop_grace_period: 40s
  depends_on: [kafka]

x-coordinator: &coordinator
  <<: *millrace
  build:
    context: .
    dockerfile: deploy/docker/Dockerfile

services:
  # The three coordinators create the cluster when all of them run. Service names are host names in the compose network.
  coordinator-1:
    <<: *coordinator
    command:
      - node
      - --id=coordinator-1
      - --roles=coordinator
      - --rest=0.0.0.0:8083
      - --cluster=0.0.0.0:8084
      - --rest-advertise=coordinator-1:8083
      - --cluster-advertise=coordinator-1:8084
      - --join=coordinator-1:8084,coordinator-2:8084,coordinator-3:8084
      - --bootstrap-expect=3
      - --brokers=kafka:9092
    ports: ["${MILLRACE_BIND:-127.0.0.1}:${MILLRACE_PORT:-8083}:8083"]
    volumes: ["coordinator-1:/data"]
  coordinator-2:
    <<: *coordinator
    command:
      - node
      - --id=coordinator-2
      - --roles=coordinator
      - --rest=0.0.0.0:8083
      - --cluster=0.0.0.0:8084
      - --rest-advertise=coordinator-2:8083
      - --cluster-advertise=coordinator-2:8084
      - --join=coordinator-1:8084,coordinator-2:8084,coordinator-3:8084
      - --bootstrap-expect=3
      - --brokers=kafka:9092
    volumes: ["coordinator-2:/data"]
  coordinator-3:
    <<: *coordinator
    command:
      - node
      - --id=coordinator-3
      - --roles=coordinator
      - --rest=0.0.0.0:8083
      - --cluster=0.0.0.0:8084
      - --rest-advertise=coordinator-3:8083
      - --cluster-advertise=coordinator-3:8084
      - --join=coordinator-1:8084,coordinator-2:8084,coordinator-3:8084
      - --bootstrap-expect=3
      - --brokers=kafka:9092
    volumes: ["coordinator-3:/data"]

  # Workers keep no data and no id across restarts, so --scale works without names.
  worker:
    <<: *millrace
    command:
      - node
      - --roles=worker
      - --rest=0.0.0.0:8083
      - --cluster=0.0.0.0:8084
      - --join=coordinator-1:8084,coordinator-2:8084,coordinator-3:8084
      - --brokers=kafka:9092
    depends_on: [kafka, coordinator-1]
    tmpfs: ["/data:exec"] # functions run from this directory, which needs exec

  kafka:
    image: apache/kafka:4.1.0
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,HOST://:9094
      # The broker's address is kafka:9092 within the network, and localhost:9094 on this host.
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092,HOST://localhost:9094
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
      # Needed only because there is one broker. With three or more, leave out these settings.
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    ports: ["${MILLRACE_BIND:-127.0.0.1}:9094:9094"]
    volumes: ["kafka:/var/lib/kafka/data"]

  mysql:
    image: mysql:9
    command: [--gtid-mode=ON, --enforce-gtid-consistency=ON, --binlog-row-metadata=FULL]
    environment:
      MYSQL_ROOT_PASSWORD: root
      MYSQL_DATABASE: shop
      MYSQL_USER: cdc
      MYSQL_PASSWORD: cdc
    ports: ["${MILLRACE_BIND:-127.0.0.1}:3307:3306"]
    volumes:
      - mysql:/var/lib/mysql
      - ./deploy/docker/mysql.sql:/docker-entrypoint-initdb.d/millrace.sql:ro

volumes:
  coordinator-1:
  coordinator-2:
  coordinator-3:
  kafka:
  mysql:
