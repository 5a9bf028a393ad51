package config

import (
	"maps"
	"strings"
	"testing"
)

func TestPropertiesFilesAreRead(t *testing.T) {
	const file = `# A broker that is also a controller.
! Another comment, which ends with \
broker.id = 2
num.partitions=1
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://:9092, \
    CONTROLLER://:9093
listener.name.controller.ssl.client.auth=required
  log.dirs=/var/lib/${kafka}
log.retention.hours: 24
ssl.key.password="a #b"
num.partitions=3
`
	want := map[string]string{
		"node.id": "2", "num.partitions": "3", "controller.listener.names": "CONTROLLER", "listeners": "PLAINTEXT://:9092",
		"log.dirs": "/var/lib/${kafka}", "log.retention.hours": "24", "ssl.key.password": `"a #b"`,
	}
	for _, end := range []string{"\n", "\r\n", "\r"} {
		got, err := Load([]byte(strings.ReplaceAll(file, "\n", end)), nil, nil)
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("lines that end with %q: %v, %v", end, got, err)
		}
	}
}

func TestAllMistakesOfAFileAreListed(t *testing.T) {
	for file, want := range map[string][]string{
		"num.partition: 1\nnode.id: 1\nlog.retention.hours: x\n":     {"line 1: Unknown", "line 3: Invalid value x"},
		"\nnum.partition=1\nlog.dirs=\"/a\"\nbroker.rack=a # zone\n": {"line 2: Unknown", "line 3: invalid configuration: in a properties file", "line 4"},
		"node.id: 1\nnum.partitions=3\n":                             {"name=value (properties)"},
		"loopback_users.guest = false\nlisteners.tcp.default = 5672": {"configuration file of RabbitMQ"},
		"%% comment\n[\n  {rabbit, []}\n].":                          {"configuration file of RabbitMQ"},
	} {
		_, err := Load([]byte(file), nil, nil)
		if err == nil {
			t.Errorf("%q is accepted", file)
			continue
		}
		lines := strings.Split(err.Error(), "\n")
		for i := range want {
			if len(lines) != len(want) || !strings.Contains(lines[i], want[i]) {
				t.Errorf("%q: %v, want %q", file, err, want)
				break
			}
		}
	}
}

func TestLinesOfAPrivateKeyAreNeverQuoted(t *testing.T) {
	const begin, body, end = "-----BEGIN PRIVATE KEY-----", "c2VjcmV0", "-----END PRIVATE KEY-----"
	const setting = "node.id=1\nssl.keystore.key="
	for _, pem := range []string{
		begin + "\n" + body + "\n" + end,
		begin + "\\\n" + body + "\n" + body + "==\n" + end,
		begin + "\n" + body,
		"\n" + begin + "\n" + body + "\n" + end,
	} {
		_, err := Load([]byte(setting+pem), nil, nil)
		if err == nil || !strings.Contains(err.Error(), "PEM text") || strings.Contains(err.Error(), body) {
			t.Errorf("%q: %v", pem, err)
		}
	}
	if mistakes := loadFile([]byte(setting+begin+"\\\n"+body+"\\\n"+end), map[string]string{}); len(mistakes) > 0 {
		t.Errorf("with backslashes: %v", mistakes)
	}
}
