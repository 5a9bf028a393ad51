package container

import (
	"strings"
	"testing"
)

const needsLogin = ` listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,AMQP:SASL_PLAINTEXT
	balsa.http.security=plaintext-login `

func TestRabbitMQLoginIsRequired(t *testing.T) {
	const password, file = "RABBITMQ_DEFAULT_PASS=p ", "RABBITMQ_PASSWORD_FILE=/s"
	for name, s := range map[string]scenario{
		"official": {
			env:     password + "RABBITMQ_DEFAULT_USER=u RABBITMQ_DEFAULT_VHOST=v",
			account: "{u p [v]}", want: allOpen + needsLogin, quiet: true,
		},
		"file":          {env: file, files: "/s=\ufeffp", mounts: "/s", account: "{user p []}", quiet: true},
		"existing data": {env: password, files: oldData, account: "{guest p []}", want: allOpen + needsLogin},
		"own address":   {env: password, own: "balsa.amqp.listen=:1", want: needsLogin},
		"host network":  {env: password, hostNetwork: true, want: allClosed + needsLogin},
		"virtual host":  {env: "RABBITMQ_VHOST=v", account: "{  [v]}", want: allOpen + "balsa.http.security=plaintext"},
		"missing file":  {env: file, refused: "RABBITMQ_PASSWORD_FILE"},
		"empty file":    {env: file, files: "/s", refused: "is empty"},
		"large file":    {env: file, files: "/s=" + strings.Repeat("p", maxValueBytes+1), refused: "larger"},
		"cluster":       {env: password, own: "balsa.join=a:1 listeners=A://a:2", refused: "need none at a:2"},
		"mapped":        {env: password, own: "listeners=A://a:2 " + protocolMap + "=A:PLAINTEXT", refused: "at a:2"},
		"definitions":   {own: "balsa.definitions.file=/d", files: `/d="password_hash"`, want: allOpen + needsLogin},
		"cluster port":  {env: password, own: "balsa.cluster.listen=a:3", refused: "at a:3"},
		"half secured":  {env: password, own: "super.users=User:a balsa.http.listen=:1", refused: "at :1"},
		"secured": {
			env: password, own: "listeners=SASL_PLAINTEXT://a:1,PLAINTEXT://a:2",
			account: "{  []}", says: "does not read these variables: RABBITMQ_DEFAULT_PASS",
		},
	} {
		t.Run(name, s.run)
	}
}

func TestUnusablePasswordOpensNothing(t *testing.T) {
	given := []scenario{
		{env: "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS={default_pass,p}"},
		{mounts: "/etc/rabbitmq", files: "/etc/rabbitmq/conf.d/a.conf=default_pass=p "},
		{mounts: "/d", files: `/d={"users":[{"name":"u","password_hash":"h"}]} `},
		{mounts: "/d", files: `/d={"users":[{"name":"u","password":"p"}]} `},
		{env: "RABBITMQ_DEFINITIONS_FILE=/d", files: `/d="password_hash" `},
		{mounts: "/j", files: "/j/jaas.conf=KafkaServer{} "},
	}
	for name := range strings.FieldsSeq(`KAFKA_CLIENT_PASSWORDS KAFKA_INTER_BROKER_PASSWORD KAFKA_CONTROLLER_PASSWORD
		KAFKA_BROKER_PASSWORD KAFKA_PASS KAFKA_SASL_JAAS_CONFIG RABBITMQ_ADMIN_PASSWORD RABBITMQ_PASSWORD_HASH`) {
		given = append(given, scenario{env: name + "=p"}, scenario{env: name + "_FILE=/s", files: "/s=p "})
	}
	for _, s := range given {
		for _, data := range []string{"", oldData, kafkaData(volume)} {
			closed := scenario{env: forceOpen + s.env, files: s.files + data, mounts: s.mounts, want: allClosed}
			t.Run(s.env+closed.files, closed.run)
		}
		s.env, s.refused = s.env+" KAFKA_LISTENERS=PLAINTEXT://:1", "has a password"
		t.Run(s.env+s.files, s.run)
	}
}

