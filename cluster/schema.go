package cluster

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// checkSchemaLevel rejects the schema settings of a topic while some brokers may not know them.
func checkSchemaLevel(img *meta.Image, configs map[string]string) error {
	for _, name := range config.SchemaSettings() {
		if _, set := configs[name]; !set {
			continue
		}
		if err := img.NeedsLevel(meta.SchemaLevel, "The schema registry and schema validation"); err != nil {
			return &config.Error{Name: name, Scope: config.ScopeTopic, Msg: err.Error()}
		}
	}
	return nil
}

// checkSchemaTopic rejects a change of broker settings after which brokers would disagree on the registry's topic. The
// node is -1 for the whole cluster.
func checkSchemaTopic(img *meta.Image, node int32, set map[string]*string) error {
	if set[config.SchemaTopicSetting] == nil {
		return nil
	}
	reason := config.SchemaTopicSetting + " can be set only for all brokers"
	if node == -1 {
		err := img.NeedsLevel(meta.SchemaLevel, "The settings of the schema registry")
		if err == nil {
			return nil
		}
		reason = err.Error()
	}
	return &meta.Error{Code: meta.ErrInvalid.Code, Message: reason}
}
