package runtimes

import (
	"regexp"
	"strings"
	"testing"
)

func TestManualNamesThePinnedVersions(t *testing.T) {
	read := func(path string) string { return readFile(t, path) }
	page, pins := read("../../../docs/ecosystem.md"), read("java/pom.xml")+read("node/package.json")
	pins += read("serializers/package.json") + read("zeromq/package.json")
	for _, versions := range [][]string{javaVersions, librdkafkaVersions} {
		if cell := "| " + strings.Join(versions, ", ") + " |"; !strings.Contains(page, cell) {
			t.Errorf("docs/ecosystem.md lacks the versions %q", cell)
		}
	}
	for library, title := range map[string]string{
		"kafka-clients": "Apache Kafka's Java client", "amqp-client": "RabbitMQ's Java client", "spring-rabbit": "Spring AMQP",
		"kafkajs": "kafkajs", "amqplib": "amqplib", "rhea": "rhea", "zeromq": "`zeromq` for Node.js",
		"schemaregistry":            "`@confluentinc/schemaregistry`",
		"confluent-schema-registry": "`@kafkajs/confluent-schema-registry`",
	} {
		pin := regexp.MustCompile(library + `(?:</artifactId>\s*<version>|": ")([0-9.]+)`).FindStringSubmatch(pins)
		if pin == nil {
			t.Fatalf("%s has no pinned version", library)
		}
		if row := "| " + title + " | " + pin[1] + " |"; !strings.Contains(page, row) {
			t.Errorf("docs/ecosystem.md lacks the row %q", row)
		}
	}
}

func TestManualNamesTheZeroMQVersions(t *testing.T) {
	page := readFile(t, "../../../docs/ecosystem.md")
	for title, pin := range map[string]string{"pyzmq": pyzmqVersion, "JeroMQ": jeroMQVersion} {
		if row := "| " + title + " | " + pin + " |"; !strings.Contains(page, row) {
			t.Errorf("docs/ecosystem.md lacks the row %q", row)
		}
	}
}

func TestManualNamesTheAMQP10Versions(t *testing.T) {
	version := func(artifact string) string { return artifact[strings.LastIndex(artifact, ":")+1:] }
	page := readFile(t, "../../../docs/ecosystem.md")
	for title, pin := range map[string]string{
		"RabbitMQ's AMQP 1.0 Java client":     version(rabbitJava),
		"Qpid JMS":                            version(qpidJMS),
		"`spring-boot-starter-amqp`":          version(springStarter),
		"`spring-boot-starter-amqp-rabbitmq`": version(springRabbitStarter),
		"rabbitmq-amqp-python-client":         rabbitPythonVersion,
	} {
		if row := "| " + title + " | " + pin + " |"; !strings.Contains(page, row) {
			t.Errorf("docs/ecosystem.md lacks the row %q", row)
		}
	}
	// Joining the elements of a dependency yields its coordinates.
	pom := regexp.MustCompile(`</\w+>\s*<\w+>`).ReplaceAllString(readFile(t, "java/pom.xml"), ":")
	for _, artifact := range []string{rabbitJava, qpidJMS} {
		if !strings.Contains(pom, artifact+"<") {
			t.Errorf("java/pom.xml does not pin %s, which the scenarios use", artifact)
		}
	}
}
