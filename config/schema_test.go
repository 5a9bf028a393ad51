package config

import (
	"strings"
	"testing"
)

func TestSchemaTopicIsAnOrdinaryTopicName(t *testing.T) {
	for name, valid := range map[string]bool{
		"_schemas": true, "team.schemas-2": true,
		"": false, "..": false, "a b": false, "__consumer_offsets": false, strings.Repeat("a", 250): false,
	} {
		if err := ValidateBroker(SchemaTopicSetting, name); (err == nil) != valid {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestStrategiesHaveShortAndLongNames(t *testing.T) {
	set := map[string]string{
		KeyValidation: " TRUE", KeyStrategy: "RecordNameStrategy",
		ValueValidation: "true", ValueStrategy: "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
	}
	want := SchemaRules{Key: RecordNameStrategy, Value: TopicRecordNameStrategy}
	if err := ValidateTopic(set, Default()); err != nil || SchemaRulesOf(set) != want {
		t.Errorf("got %+v, %v", SchemaRulesOf(set), err)
	}
	if ValidateTopic(map[string]string{KeyStrategy: "org.example.RecordNameStrategy"}, Default()) == nil {
		t.Error("a custom class is accepted")
	}
}
