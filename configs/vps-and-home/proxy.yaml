# Traefik on the VPS, for the containers of all hosts.
name: proxy
services:
  traefik:
    image: traefik:v3
    command:
      - --providers.docker.endpoint=unix:///run/weft/discovery/docker.sock
      - --providers.docker.network=web
      - --providers.docker.exposedByDefault=false
      - --entryPoints.https.address=:443
      - --entryPoints.https.http.tls.certResolver=acme
      - --certificatesResolvers.acme.acme.tlsChallenge=true
      - --certificatesResolvers.acme.acme.storage=/data/acme.json
      - "--certificatesResolvers.acme.acme.caServer=\
        ${ACME_URL:-https://acme-v02.api.letsencrypt.org/directory}"
      - --api.insecure=true
    ports: ["443:443"]
    volumes: ["/run/weft/discovery:/run/weft/discovery:ro", "certificates:/data"]
    restart: unless-stopped
    labels:
      weft.service: "8080"
      weft.publish: "wg0:8080:8080@vps"
      weft.allow: "*:443"
volumes:
  certificates:
networks:
  default: {name: web, external: true}
