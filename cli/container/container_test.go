package container

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/balsa-broker/balsa/config"
)

// scenario describes a container. Its lists are separated by white space.
type scenario struct {
	env, own      string // variables, and the user's own settings
	files, mounts string // a file is PATH[=CONTENT], and a mount PATH[=TYPE]
	args          string
	sources       string // PATH=SOURCE for each mount whose source matters
	hostNetwork   bool
	taken         string // an address that is in use

	want, says string // effective settings, and a part of the notes
	refused    string // a part of the error
	account    string // the formatted Account
	quiet      bool   // there is no warning
}

func pairs(list string) map[string]string {
	all := map[string]string{}
	for pair := range strings.FieldsSeq(list) {
		name, value, _ := strings.Cut(pair, "=")
		all[name] = value
	}
	return all
}

func (s scenario) run(t *testing.T) {
	mounts := &fstest.MapFile{}
	for point, kind := range pairs("/ " + s.mounts) {
		mounts.Data = fmt.Appendf(mounts.Data, "/dev/sda %s %s rw 0 0\n", point, cmp.Or(kind, "ext4"))
	}
	info := &fstest.MapFile{}
	for point, source := range pairs(s.sources) {
		info.Data = fmt.Appendf(info.Data, "1 1 8:0 %s %s rw - ext4 /dev/sda rw\n", source, point)
	}
	root := fstest.MapFS{"proc/self/mounts": mounts, "proc/self/mountinfo": info}
	for file, content := range pairs(s.files) {
		root[file[1:]] = &fstest.MapFile{Data: []byte(content)}
	}
	c := &Container{env: pairs(s.env), args: strings.Fields(s.args), root: root, workingDir: "/", hostname: "box"}
	c.mode = cmp.Or(c.env[modeVariable], modeAuto)
	if s.hostNetwork {
		c.shared = errors.New("the network is shared")
	}
	static := pairs(s.own)
	var b *config.Broker
	err := c.Apply(static, func(address string) bool { return address != s.taken })
	if err == nil {
		b, err = config.NewBroker(static)
	}
	if (err != nil) != (s.refused != "") || !strings.Contains(fmt.Sprint(err), s.refused) {
		t.Fatalf("the error is %v, want %q", err, s.refused)
	}
	for name, want := range pairs(s.want) {
		if got, _ := b.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if s.account != "" && fmt.Sprint(c.Account) != s.account {
		t.Errorf("the account is %v, want %s", c.Account, s.account)
	}
	if s.quiet && strings.Contains(fmt.Sprint(c.Notes), "WARN") {
		t.Errorf("there is a warning in %v", c.Notes)
	}
	if !strings.Contains(fmt.Sprint(c.Notes), s.says) {
		t.Errorf("%q is missing from %v", s.says, c.Notes)
	}
}

const (
	othersClosed = ` balsa.amqp.listen=127.0.0.1:5672 balsa.rocketmq.listen=127.0.0.1:9876
		balsa.http.listen=127.0.0.1:9644 `
	allClosed = " listeners=PLAINTEXT://127.0.0.1:9092 balsa.advertise.mode=fixed" + othersClosed
	allOpen   = " listeners=PLAINTEXT://0.0.0.0:9092 balsa.http.listen=0.0.0.0:9644 balsa.gossip.listen=127.0.0.1:9193 "
	forceOpen = modeVariable + "=open "
	oldData   = volume + "/balsa.meta "
)

func TestPortsOpenOnlyIfNothingIsConfigured(t *testing.T) {
	for name, s := range map[string]scenario{
		"nothing":         {own: "num.partitions=3", want: allOpen, says: "opened"},
		"host network":    {hostNetwork: true, want: allClosed, says: "shared"},
		"closed":          {env: modeVariable + "=closed KAFKA_LISTENERS=A://:1", want: allClosed},
		"forced":          {env: forceOpen, hostNetwork: true, want: allOpen},
		"forced, secured": {env: forceOpen, own: "super.users=User:a", want: allClosed},
		"forced, in part": {env: forceOpen, own: "balsa.amqp.listen=", want: allOpen + "balsa.amqp.listen="},
		"port in use":     {taken: ":5672", want: allOpen + "balsa.amqp.listen=127.0.0.1:5672"},
		"pod": {
			env:  "KUBERNETES_SERVICE_HOST=a KAFKA_PORT=tcp://a:1 KAFKA_SASL_SERVICE_HOST=a KAFKA_SERVICE_PORT_TLS=1",
			want: allOpen + "balsa.advertise.mode=pod",
		},
	} {
		t.Run(name, s.run)
	}
	for own := range strings.FieldsSeq(`listeners=PLAINTEXT://127.0.0.1:9092 advertised.listeners=PLAINTEXT://a:1
		balsa.http.listen=127.0.0.1:9644 balsa.cluster.listen=a:1 balsa.join=a:1 balsa.rocketmq.gateway.port=1
		balsa.first.users.location=a ssl.keystore.location=a balsa.console.anonymous.access=loopback
		balsa.gossip.keys.location=a authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer`) {
		t.Run(own, scenario{
			own: own, env: "KAFKA_LISTENERS=PLAINTEXT://:1 KAFKA_NUM_PARTITIONS=3", files: oldData,
			want: allClosed + "num.partitions=1", says: "Kafka's variables are ignored",
		}.run)
	}
}

func TestZeroMQOpensOnlyBesideAnOpenKafkaPort(t *testing.T) {
	const none, own = " balsa.zeromq.listen= ", " balsa.zeromq.listen=0.0.0.0:6000 "
	for name, s := range map[string]scenario{
		"nothing":           {want: allOpen + "balsa.zeromq.listen=0.0.0.0:5550-5599", says: "5550-5599"},
		"host network":      {hostNetwork: true, want: allClosed + none},
		"login":             {env: "RABBITMQ_DEFAULT_PASS=p", want: allOpen + none},
		"own listeners":     {env: forceOpen, own: "listeners=PLAINTEXT://127.0.0.1:9092", want: none},
		"Kafka's listeners": {env: forceOpen + "KAFKA_LISTENERS=PLAINTEXT://localhost:9092", want: none},
		"turned off":        {env: forceOpen, own: none, want: allOpen + none},
		"own range, forced": {env: forceOpen, own: own, want: allOpen + own},

		// These brokers must stay closed. A container without a named volume has new data after an upgrade.
		"own range, new data": {own: own, want: allClosed + own, says: "=open opens them"},
		"own range, old data": {own: own, files: oldData, want: allClosed + own},
	} {
		t.Run(name, s.run)
	}
}

func TestSingleKafkaBrokers(t *testing.T) {
	for name, s := range map[string]scenario{
		"no listeners": {
			env:  "KAFKA_NUM_PARTITIONS=3 KAFKA_BROKER_RACK=a KAFKA_HEAP_OPTS=-Xmx1G KAFKA_NODE_ID=",
			own:  "broker.rack=b",
			want: allOpen + "num.partitions=3 broker.rack=b", says: "ignored: KAFKA_HEAP_OPTS",
		},
		"loopback": {
			env:  "KAFKA_LISTENERS=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
			want: "listeners=PLAINTEXT://localhost:9092 advertised.listeners=PLAINTEXT://localhost:9092" + othersClosed,
		},
		"Bitnami": {
			env: `KAFKA_CFG_NODE_ID=0 KAFKA_CFG_PROCESS_ROLES=controller,broker
				KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@k:9093
				KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
				KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092`,
			want: "node.id=0 advertised.listeners=PLAINTEXT://127.0.0.1:9092 balsa.advertise.mode=container",
		},
		"Confluent": {
			env: forceOpen + `KAFKA_BROKER_ID=1 KAFKA_ZOOKEEPER_CONNECT=z:2181
				KAFKA_ADVERTISED_LISTENERS=in://k:1,OUT-2://h:2
				KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=IN:PLAINTEXT,OUT-2:PLAINTEXT,SSL:SSL`,
			want: "listeners=IN://:1,OUT-2://:2 balsa.http.listen=0.0.0.0:9644", says: "single broker",
		},
		"host network": {
			env: "KAFKA_ADVERTISED_LISTENERS=A://localhost:1", hostNetwork: true, want: "listeners=A://localhost:1",
		},
		"file":      {files: kafkaFiles[0] + "=\ufefflisteners=A://:1", want: "listeners=A://:1" + othersClosed},
		"bad value": {env: "KAFKA_NUM_PARTITIONS=many", refused: "KAFKA_NUM_PARTITIONS"},
	} {
		t.Run(name, s.run)
	}
}

func TestKafkaClustersAreRefused(t *testing.T) {
	for _, env := range []string{
		"KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1", "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:1,b:1",
		"KAFKA_PROCESS_ROLES=broker", "KAFKA_PROCESS_ROLES=controller", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3",
		"KAFKA_NODE_ID=2 KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1", "KAFKA_BROKER_ID=2 KAFKA_ZOOKEEPER_CONNECT=z:1",
	} {
		t.Run(env, scenario{env: env, refused: strings.Fields(env)[0] + " describes a cluster"}.run)
	}
}

func TestKafkaSecurityIsNeverDroppedSilently(t *testing.T) {
	for _, s := range []scenario{
		{env: "KAFKA_ADVERTISED_LISTENERS=SASL_PLAINTEXT://a:1", refused: "requires SASL"},
		{env: "KAFKA_LISTENERS=a://:1 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:sasl_ssl", refused: "requires SASL"},
		{files: kafkaFiles[0] + "=listeners=SASL_SSL://:1", refused: "requires SASL"},
		{env: "KAFKA_LISTENERS=SSL://:1 KAFKA_TLS_TYPE=JKS", refused: "needs a certificate"},
		{env: "KAFKA_CFG_LISTENERS=CLIENT://:1 KAFKA_CLIENT_USERS=a", refused: "has no protocol"},
		{env: "KAFKA_LISTENER_NAME_A_B_SSL_CLIENT_AUTH=required", refused: "KAFKA_LISTENER_NAME_A_B"},
		{env: "KAFKA_AUTHORIZER_CLASS_NAME=com.example.Authorizer", refused: "the only authorizer"},
		{env: "KAFKA_OPTS=-Djava.security.auth.login.config=a", want: allClosed, says: "KAFKA_OPTS configures security"},
		{env: forceOpen + "KAFKA_CLIENT_PASSWORDS=a", want: allClosed},
		{env: "KAFKA_LISTENERS=PLAINTEXT://:1 KAFKA_CLIENT_USERS=a", says: "no authentication despite"},
		{env: "KAFKA_LISTENERS=SSL://:1 KAFKA_SSL_KEYSTORE_LOCATION=a", want: "advertised.listeners=SSL://box:1"},
	} {
		t.Run(s.env, s.run)
	}
}

// kafkaData returns the files of a broker that reads Kafka's settings.
func kafkaData(dir string) string { return dir + "/balsa.meta " + dir + "/reads-kafka-settings " }

func TestDataDecidesWhetherKafkaSettingsApply(t *testing.T) {
	const id, tls = "KAFKA_NODE_ID=0 ", "KAFKA_LISTENERS=SSL://:1 KAFKA_SSL_KEYSTORE_LOCATION=a"
	const http, plain = "balsa.http.listen=:1", "listeners=PLAINTEXT://a:2"
	marked := kafkaData(volume)
	for name, s := range map[string]scenario{
		"new, console":     {env: id, own: http, want: "node.id=0"},
		"new, listeners":   {env: id + "KAFKA_SASL_MECHANISM=PLAIN", own: plain, want: "node.id=1"},
		"new, TLS lost":    {env: tls, own: plain, refused: "KAFKA_LISTENERS asks for security"},
		"new, file's TLS":  {files: kafkaFiles[0] + "=listeners=SSL://:1", own: plain, refused: "asks for security"},
		"console":          {files: marked, env: tls, own: http, want: "listeners=SSL://:1"},
		"listeners":        {files: marked, env: id + "KAFKA_LISTENERS=A://:1", own: plain, want: "node.id=0 " + plain},
		"closed":           {files: marked, env: id + modeVariable + "=closed", want: "node.id=0" + allClosed},
		"file":             {files: marked + kafkaFiles[0] + "=node.id=2", own: http, want: "node.id=2"},
		"TLS lost":         {files: marked, env: tls, own: plain, refused: "asks for security"},
		"AMQP without TLS": {files: marked, env: tls, own: "balsa.amqp.listen=0.0.0.0:5672", refused: "AMQP has no"},
		"old":              {files: oldData, env: id + "KAFKA_COMPRESSION_TYPE=none", want: "node.id=1"},
		"old, TLS":         {files: oldData, env: tls, want: allClosed},
		"old, file's TLS":  {files: oldData + kafkaFiles[0] + "=listeners=SSL://:1", want: allClosed},
		"old, listeners":   {files: oldData, env: tls, own: plain, want: plain},
	} {
		t.Run(name, s.run)
	}
}

func TestVariablesOfOtherImages(t *testing.T) {
	for _, s := range []scenario{
		{env: "KAFKA_ADVERTISED_LISTENERS=A://_{HOSTNAME_COMMAND}:1", refused: "placeholder"},
		{env: "RABBITMQ_DEFAULT_USER=a", refused: "RABBITMQ_DEFAULT_USER names a user without a password"},
		{env: "KAFKA_ADVERTISED_PORT=x", refused: "KAFKA_ADVERTISED_PORT"},
		{env: "KAFKA_BROKER_ID=-1", want: "node.id=1"},
		{env: "BALSA_SECURE=/a KAFKA_NODE_ID=2", own: "super.users=User:a", says: "because BALSA_SECURE is set"},
	} {
		t.Run(s.env, s.run)
	}
}

func TestExistingDataIsFound(t *testing.T) {
	const inVolume, kafka = "log.dirs=" + volume, "/var/lib/kafka/data"
	for name, s := range map[string]scenario{
		"new":               {mounts: "/tmp", want: inVolume},
		"given":             {own: "log.dirs=/data", files: oldData + "/data/balsa.meta", want: "log.dirs=/data"},
		"given, but new":    {own: "log.dirs=/data", files: oldData, refused: "would start empty"},
		"in the command":    {own: "log.dirs=/data", args: "--data-dir=/data", files: oldData, want: "log.dirs=/data"},
		"both defaults":     {files: oldData + "/balsa-data/balsa.meta", refused: "several"},
		"old default":       {files: "/balsa-data/balsa.meta", want: "log.dirs=./balsa-data"},
		"default command":   {own: inVolume, files: "/balsa-data/balsa.meta", want: inVolume},
		"not mounted":       {env: "KAFKA_LOG_DIRS=/data", want: inVolume},
		"mounted":           {own: inVolume, env: "KAFKA_LOG_DIRS=/a/b", mounts: "/a", want: "log.dirs=/a/b/balsa"},
		"volume first":      {mounts: kafka, files: volume + "/balsa.meta", want: inVolume},
		"own listeners":     {own: "listeners=A://a:1", mounts: kafka, want: inVolume},
		"file":              {files: kafkaFiles[0] + "=log.dirs=/a/b", mounts: "/a", want: "log.dirs=/a/b/balsa"},
		"file, not mounted": {files: kafkaFiles[0] + "=log.dirs=/a", want: inVolume, says: "/a is not used"},
		"moved":             {files: kafkaData(volume + "/balsa"), want: inVolume + "/balsa"},
		"moved back":        {mounts: kafka, files: kafkaData(kafka), want: "log.dirs=" + kafka},
		"variable removed":  {mounts: "/kafka", files: kafkaData("/kafka/a/balsa"), want: "log.dirs=/kafka/a/balsa"},
		"variable renamed":  {own: "log.dirs=/a", files: kafkaData("/a/balsa"), want: "log.dirs=/a/balsa"},
		"unknown mount":     {mounts: "/a", files: kafkaData("/a/balsa"), refused: "/a/balsa"},
		"two":               {mounts: kafka, files: kafkaData(volume) + kafkaData(kafka), refused: "several"},
		"old and another":   {mounts: kafka, files: oldData + kafkaData(kafka), want: inVolume},
		"tmpfs":             {env: "KAFKA_LOG_DIRS=/tmp/a", mounts: "/tmp=tmpfs " + volume, want: inVolume},
		"file, own listeners later": {
			own: "listeners=A://a:1", mounts: "/a", files: kafkaFiles[0] + "=log.dirs=/a /a/balsa/balsa.meta",
			want: "log.dirs=/a/balsa",
		},
		"variable, own listeners later": {
			own: "listeners=A://a:1", env: "KAFKA_LOG_DIRS=/a KAFKA_NODE_ID=1", mounts: "/a",
			files: "/a/balsa/balsa.meta", want: "log.dirs=/a/balsa", says: "is set: KAFKA_NODE_ID",
		},
		"own listeners later": {
			own: "listeners=A://a:1", mounts: kafka, files: kafka + "/balsa/balsa.meta",
			want: "log.dirs=" + kafka + "/balsa",
		},
	} {
		t.Run(name, s.run)
	}
}
