# up.sh sources this file for SECURE=1. It writes certificates, users and client configurations into the directory
# secure, which only its owner can enter. The containers run as other users, so the files that they mount are
# world-readable copies in secure/containers.
export BALSA_CLIENT_CONFIG=secure/client.properties CLUSTER_AMQP=5671
COMPOSE="$COMPOSE -f docker-compose.yml -f deploy/compose/secure.yml"
mounted=secure/containers

if [ ! -e secure/ca.crt ]; then
  "$BALSA" cert create secure --hosts broker-1,broker-2,broker-3,broker-4 --brokers "$brokers" >/dev/null
  mkdir $mounted
  head -c 18 /dev/urandom | base64 >$mounted/prometheus.password
  "$BALSA" user create prometheus --password-file $mounted/prometheus.password --print >>secure/users
fi
for file in ca.crt gossip.keys users broker-1.pem broker-2.pem broker-3.pem broker-4.pem; do
  install -m 0644 "secure/$file" $mounted/
done
# Add credentials to the brokers' scrape jobs.
sed '/job_name: balsa/r deploy/prometheus/login.yml' deploy/compose/prometheus.yml >$mounted/prometheus.yml

# allow_metrics lets Prometheus read metrics, and nothing else.
allow_metrics() { "$BALSA" acl allow prometheus describe --cluster >/dev/null; }
