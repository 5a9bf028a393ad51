package topic

import (
	"errors"
	"maps"
	"testing"
)

func TestFailedRequestKeepsEarlierResponses(t *testing.T) {
	failure := errors.New("the broker has closed the connection")
	got, err := inRequests([]string{"a", "b", "c", "d", "e"}, 2, func(part []string) (map[string]bool, error) {
		if part[0] == "c" {
			return nil, failure
		}
		return map[string]bool{part[0]: true, part[1]: true}, nil
	})
	if !errors.Is(err, failure) || !maps.Equal(got, map[string]bool{"a": true, "b": true}) {
		t.Errorf("got %v and the error %v", got, err)
	}
}
