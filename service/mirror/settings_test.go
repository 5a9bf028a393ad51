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
		{Name: "cleanup.policy", Value: new("delete"), Source: inherited},
		{Name: "message.timestamp.after.max.ms", Value: new("3600000"), Source: inherited},
		{Name: "retention.ms"},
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
	const want = "map[retention.ms:-1] " +
		"[max.message.bytes message.timestamp.type retention.ms delete.retention.ms segment.bytes vendor.chosen]"
	if got := fmt.Sprint(overrides, names); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestHiddenSettingCanBeSetInThisCluster(t *testing.T) {
	m, have := config.ResolveMirror(nil), map[string]string{"retention.ms": "5", "max.message.bytes": "5"}
	want, _ := copySettings(nil, m, config.Default())
	if err := config.ValidateTopic(want, config.Default()); err != nil {
		t.Error(err)
	}
	got := fmt.Sprint(sortedKeys(settingChanges(have, want, hiddenSettings(nil, m), m)))
	if got != "[cleanup.policy message.timestamp.after.max.ms retention.bytes]" {
		t.Errorf("changes %s", got)
	}
}

func TestCopyAcceptsTheTimestampsThatItsSourceAccepts(t *testing.T) {
	const unlimited = "9223372036854775807"
	for _, c := range []struct {
		source map[string]string
		want   [2]string // the overrides of after and before
	}{
		{nil, [2]string{unlimited, ""}},
		{map[string]string{"difference": "5"}, [2]string{"5", "5"}},
		{map[string]string{"difference": "5", "after": "7", "before": unlimited}, [2]string{"7", "5"}},
		{map[string]string{"after": "3600000", "before": unlimited}, [2]string{"", ""}},
	} {
		name := func(limit string) string { return "message.timestamp." + limit + ".max.ms" }
		var source []sourceSetting
		for limit, value := range c.source {
			source = append(source, sourceSetting{Name: name(limit), Value: &value})
		}
		overrides, _ := copySettings(source, config.ResolveMirror(nil), config.Default())
		if got := [2]string{overrides[name("after")], overrides[name("before")]}; got != c.want {
			t.Errorf("%v: got %q, want %q", c.source, got, c.want)
		}
	}
}

func TestSchemaSettingsAreCopied(t *testing.T) {
	const own = kmsg.ConfigSourceDynamicTopicConfig
	source := []sourceSetting{
		{Name: config.SchemaRegistry, Value: new("true"), Source: own},
		{Name: config.ValueValidation, Value: new("true"), Source: own},
		{Name: config.KeyValidation, Value: new("false"), Source: own},
	}
	m := config.ResolveMirror(map[string]string{config.MirrorPropertiesExclude: "(cle|del|m|ret).*"})
	const want = "map[balsa.schema.registry:true cleanup.policy:compact " +
		"confluent.key.schema.validation:false confluent.value.schema.validation:true] 0"
	overrides, leftOut := usableSettings(source, m, config.Default())
	if got := fmt.Sprint(overrides, len(leftOut)); got != want {
		t.Errorf("the copy gets %s, want %s; left out: %v", got, want, leftOut)
	}
}