func TestOtherSecretsDoNotStopABroker(t *testing.T) {
	for _, s := range []scenario{
		{env: "POSTGRES_PASSWORD=p RABBITMQ_ERLANG_COOKIE=c", want: allOpen},
		{mounts: "/r.conf", files: "/r.conf=#default_pass=p", want: allOpen},
		{env: "KAFKA_SASL_PASSWORD=p RABBITMQ_USER=u", own: "listeners=A://a:1", says: "RABBITMQ_USER"},
		{env: "KAFKA_LISTENERS=PLAINTEXT://:1 KAFKA_CERTIFICATE_PASSWORD=p", says: "no authentication despite"},
		{env: "RABBITMQ_DEFAULT_PASS=", says: "RABBITMQ_DEFAULT_PASS is empty"},
		{mounts: "/d", files: `/d={"users":[{"name":"guest","password":"guest"}]}`, want: allOpen},
		{env: "RABBITMQ_SECURE_PASSWORD=no", want: allOpen},
		{env: forceOpen, own: "balsa.definitions.file=/d", files: `/d="password_hash"`, says: "no port requires a login"},
	} {
		t.Run(s.env+s.files, s.run)
	}
}

func TestMountsAreUsedOrNamed(t *testing.T) {
	const unused = " is mounted, but the broker's configuration does not use it; "
	for _, dir := range otherVolumes {
		t.Run(dir, scenario{mounts: dir, want: "log.dirs=" + dir + "/balsa"}.run)
		for _, data := range []string{oldData, kafkaData(volume)} {
			t.Run(dir, scenario{mounts: dir, files: data, says: dir + unused + "the data is in " + volume}.run)
		}
	}
	for _, s := range []scenario{
		{mounts: "/data", own: "balsa.create.topics=data", says: "/data" + unused + "the data is in " + volume},
		{mounts: "/d.json", files: "/d.json={}", says: "/d.json" + unused + "to import RabbitMQ's definitions"},
		{mounts: "/a /b /c", own: "log.dirs=a balsa.definitions.file=/b/d", env: "BALSA_CONFIG_FILE=/c", quiet: true},
		{mounts: volume + " /etc/hosts /dev/shm /tmp=tmpfs /run/secrets/kubernetes.io/serviceaccount", quiet: true},
	} {
		t.Run(s.mounts, s.run)
	}
}

func TestVariablesAreUsedOrNamed(t *testing.T) {
	const host = "KAFKA_ADVERTISED_HOST_NAME=h KAFKA_ADVERTISED_PORT=2 "
	for _, s := range []scenario{
		{env: "PATH=/ HOSTNAME=a GOGC=1 no_proxy=a DB_PORT=tcp://a:1 DB_SERVICE_PORT=1 EMPTY=", quiet: true},
		{env: "A=1 BROKER_ID=1 JMX_PORT=1 KAFKA_PORT=1", says: ": A BROKER_ID (use BALSA_NODE_ID) JMX_PORT KAFKA_PORT"},
		{env: "CREATE_TOPICS=a:1:1", want: "balsa.create.topics=a:1:1", quiet: true},
		{env: host, want: allOpen + "balsa.published.ports=h:2:9092"},
		{env: host + "KAFKA_LISTENERS=A://:1", says: "KAFKA_ADVERTISED_PORT (use KAFKA_ADVERTISED_LISTENERS)"},
		{env: "KAFKA_CFG_NUM_PARTITIONS_FILE=/n", files: "/n=3", mounts: "/n", want: "num.partitions=3", quiet: true},
		{env: "KAFKA_SSL_KEY_CREDENTIALS=missing", refused: "KAFKA_SSL_KEY_CREDENTIALS"},
		{
			env:   "KAFKA_LISTENERS=SSL://:1 KAFKA_SSL_KEYSTORE_FILENAME=k KAFKA_SSL_KEYSTORE_CREDENTIALS=c",
			files: kafkaSecrets + "/c=p", mounts: kafkaSecrets, quiet: true,
			want: "ssl.keystore.location=/etc/kafka/secrets/k ssl.keystore.password=p",
		},
	} {
		t.Run(s.env, s.run)
	}
}
