# docker build -t quorate -f packaging/Dockerfile .
# docker run -p 2379:2379 -v quorate:/var/lib/quorate quorate
#
# A drop-in replacement for etcd's image: docker run quorate etcd --name a --listen-client-urls http://0.0.0.0:2379 ...
FROM node:24-slim AS build
WORKDIR /quorate
COPY . .
RUN node build/install.js --omit=dev \
 && node packaging/standalone.ts \
 && mkdir /unpacked \
 && tar xzf quorate-*-linux-*.tar.gz -C /unpacked --strip-components=1

FROM debian:13-slim
COPY --from=build /unpacked /opt/quorate
COPY packaging/container.sh packaging/health.ts /opt/quorate/
RUN ln -s /opt/quorate/bin/etcdctl /opt/quorate/bin/etcdutl /usr/local/bin/ \
 && ln -s /opt/quorate/container.sh /usr/local/bin/quorate \
 && ln -s /opt/quorate/container.sh /usr/local/bin/etcd \
 && chmod 755 /opt/quorate/container.sh /opt/quorate/health.ts \
 && install -d -m 1777 /var/lib/quorate
# Start once to fill V8's compile cache (packages/cli/src/compile-cache.ts), for all containers of this image.
RUN timeout 10 /opt/quorate/bin/quorate serve --data-dir=/tmp/first > /dev/null 2>&1; rm -rf /tmp/first
# Any user may write to the volume, as well as root without capabilities. A member restricts its data directory to its own user.
#
# As in etcd's image the user is root, who can read the keys that kubeadm makes. `--user 2379:2379` needs files of that user.
WORKDIR /var/lib/quorate
VOLUME /var/lib/quorate
EXPOSE 2379 2380
HEALTHCHECK --timeout=10s --start-period=1m CMD ["/opt/quorate/lib/node", "/opt/quorate/health.ts"]
CMD ["quorate", "serve"]
