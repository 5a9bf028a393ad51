package config

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// The settings that name what a broker creates when it starts.
const (
	CreateTopics    = "balsa.create.topics"
	CreateQueues    = "balsa.create.queues"
	DefinitionsFile = "balsa.definitions.file"
)

const startupTopicSyntax = "NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]"

var startupSettings = []*Setting{
	brokerRow(CreateTopics, List, ReadOnly, "",
		"Topics that the broker creates before it is ready, unless they exist.").
		with(checkStartupTopic, startupTopicSyntax),
	brokerRow(CreateQueues, List, ReadOnly, "",
		"Durable queues that the broker creates in the virtual host `/` before it is ready, unless they exist.").any(),
	nullRow(DefinitionsFile, String, ReadOnly,
		"A definitions file in RabbitMQ's format, which the broker imports before it is ready. Existing queues "+
			"and exchanges stay unchanged. A user or permission is applied when its entry is new or "+
			"has changed.").any(),
}

// StartupTopic is an element of balsa.create.topics. A count of -1 selects the default.
type StartupTopic struct {
	Name       string
	Partitions int32
	Replicas   int16
	Configs    map[string]string
}

// StartupTopics returns the topics that the broker creates when it starts.
func (b *Broker) StartupTopics() (topics []StartupTopic) {
	for _, element := range SplitList(b.v[CreateTopics]) {
		t, _ := parseStartupTopic(element) // already validated
		topics = append(topics, t)
	}
	return topics
}

// StartupQueues returns the names of the queues that the broker creates when it starts.
func (b *Broker) StartupQueues() []string { return SplitList(b.v[CreateQueues]) }

// DefinitionsFile is the path of the file that the broker imports when it starts, or empty.
func (b *Broker) DefinitionsFile() string { return b.v[DefinitionsFile] }

func checkStartupTopic(element string) error {
	_, err := parseStartupTopic(element)
	return err
}

func parseStartupTopic(element string) (StartupTopic, error) {
	var fields [4]string
	if given := strings.Split(element, ":"); copy(fields[:], given) < len(given) {
		return StartupTopic{}, errors.New("must be a comma-separated list of " + startupTopicSyntax)
	}
	partitions, err := optionalCount(fields[1], "partitions", 32)
	if err != nil {
		return StartupTopic{}, err
	}
	replicas, err := optionalCount(fields[2], "replicas", 16)
	if err != nil {
		return StartupTopic{}, err
	}
	t := StartupTopic{Name: fields[0], Partitions: int32(partitions), Replicas: int16(replicas)}
	switch policy := fields[3]; policy {
	case "":
	case "delete", "compact":
		t.Configs = map[string]string{"cleanup.policy": policy}
	default:
		return StartupTopic{}, fmt.Errorf("the cleanup policy %.40q is neither delete nor compact", policy)
	}
	return t, nil
}

func optionalCount(field, of string, bits int) (int64, error) {
	if field == "" {
		return -1, nil
	}
	n, err := strconv.ParseInt(field, 10, bits)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%.40q is not a number of %s", field, of)
	}
	return n, nil
}
