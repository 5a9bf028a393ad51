package base

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// patientTransport repeats a request that the management API has refused for a quota. Such a request had no effect.
type patientTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t patientTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	for {
		response, err := t.next.RoundTrip(r)
		if err != nil {
			return nil, err
		}
		pause, ok := pauseBeforeRetry(r, response)
		if !ok {
			return response, nil
		}

		_ = response.Body.Close()
		if err := retry.Sleep(r.Context(), pause); err != nil {
			return nil, err
		}
		r = r.Clone(r.Context())
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
}

// pauseBeforeRetry returns false if the pause would outlast the request, because the refusal says more than a timeout.
func pauseBeforeRetry(r *http.Request, response *http.Response) (time.Duration, bool) {
	throttled := response.StatusCode == http.StatusTooManyRequests && strings.HasPrefix(r.URL.Path, "/api/")
	seconds, err := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16)
	if !throttled || err != nil || r.GetBody == nil {
		return 0, false
	}

	pause := time.Duration(max(seconds, 1)) * time.Second
	deadline, limited := r.Context().Deadline()
	return pause, limited && time.Until(deadline) > pause+time.Second
}
