# Three servers for development. Run this in the directory that contains the release files:
#
#   docker compose -f compose.cluster.yaml up --wait
#
# Programs on the host connect to 127.0.0.1:8400, 127.0.0.1:8401 and 127.0.0.1:8402.
# Other containers connect to proglog-0:8400, proglog-1:8400 and proglog-2:8400.
# There is no authentication, so the ports are published only on the loopback address.
name: proglog-cluster

x-server: &server
  pull_policy: build # Otherwise Compose would reuse the image of an earlier release.
  build:
    context: .
    dockerfile: Containerfile
  stop_grace_period: 45s

x-settings: &settings
  PROGLOG_JOIN: proglog-0:8400,proglog-1:8400,proglog-2:8400
  PROGLOG_BOOTSTRAP_EXPECT: "3"
  # Each server's PROGLOG_EXTERNAL_ADVERTISE must be the address at which this port is published.
  PROGLOG_EXTERNAL_LISTEN: 0.0.0.0:9400
  PROGLOG_KAFKA_AUTO_CREATE_PARTITIONS: "1"
  PROGLOG_ALLOW_INSECURE_PUBLIC: "on"

services:
  proglog-0:
    <<: *server
    environment:
      <<: *settings
      PROGLOG_ADVERTISE: proglog-0:8400
      PROGLOG_EXTERNAL_ADVERTISE: 127.0.0.1:8400
    ports:
      - 127.0.0.1:8400:9400
    volumes:
      - data-0:/var/lib/proglog

  proglog-1:
    <<: *server
    environment:
      <<: *settings
      PROGLOG_ADVERTISE: proglog-1:8400
      PROGLOG_EXTERNAL_ADVERTISE: 127.0.0.1:8401
    ports:
      - 127.0.0.1:8401:9400
    volumes:
      - data-1:/var/lib/proglog

  proglog-2:
    <<: *server
    environment:
      <<: *settings
      PROGLOG_ADVERTISE: proglog-2:8400
      PROGLOG_EXTERNAL_ADVERTISE: 127.0.0.1:8402
    ports:
      - 127.0.0.1:8402:9400
    volumes:
      - data-2:/var/lib/proglog

  # A relay for a PostgreSQL outbox table. To run it, set DATABASE_URL, and add `--profile relay`.
  relay:
    profiles: [relay]
    pull_policy: build
    build:
      context: .
      dockerfile: Containerfile
    command: [relay]
    environment:
      DATABASE_URL: ${DATABASE_URL:-}
      PROGLOG_SERVER: http://proglog-0:8400,http://proglog-1:8400,http://proglog-2:8400
    restart: on-failure

volumes:
  data-0:
  data-1:
  data-2:
