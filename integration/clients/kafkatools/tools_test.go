package kafkatools

import (
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
)

// nothing matches an empty output.
const nothing = `\A\z`

func TestToolsManageTopicsAndGroups(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 1, Set: quickSettings})
	manageTopicsAndGroups(startShell(t, c.Bootstrap()[0]))
}

// manageTopicsAndGroups takes a topic and a group through their lives, in a cluster or team that has neither.
func manageTopicsAndGroups(s shell) {
	// Create and configure the topic.
	const topic = " --topic orders"
	s.want("kafka-topics --create --partitions 1 --config retention.ms=3600000"+topic, "^Created topic orders.$")
	s.refused("kafka-topics --create"+topic, "Topic 'orders' already exists")
	s.want("kafka-topics --list --exclude-internal", `\Aorders\z`)
	s.want("kafka-configs --alter --add-config max.message.bytes=2000 --delete-config retention.ms" + topic)
	s.want("kafka-configs --describe --entity-type topics",
		`^Dynamic configs for topic orders are:\nmax.message.bytes=2000 `)

	// Write, read, and add a partition.
	s.want("kafka-console-producer --sync" + topic + " < tea,milk,bread")
	s.want("kafka-console-consumer --group billing --from-beginning --max-messages 2"+topic, `^tea\nmilk$`)
	s.want("kafka-topics --alter --partitions 2" + topic)
	s.want("kafka-topics --describe"+topic, `^Topic: orders TopicId: \S+ PartitionCount: 2 .*max.message.bytes=2000`)
	s.want("kafka-get-offsets"+topic, `\Aorders:0:3\norders:1:0\z`)
	s.want("kafka-log-dirs --describe --topic-list orders", `"partition":"orders-0","size":[1-9]`)
	s.want("kafka-transactions describe-producers --partition 0"+topic, `^\d+ \d+ -?\d+ 2 `)

	// Manage the group.
	const group = " --group billing"
	s.want("kafka-consumer-groups --list", `\Abilling\z`)
	s.want("kafka-groups --list", `^billing Classic consumer$`)
	s.want("kafka-consumer-groups --describe"+group, `^billing orders 0 2 3 1 `)
	s.want("kafka-consumer-groups --reset-offsets --to-earliest --execute"+group+topic, `billing orders 0 0`)
	s.want("kafka-consumer-groups --describe"+group, `^billing orders 0 0 3 3 `)
	s.want("kafka-consumer-groups --delete"+group, `\('billing'\) was successful`)
	s.want("kafka-consumer-groups --list", nothing)

	// Delete records, and then the topic.
	offsets := writeLines(s.t, `{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 2}]}`)
	s.want("kafka-delete-records --offset-json-file "+offsets, `^partition: orders-0 low_watermark: 2$`)
	s.want("kafka-topics --delete" + topic)
	s.want("kafka-topics --list --exclude-internal", nothing)
}
