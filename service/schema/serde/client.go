package serde

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/internal/retry"
)

// maxResponseBytes limits a response of the registry.
const maxResponseBytes = 256 << 20

// NewClient returns a client for the registry at root, such as http://any/registry. It repeats a request while the
// registry answers 503, until the timeout passes or the context ends. It follows no redirects.
func NewClient(transport http.RoundTripper, root string, timeout time.Duration, opts ...sr.ClientOpt) *sr.Client {
	opts = append(slices.Clip(opts), sr.URLs(root), sr.UserAgent("balsa"), sr.HTTPClient(&http.Client{
		Transport:     inVHost{retrying{transport, timeout}, vhostOfTopic},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}))
	client, err := sr.NewClient(opts...)
	if err != nil {
		panic(err) // It only checks that the options above are present.
	}
	return client
}

type retrying struct {
	next    http.RoundTripper
	timeout time.Duration
}

func (t retrying) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context(), t.timeout)
	defer cancel()
	pause := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	var unavailable *http.Response
	for {
		response, err := t.attempt(r.Clone(ctx))
		if err != nil && unavailable != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return unavailable, nil // It names the cause.
		}
		if err != nil || response.StatusCode != http.StatusServiceUnavailable || pause.Wait(ctx) != nil {
			return response, err
		}
		unavailable = response
	}
}

// attempt reads the whole response, so that its body outlives the context of the request.
func (t retrying) attempt(r *http.Request) (_ *http.Response, err error) {
	if r.GetBody != nil {
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	response, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	_ = response.Body.Close()
	switch {
	case err != nil:
		return nil, err
	case len(body) > maxResponseBytes:
		return nil, fmt.Errorf("the response is larger than %d MiB", maxResponseBytes>>20)
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}

// NotFound reports whether a registry has answered that an object does not exist. It is false for the plain 404 of a
// server that has no registry.
func NotFound(err error) bool {
	e, ok := errors.AsType[*sr.ResponseError](err)
	return ok && e.ErrorCode/100 == http.StatusNotFound
}

// Latest stands for the latest version of a subject.
const Latest = -1

// SplitVersion splits SUBJECT:VERSION, in which the version is a number or "latest". Subjects may contain colons, so
// any other text is a subject, whose version is Latest.
func SplitVersion(s string) (subject string, version int, found bool) {
	i := strings.LastIndexByte(s, ':')
	if i <= len(ContextOf(s)) {
		return s, Latest, false
	}
	if s[i+1:] == "latest" {
		return s[:i], Latest, true
	}
	if n, err := strconv.ParseUint(s[i+1:], 10, 31); err == nil {
		return s[:i], int(n), true
	}
	return s, Latest, false
}

// ContextOf returns the prefix of a subject that names its context, such as ":.eu:", or "".
func ContextOf(subject string) string {
	if !strings.HasPrefix(subject, ":.") {
		return ""
	}
	if i := strings.IndexByte(subject[1:], ':'); i >= 0 {
		return subject[:i+2]
	}
	return ""
}

// Qualify returns the subject that a reference means. A subject without a context is in that of the referrer.
func Qualify(subject, referrer string) string {
	if ContextOf(subject) == "" {
		subject = ContextOf(referrer) + subject
	}
	return strings.TrimPrefix(subject, ":.:")
}
