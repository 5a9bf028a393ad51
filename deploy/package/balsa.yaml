# Settings of the broker that balsa.service runs. docs/configuration.md and `balsa config show` list all settings.
# `balsa config check --config-file /etc/balsa/balsa.yaml --secure /etc/balsa/secret` validates this file.

# Must be unique in the cluster, and must never change.
node.id: 1

log.dirs: /var/lib/balsa

# By default this is a single broker for clients on this machine. Example for one broker of a cluster of three:
#
# listeners: SASL_SSL://0.0.0.0:9092
# advertised.listeners: SASL_SSL://broker-1.example.org:9092
# balsa.amqp.listen: SASL_SSL://0.0.0.0:5671
# balsa.rocketmq.listen: SASL_SSL://0.0.0.0:9876
# balsa.rocketmq.gateway.port: 10911
# balsa.rocketmq.grpc.port: 8081
# balsa.cluster.listen: 0.0.0.0:9192
# balsa.cluster.advertise: broker-1.example.org:9192
# balsa.gossip.listen: 0.0.0.0:9193
# balsa.gossip.advertise: broker-1.example.org:9193
# balsa.http.listen: 0.0.0.0:9644
# balsa.join: [broker-2.example.org:9193, broker-3.example.org:9193]
# balsa.bootstrap.expect: 3
# broker.rack: zone-a
#
# A new installation requires TLS and a login, through /etc/systemd/system/balsa.service.d/secure.conf. Copy
# /etc/balsa/secret from one broker to the others before their first start. To use your own certificates instead, see
# /usr/share/doc/balsa/secure.conf.
