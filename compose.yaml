# Servers for the contract tests, as an alternative to `npm run setup:servers`:
#
#   docker compose up --wait
#   export TEST_REDIS_URL=redis://127.0.0.1:6379
#   export TEST_POSTGRES_URL=postgres://postgres@127.0.0.1:5432/postgres
#   export TEST_MYSQL_URL=mysql://root@127.0.0.1:3306/test
#   export TEST_MONGODB_URL=mongodb://127.0.0.1:27017/locks
#   export TEST_ETCD_URL=http://127.0.0.1:2379
#   export TEST_ZOOKEEPER_URL=zookeeper://127.0.0.1:2181
#   npm test
#
# Tests that reconfigure, pause or restart a server need its binary, and do not run this way.
services:
  redis:
    image: redis:8.12
    ports: ['127.0.0.1:6379:6379']
    healthcheck:
      test: [CMD, redis-cli, ping]
      interval: 2s
      retries: 30

  postgres:
    image: postgres:19
    command: -c max_connections=300 -c fsync=off
    environment:
      POSTGRES_HOST_AUTH_METHOD: trust
    ports: ['127.0.0.1:5432:5432']
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1]
      interval: 2s
      retries: 30

  mysql:
    image: mariadb:13.1
    command: --max-connections=300
    environment:
      MARIADB_ALLOW_EMPTY_ROOT_PASSWORD: '1'
      MARIADB_DATABASE: test
    ports: ['127.0.0.1:3306:3306']
    healthcheck:
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
      interval: 2s
      retries: 30

  mongodb:
    image: mongo:9.0
    ports: ['127.0.0.1:27017:27017']
    healthcheck:
      test: [CMD, mongosh, --quiet, --eval, 'db.runCommand({ ping: 1 })']
      interval: 2s
      retries: 30

  etcd:
    image: quay.io/coreos/etcd:v3.7.5
    environment:
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:2379
      # Allows the short leases that the tests use.
      ETCD_ELECTION_TIMEOUT: '500'
      ETCD_HEARTBEAT_INTERVAL: '50'
    ports: ['127.0.0.1:2379:2379']
    healthcheck:
      test: [CMD, etcdctl, endpoint, health]
      interval: 2s
      retries: 30

  zookeeper:
    image: zookeeper:3.10
    environment:
      # Allows the short sessions that the tests use.
      ZOO_TICK_TIME: '500'
      ZOO_MAX_CLIENT_CNXNS: '0'
      ZOO_4LW_COMMANDS_WHITELIST: '*'
    ports: ['127.0.0.1:2181:2181']
    healthcheck:
      test: [CMD, zkServer.sh, status]
      interval: 2s
      retries: 30
