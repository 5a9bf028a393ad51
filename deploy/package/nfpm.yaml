# internal/tools/dist builds the .deb and the .rpm from this file (make dist VERSION=v0.1.0). Paths are relative to the root of
# the repository, and build/ contains the files built for ${ARCH}.
name: balsa
arch: ${ARCH}
platform: linux
version: ${VERSION}
release: "1"
section: net
priority: optional
maintainer: The Balsa authors <balsa-broker@users.noreply.github.com>
vendor: Balsa
license: Apache-2.0
description: |
  replicated message broker for Kafka, AMQP, RocketMQ and ZeroMQ clients
  Balsa serves topics through the Kafka protocol and queues through
  AMQP, the protocol of RabbitMQ. It is one static binary without
  external dependencies. Partitions and queues are replicated with Raft, and
  by default a message is acknowledged only after a majority of the replicas
  has it on disk.
umask: 0o022
contents:
  - { src: build/balsa, dst: /usr/bin/balsa, file_info: { mode: 0o755 } }
  - { src: deploy/systemd/balsa.service, dst: /usr/lib/systemd/system/balsa.service, file_info: { mode: 0o644 } }
  - { src: deploy/package/sysusers.conf, dst: /usr/lib/sysusers.d/balsa.conf, file_info: { mode: 0o644 } }
  - { src: deploy/package/balsa.yaml, dst: /etc/balsa/balsa.yaml, type: config|noreplace, file_info: { mode: 0o644 } }
  - { src: deploy/systemd/secure.conf, dst: /usr/share/doc/balsa/secure.conf, file_info: { mode: 0o644 } }
  - { src: build/man/balsa.1.gz, dst: /usr/share/man/man1/balsa.1.gz, file_info: { mode: 0o644 } }
  - { src: build/completions/balsa.bash, dst: /usr/share/bash-completion/completions/balsa, file_info: { mode: 0o644 } }
  - { src: build/completions/balsa.fish, dst: /usr/share/fish/vendor_completions.d/balsa.fish, file_info: { mode: 0o644 } }
  - { src: build/completions/_balsa, dst: /usr/share/zsh/vendor-completions/_balsa, packager: deb, file_info: { mode: 0o644 } }
  - { src: build/completions/_balsa, dst: /usr/share/zsh/site-functions/_balsa, packager: rpm, file_info: { mode: 0o644 } }
  - { src: README.md, dst: /usr/share/doc/balsa/README.md, file_info: { mode: 0o644 } }
  - { src: CHANGELOG.md, dst: /usr/share/doc/balsa/CHANGELOG.md, file_info: { mode: 0o644 } }
  - { src: build/changelog.Debian.gz, dst: /usr/share/doc/balsa/changelog.Debian.gz, packager: deb, file_info: { mode: 0o644 } }
  - { src: deploy/package/lintian-overrides, dst: /usr/share/lintian/overrides/balsa, packager: deb, file_info: { mode: 0o644 } }
  - { src: deploy/package/copyright, dst: /usr/share/doc/balsa/copyright, packager: deb, file_info: { mode: 0o644 } }
  - { src: LICENSE, dst: /usr/share/licenses/balsa/LICENSE, packager: rpm, file_info: { mode: 0o644 } }
  - { src: NOTICES, dst: /usr/share/doc/balsa/NOTICES, packager: deb, file_info: { mode: 0o644 } }
  - { src: NOTICES, dst: /usr/share/licenses/balsa/NOTICES, packager: rpm, file_info: { mode: 0o644 } }
scripts:
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
rpm:
  group: System Environment/Daemons
  buildhost: localhost
