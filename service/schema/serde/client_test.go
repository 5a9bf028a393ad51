package serde

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// leaderless answers like a registry that waits for its topic's leader in vain.
type leaderless struct{}

func (leaderless) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(5 * time.Second):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	http.Error(w, `{"error_code":50301,"message":"no leader"}`, http.StatusServiceUnavailable)
	return w.Result(), nil
}

func TestATimeoutReportsTheLastAnswerOfTheRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := NewClient(leaderless{}, "http://any", 8*time.Second).Subjects(t.Context())
		if err == nil || !strings.Contains(err.Error(), "no leader") {
			t.Error(err)
		}
	})
}
