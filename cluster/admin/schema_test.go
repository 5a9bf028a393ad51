package admin

import (
	"testing"

	"github.com/balsa-broker/balsa/config"
)

func TestSchemaTopicIsSetOnlyForAllBrokers(t *testing.T) {
	rename := map[string]*string{config.SchemaTopicSetting: new("other")}
	for node, allowed := range map[int32]bool{-1: true, 1: false} {
		if err := checkSchemaTopic(node, rename); (err == nil) != allowed {
			t.Errorf("another topic for the node %d gave %v, want it allowed: %t", node, err, allowed)
		}
	}
}
