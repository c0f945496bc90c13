# One server for development. Run this in the directory that contains the release files:
#
#   docker compose up --wait
#
# Programs on the host connect to 127.0.0.1:8400, and other containers to proglog:8400.
# There is no authentication, so the port is published only on the loopback address.
name: proglog

services:
  proglog:
    # Otherwise Compose would reuse the image of an earlier release.
    pull_policy: build
    build:
      context: .
      dockerfile: Containerfile
    environment:
      PROGLOG_ADVERTISE: proglog:8400
      PROGLOG_EXTERNAL_LISTEN: 0.0.0.0:9400
      # This must be the address at which port 9400 is published.
      PROGLOG_EXTERNAL_ADVERTISE: 127.0.0.1:8400
      PROGLOG_KAFKA_AUTO_CREATE_PARTITIONS: "1"
      PROGLOG_ALLOW_INSECURE_PUBLIC: "on"
    ports:
      - 127.0.0.1:8400:9400
    volumes:
      - data:/var/lib/proglog
    stop_grace_period: 45s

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
      PROGLOG_SERVER: http://proglog:8400
    restart: on-failure

volumes:
  data:
