# `make image` builds this from bin/image, which contains the static binary and an empty directory.
FROM scratch
# The directory belongs to the broker's user, and a new volume that is mounted here inherits that owner.
COPY --chown=65532:65532 data /var/lib/balsa
COPY balsa /balsa
USER 65532:65532
VOLUME /var/lib/balsa
EXPOSE 5672 9092 9192 9193 9644 9876 10909 10911
HEALTHCHECK --interval=5s --timeout=4s --start-period=30s --retries=3 CMD ["/balsa", "health", "--http", "127.0.0.1:9644"]
ENTRYPOINT ["/balsa"]
CMD ["serve", "--data-dir", "/var/lib/balsa"]
