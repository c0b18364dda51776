# PostgreSQL with its first primary on host-a, and standbys on host-b and host-c
# (docs/how-to/databases.md). Clients use postgres:5432, which leads to the primary.
#
#     HOST=host-a PASSWORD=secret docker compose -p postgres -f postgres.yaml up -d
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
        # Counts the members beyond a timeline. Each promotion begins a new one.
        count_beyond() {
          for member in $$(echo $$MEMBERS | tr , ' '); do
            timeline=$$(psql "host=$$member replication=true connect_timeout=3" \
              -Atc IDENTIFY_SYSTEM 2>/dev/null | cut -d '|' -f 2)
            if [ $${timeline:-0} -gt $$1 ]; then echo; fi
          done | wc -l
        }
        # Both others must have moved on: a standby that was promoted by mistake has no follower.
        is_former_primary() {
          [ -e $$PGDATA ] && [ ! -e $$PGDATA/standby.signal ] || return 1
          if psql -tc 'table pg_stat_replication' 2>/dev/null | grep -q quorum; then return 1; fi
          own=$$(ls $$PGDATA/pg_wal | sed -n 's/[.]history$$//p' | tail -n 1)
          [ $$(count_beyond $$((0x$${own:-1}))) -ge 2 ]
        }
        if is_former_primary; then
          echo "another member was promoted: becoming a standby; the old data is in $$PGDATA.old"
          rm -rf $$PGDATA.old
          mv $$PGDATA $$PGDATA.old
        fi
        if [ ! -e $$PGDATA ]; then
          rm -rf $$PGDATA.new
          if [ ${HOST:?} = ${FIRST:-host-a} ] && [ ! -e $$PGDATA.old ] &&
            [ $$(count_beyond 0) = 0 ]; then
            printenv PGPASSWORD | initdb --pwfile /dev/stdin --auth-host scram-sha-256 $$PGDATA.new
            echo 'host all,replication all all scram-sha-256' >>$$PGDATA.new/pg_hba.conf
          else
            until pg_basebackup -R -c fast -D $$PGDATA.new \
              -d "host=$$MEMBERS target_session_attrs=primary connect_timeout=3"; do sleep 1; done
          fi
          mv $$PGDATA.new $$PGDATA
        fi
        # A primary that was cut off learns of its successor later. Docker then restarts it.
        (while sleep 5; do if is_former_primary; then pg_ctl stop -m immediate; fi; done &)
        exec postgres -c 'listen_addresses=*' -c 'synchronous_standby_names=ANY 1 (*)' \
          -c wal_keep_size=1GB -c wal_receiver_timeout=15s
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
