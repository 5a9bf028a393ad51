package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRefusedGroupSettingNamesTheLimit(t *testing.T) {
	for value, want := range map[string]string{
		"9000": "group.streams.min.session.timeout.ms (45000)", "90000": "group.streams.max.session.timeout.ms (60000)",
	} {
		err := ValidateGroup(map[string]string{"streams.session.timeout.ms": value}, Default())
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("a session timeout of %s: got %v, want a refusal with %s", value, err, want)
		}
	}
}

func TestSegmentAgeFollowsAShortRetention(t *testing.T) {
	const week = 7 * 24 * time.Hour
	for _, test := range []struct {
		overrides map[string]string
		want      time.Duration
	}{
		{nil, week},
		{map[string]string{"retention.ms": "-1"}, week},
		{map[string]string{"retention.ms": "0"}, week},
		{map[string]string{"retention.ms": "3600000"}, 15 * time.Minute},
		{map[string]string{"retention.ms": "3000"}, time.Minute},
		{map[string]string{"retention.ms": "3000", "segment.ms": "604800000"}, week},
		{map[string]string{"retention.ms": "3000", "cleanup.policy": "compact"}, week},
	} {
		got, err := ResolveTopic(test.overrides, Default())
		if err != nil || got.SegmentAge != test.want {
			t.Errorf("with %v, segments last %v, want %v: %v", test.overrides, got.SegmentAge, test.want, err)
		}
	}
}
