package cluster

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

func TestSchemaSettingsNeedTheirLevel(t *testing.T) {
	b, rename := config.Default(), map[string]*string{config.SchemaTopicSetting: new("other")}
	for level, allowed := range map[int16]bool{meta.SchemaLevel - 1: false, meta.SchemaLevel: true} {
		img := meta.NewImage()
		img.Features.Levels = map[string]int16{meta.FeatureBalsa: level}
		for _, name := range config.SchemaSettings() {
			err := validateTopic(img, map[string]string{name: config.InheritedByTopic(name, b)}, b)
			if (err == nil) != allowed {
				t.Errorf("%s at level %d: %v", name, level, err)
			}
		}
		if err := checkSchemaTopic(img, -1, rename); (err == nil) != allowed {
			t.Errorf("another topic at level %d: %v", level, err)
		}
		if checkSchemaTopic(img, 1, rename) == nil {
			t.Error("one broker can get its own topic")
		}
	}
}
