# PostgreSQL with its first primary on host-a, and standbys on host-b and host-c
# (docs/how-to/databases.md). Clients use postgres:5432, which leads to the primary.
services:
  postgres:
    image: databases
    container_name: postgres-member
    restart: unless-stopped
    # As PID 1, the server would take the orphan of a timed-out health check for a crashed backend.
    init: true
    user: postgres
    stop_signal: SIGINT
    environment:
      PGDATA: /var/lib/postgresql/data
      PGPASSWORD: ${PASSWORD:?}
      MEMBERS: postgres-member-on-host-a,postgres-member-on-host-b,postgres-member-on-host-c
    command:
      - sh
      - -ec
      - |
        if [ ! -e $$PGDATA ]; then
          rm -rf $$PGDATA.new
          if [ ${HOST:?} = ${FIRST:-host-a} ]; then
            printenv PGPASSWORD | initdb --pwfile /dev/stdin --auth-host scram-sha-256 $$PGDATA.new
            echo 'host all,replication all all scram-sha-256' >>$$PGDATA.new/pg_hba.conf
          else
            until pg_basebackup -R -c fast -D $$PGDATA.new \
              -d "host=$$MEMBERS target_session_attrs=primary connect_timeout=3"; do sleep 1; done
          fi
          mv $$PGDATA.new $$PGDATA
        fi
        exec postgres -c 'listen_addresses=*' -c 'synchronous_standby_names=ANY 1 (*)' \
          -c wal_keep_size=1GB
    volumes: ["postgres:/var/lib/postgresql"]
    # Passes only on a primary with a standby, and thus not on a former primary that comes back.
    healthcheck:
      test: >-
        psql 'host=postgres target_session_attrs=primary' -tc 'table pg_stat_replication'
        | grep -q quorum
      interval: 3s
      timeout: 3s
      retries: 2
    labels:
      weft.service: "5432"
      weft.reset: failing
      weft.allow: "postgres, app:5432"
      weft.egress: postgres

networks:
  default: {driver: weft}
volumes:
  postgres:
