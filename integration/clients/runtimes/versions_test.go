package runtimes

import (
	"regexp"
	"strings"
	"testing"
)

func TestManualNamesThePinnedVersions(t *testing.T) {
	read := func(path string) string { return readFile(t, path) }
	page, pins := read("../../../docs/ecosystem.md"), read("java/pom.xml")+read("node/package.json")
	pins += read("serializers/package.json")
	for _, versions := range [][]string{javaVersions, librdkafkaVersions} {
		if cell := "| " + strings.Join(versions, ", ") + " |"; !strings.Contains(page, cell) {
			t.Errorf("docs/ecosystem.md lacks the versions %q", cell)
		}
	}
	for library, title := range map[string]string{
		"kafka-clients": "Apache Kafka's Java client", "amqp-client": "RabbitMQ's Java client", "spring-rabbit": "Spring AMQP",
		"kafkajs": "kafkajs", "amqplib": "amqplib",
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
