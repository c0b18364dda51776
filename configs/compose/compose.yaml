# compose.yaml
# A visitor counter: web servers on any number of hosts, and one Redis.
services:
  web:
    image: busybox
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin && cd /www && echo ok >ready
        cat >cgi-bin/index.cgi <<'END'
        #!/bin/sh
        count=$$(printf 'INCR visits\r\nQUIT\r\n' | nc -w 2 db 6379 | head -n 1 | tr -cd 0-9)
        [ -n "$$count" ] || exec printf 'Status: 503 No database\r\n\r\n'
        printf 'Content-Type: text/plain\r\n\r\nvisit %s, served by %s\n' "$$count" "$$(hostname)"
        END
        chmod +x cgi-bin/index.cgi
        trap 'sleep 1; exit' TERM
        httpd -f -p 8080 & wait
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1:8080/ready"]
      interval: 2s
    depends_on: [db]
    restart: unless-stopped
    labels:
      weft.service: "80:8080"
      weft.publish: "8088:80@host-a"
      weft.egress: "db:6379"
  db:
    image: redis:7-bookworm
    command: redis-server --protected-mode no --appendonly yes --dir /data
    volumes: ["data:/data"]
    restart: unless-stopped
    labels:
      weft.allow: "web:6379"
      weft.egress: none
volumes:
  data:
networks:
  default: {driver: weft}
