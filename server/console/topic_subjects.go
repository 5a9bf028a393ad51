package console

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// TopicSubjects lists the subjects that are named after a topic.
type TopicSubjects struct {
	SubjectList
	Topic      string      `json:"topic"`
	Validation *Validation `json:"validation"` // nil if the visitor may not read the topic's settings
}

// Validation has the subject name strategies that brokers enforce. An empty one means that validation is off.
type Validation struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

var strategyNames = map[config.SubjectStrategy]string{
	config.TopicNameStrategy: "TopicNameStrategy", config.RecordNameStrategy: "RecordNameStrategy",
	config.TopicRecordNameStrategy: "TopicRecordNameStrategy",
}

func readTopicSubjects(v *visit) (*TopicSubjects, error) {
	out := &TopicSubjects{Topic: v.query.Get("topic")}
	if _, err := v.topicOf(out.Topic); err != nil {
		return nil, err
	}
	if settings := v.settingsOfTopic(v.ctx, out.Topic); len(settings) > 0 {
		rules := config.SchemaRulesOf(settings)
		out.Validation = &Validation{strategyNames[rules.Key], strategyNames[rules.Value]}
	}
	out.Command = v.registerCommand(out.Topic)
	prefix := out.Topic + "-"
	return out, v.listSubjects(&out.SubjectList, prefix, func(subject string) bool {
		// What remains is "key", "value" or a record's name. A further dash belongs to another topic's name.
		return !strings.Contains(strings.TrimPrefix(subject, serde.ContextOf(subject)+prefix), "-")
	})
}

// settingsOfTopic returns no settings if they cannot be read.
func (v *visit) settingsOfTopic(ctx context.Context, topic string) map[string]string {
	described, _ := operations.DescribeConfigs(ctx, v.adm, []operations.ConfigTarget{
		{Kind: kmsg.ConfigResourceTypeTopic, Name: topic},
	})
	if len(described) == 0 {
		return nil
	}
	settings := map[string]string{}
	for _, c := range described[0].Configs {
		settings[c.Name] = operations.TextOf(c.Value)
	}
	return settings
}
