package mirror

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
)

func TestSettingsThatCannotBeCopiedAreReported(t *testing.T) {
	const inherited, own = kmsg.ConfigSourceDefaultConfig, kmsg.ConfigSourceDynamicTopicConfig
	overrides, leftOut := copySettings([]sourceSetting{
		{Name: "retention.bytes", Value: new("-1"), Source: inherited},
		{Name: "compression.type", Value: new("producer"), Source: inherited},
		{Name: "delete.retention.ms", Value: new("-1"), Source: inherited},
		{Name: "segment.bytes", Value: new("100"), Source: own},
		{Name: "vendor.default", Value: new("1"), Source: inherited},
		{Name: "vendor.chosen", Value: new("1"), Source: own},
		{Name: "remote.storage.enable", Value: new("true"), Source: own},
		{Name: config.MirrorName, Value: new("third"), Source: own},
	}, config.ResolveMirror(nil), config.Default())
	var names []string
	for _, notice := range leftOut {
		names = append(names, notice.Name)
	}
	const want = "map[retention.bytes:-1] [delete.retention.ms segment.bytes vendor.chosen]"
	if got := fmt.Sprint(overrides, names); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
