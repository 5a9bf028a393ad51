package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// tieredWith returns the overrides of a tiered topic, with further settings in the form name=value.
func tieredWith(settings string) map[string]string {
	overrides := map[string]string{RemoteStorageEnable: "true"}
	for setting := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(setting, "=")
		overrides[name] = value
	}
	return overrides
}

func TestTierSettingsAreValidated(t *testing.T) {
	for settings, want := range map[string]string{
		"local.retention.ms=1000 local.retention.bytes=5": "",
		"retention.ms=-1 local.retention.ms=-1":           "",
		"cleanup.policy=delete,compact":                   "compacted topic",
		"balsa.queue={}":                                  "queue",
		"retention.ms=10 local.retention.ms=11":           "more than retention.ms",
		"retention.bytes=10 local.retention.bytes=-1":     "more than retention.bytes",
	} {
		err := ValidateTopic(tieredWith(settings), Default())
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", settings, err)
		}
	}
	was := tieredWith("")
	for _, next := range []map[string]string{nil, tieredWith("remote.storage.enable=false")} {
		if err := ValidateTierChange(was, next); err == nil {
			t.Errorf("%v disables tiering without a confirmation", next)
		}
	}
	if err := ValidateTierChange(was, map[string]string{deleteOnDisable: "true"}); err != nil {
		t.Error(err)
	}
}

func TestTierSettingsAreResolved(t *testing.T) {
	const week = 7 * 24 * time.Hour
	for settings, want := range map[string]Tier{
		"":                   {LocalTime: week, LocalBytes: -1, CopyLagBytes: -1},
		"retention.bytes=50": {LocalTime: week, LocalBytes: 50, CopyLagBytes: 50},
		"local.retention.ms=1000 remote.copy.lag.ms=5000": {
			LocalTime: time.Second, LocalBytes: -1, CopyLagTime: time.Second, CopyLagBytes: -1,
		},
		"retention.ms=-1 remote.copy.lag.ms=-1": {LocalTime: millis(-1), LocalBytes: -1, CopyLagBytes: -1},
	} {
		c, err := ResolveTopic(tieredWith(settings), Default())
		if want.Enabled = true; err != nil || c.Tier != want || c.SegmentBytes != 128<<20 {
			t.Errorf("%q: %+v with segments of %d bytes, %v", settings, c.Tier, c.SegmentBytes, err)
		}
	}
	b, err := NewBroker(map[string]string{"log.segment.bytes": "2000000", "log.cleanup.policy": "compact"})
	if err != nil {
		t.Fatal(err)
	}
	if c, _ := ResolveTopic(tieredWith(""), b); c.SegmentBytes != 2000000 || c.CleanupCompact {
		t.Errorf("with the broker's defaults: %+v", c)
	}
}
