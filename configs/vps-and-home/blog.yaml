# An ordinary project behind Traefik. Nothing in it is specific to Weft.
name: blog
services:
  blog:
    image: busybox
    command: sh -c 'mkdir -p /www && echo "my blog" >/www/index.html && exec httpd -f -h /www'
    init: true
    expose: [80]
    restart: unless-stopped
    labels:
      traefik.enable: "true"
      traefik.http.routers.blog.rule: Host(`blog.example.com`)
networks:
  default: {name: web, external: true}
