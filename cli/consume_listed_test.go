package cli

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// A partition without a leader is named as such, and not as a part of a request.
func TestListedSaysThatALeaderIsMissing(t *testing.T) {
	_, err := checkOffsets(nil, &kadm.ShardErrors{Name: "ListOffsets", Errs: []kadm.ShardError{{Err: kerr.LeaderNotAvailable}}})
	if !errors.Is(err, kerr.LeaderNotAvailable) || err.Error() != "a partition has no leader now: balsa partition list --unhealthy shows which (LEADER_NOT_AVAILABLE)" {
		t.Error(err)
	}
}
