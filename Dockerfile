# docs/image.md describes the image. This file also works with the classic builder, so it uses no syntax of BuildKit.
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=dev
ARG COMMIT
# Without the argument, as with Compose, the commit comes from the few files of .git that .dockerignore lets in.
RUN head=$(cat .git/HEAD 2>/dev/null || true) && branch=${head#ref: } && \
    found=$(cat ".git/$branch" 2>/dev/null || grep " $branch\$" .git/packed-refs 2>/dev/null || echo "$head") && \
    commit=${COMMIT:-$(echo "$found" | sed -n 's/^\([0-9a-f]\{12\}\).*/\1/p')} && \
    cli=github.com/balsa-broker/balsa/cli && CGO_ENABLED=0 go build -trimpath -buildvcs=false \
    -ldflags "-s -w -X $cli.Version=$VERSION -X $cli.Commit=$commit" -o /out/balsa .
COPY CHANGELOG.md LICENSE NOTICES /out/doc/
RUN chmod 644 /out/doc/*
# A new volume inherits the owner and mode of its directory. The later lines have the usual volumes of other images.
RUN mkdir -p -m 770 /out/var/lib/balsa
RUN mkdir -p -m 770 /out/var/lib/kafka/data /out/tmp/kraft-combined-logs /out/tmp/kafka-logs /out/bitnami/kafka
RUN mkdir -p -m 770 /out/kafka /out/kafka/data /out/bitnami/kafka/data /out/bitnami/rabbitmq/mnesia
RUN mkdir -p -m 770 /out/var/lib/rabbitmq /out/var/lib/rabbitmq/mnesia
# A tmpfs inherits only the mode, and belongs to 0:0. The user is therefore also a member of group 0.
RUN mkdir -p /out/etc && printf '%s\n' root:x:0:0::/: balsa:x:65532:65532::/: > /out/etc/passwd
RUN mkdir -p /out/etc && printf '%s\n' root:x:0:balsa balsa:x:65532: > /out/etc/group

# `make image` uses only this stage; see deploy/image/context.sh.
FROM scratch
COPY --from=build --chown=65532:0 /out/var /var
COPY --from=build --chown=65532:0 /out/tmp /tmp
COPY --from=build --chown=65532:0 /out/bitnami /bitnami
COPY --from=build --chown=65532:0 /out/kafka /kafka
COPY --from=build /out/etc /etc
COPY --from=build /out/doc /usr/share/doc/balsa
COPY --from=build /out/balsa /balsa
ARG VERSION=dev
ARG COMMIT
LABEL org.opencontainers.image.title="Balsa" \
      org.opencontainers.image.description="A replicated message broker for Kafka, AMQP, RocketMQ and ZeroMQ clients" \
      org.opencontainers.image.source="https://github.com/balsa-broker/balsa" \
      org.opencontainers.image.documentation="https://github.com/balsa-broker/balsa/blob/main/docs/image.md" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$COMMIT"
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/
ENV BALSA_CONTAINER_DEFAULTS=auto
# With a group here, the engine would ignore /etc/group.
USER 65532
VOLUME /var/lib/balsa
EXPOSE 5672 8081 9092 9192 9193 9644 9876 10909 10911
HEALTHCHECK --interval=3s --timeout=4s --start-period=30s --retries=5 CMD ["/balsa", "health"]
ENTRYPOINT ["/balsa"]
CMD ["serve"]
