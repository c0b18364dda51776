# A project that shows a page of the NAS, and can connect to nothing else.
name: photos
services:
  photos:
    image: busybox
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin && cd /www
        printf '#!/bin/sh\necho; wget -qO- http://nas/\n' >cgi-bin/index.cgi
        chmod +x cgi-bin/index.cgi && exec httpd -f
    init: true
    expose: [80]
    restart: unless-stopped
    networks: [default, web]
    labels:
      traefik.enable: "true"
      traefik.http.routers.photos.rule: Host(`photos.example.com`)
      weft.egress: "nas:80"
networks:
  default: {driver: weft}
  web: {external: true}
