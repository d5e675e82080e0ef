# docker build -t localhost/quorate -f packaging/Dockerfile .
#
# A drop-in replacement for etcd's image. packaging/image/root-file-system.ts defines its files, and the last stage its settings.
# `npm run release` builds the same image from both, without Docker (packaging/image.ts).
FROM --platform=$BUILDPLATFORM docker.io/library/node:26-slim AS build
ARG TARGETARCH
WORKDIR /quorate
COPY . .
RUN node build/install.js --omit=dev && node packaging/image/root-file-system.ts /image $TARGETARCH

# As in etcd's image the user is root, who can read the keys that kubeadm makes. `--user 2379:2379` needs files of that user.
FROM scratch
COPY --from=build /image /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
WORKDIR /var/lib/quorate
VOLUME /var/lib/quorate
EXPOSE 2379 2380
HEALTHCHECK --timeout=10s --start-period=60s CMD ["/opt/quorate/lib/node", "/opt/quorate/health.ts"]
CMD ["quorate", "serve"]
