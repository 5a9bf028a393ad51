package runtimes

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestManualNamesThePinnedVersions(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		testkit.Must(t, err)
		return string(text)
	}
	page, pins := read("../../../docs/ecosystem.md"), read("java/pom.xml")+read("node/package.json")
	for _, versions := range [][]string{javaVersions, librdkafkaVersions} {
		if cell := "| " + strings.Join(versions, ", ") + " |"; !strings.Contains(page, cell) {
			t.Errorf("docs/ecosystem.md lacks the versions %q", cell)
		}
	}
	for library, title := range map[string]string{
		"kafka-clients": "Apache Kafka's Java client", "amqp-client": "RabbitMQ's Java client", "spring-rabbit": "Spring AMQP",
		"kafkajs": "kafkajs", "amqplib": "amqplib",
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
