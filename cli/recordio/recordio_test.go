package recordio

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// The error says that a partition has no leader, instead of naming a failed shard of the request.
func TestListedSaysThatALeaderIsMissing(t *testing.T) {
	_, err := CheckOffsets(nil, &kadm.ShardErrors{Name: "ListOffsets", Errs: []kadm.ShardError{{Err: kerr.LeaderNotAvailable}}})
	if !errors.Is(err, kerr.LeaderNotAvailable) || err.Error() != "a partition has no leader; see balsa partition list --unhealthy (LEADER_NOT_AVAILABLE)" {
		t.Error(err)
	}
}

func TestParseFrom(t *testing.T) {
	now := time.Date(2024, 5, 1, 12, 0, 0, 0, time.UTC)
	for s, want := range map[string]Position{
		"start": {AtStart, 0}, "end": {AtEnd, 0}, "0": {AtOffset, 0}, "42": {AtOffset, 42}, "-3": {AtLast, 3},
		"@1714564800000": {AtTime, 1714564800000}, "@1714564800": {AtTime, 1714564800000}, "2h": {AtTime, now.Add(-2 * time.Hour).UnixMilli()}, "@-15m": {AtTime, now.Add(-15 * time.Minute).UnixMilli()},
		"@2024-05-01T12:00:00Z": {AtTime, now.UnixMilli()}, "@2024-05-01": {AtTime, now.Add(-12 * time.Hour).UnixMilli()},
	} {
		if got, err := parsePosition(s, now); err != nil || got != want {
			t.Errorf("%s: got %v, %v; want %v", s, got, err, want)
		}
	}
	for _, s := range []string{"", "@", "@tomorrow", "1.5", "middle"} {
		if got, err := parsePosition(s, now); err == nil {
			t.Errorf("%q was taken as %v", s, got)
		}
	}
}
