// Package api defines the JSON types of a broker's HTTP API and the client for it. Brokers, commands and the console
// all use it, so it imports no server package. docs/http.md describes the routes.
package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Timeout bounds every call of a Client except Raw. It is longer than the timeout of any route.
const Timeout = 40 * time.Second

const maxResponseBytes = 256 << 20

// A request that changes something must set one of these headers to "yes", depending on its route. This prevents
// cross-site request forgery, because a web page cannot make a browser send these headers.
const (
	BrokerHeader  = "X-Balsa-Broker"           // for /v1/brokers and /v1/clients
	RebuildHeader = "X-Balsa-Rebuild"          // for /v1/rebuild
	AcceptHeader  = "X-Balsa-Accept-Data-Loss" // for /v1/recovery
)

// Client calls the HTTP API of one broker, on its HTTP port or through a Tunnel. It is safe for concurrent use. It does
// not follow redirects, because another path may have another effect.
//
// A response with an error status is returned as *Error, and a failure to get a response as *TransportError.
type Client struct {
	Root      string // the scheme and host, such as http://localhost:9644
	Transport http.RoundTripper
}

// Error is a response with a status of 300 or higher.
type Error struct {
	Status int    `json:"-"`
	Reason string `json:"reason"`
	// NotTaken lists the definitions that an import rejected.
	NotTaken []string `json:"not_taken"`
	// Plain is true if the body was not a JSON error of the management API. Reason is then the text of the body.
	Plain bool `json:"-"`
}

func (e *Error) Error() string { return e.Reason }

// HasStatus reports whether err is an *Error with this status.
func HasStatus(err error, status int) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status == status
}

// TransportError means that no complete response arrived.
type TransportError struct{ Err error }

func (e *TransportError) Error() string { return e.Err.Error() }
func (e *TransportError) Unwrap() error { return e.Err }

// Path returns the path of a resource of the management API, below /api. It escapes each part.
func Path(parts ...string) string {
	escaped := []string{"/api"}
	for _, p := range parts {
		escaped = append(escaped, escapeSegment(p))
	}
	return strings.Join(escaped, "/")
}

// escapeSegment also escapes the names . and .., which a server would otherwise resolve as in a file's path.
func escapeSegment(name string) string {
	if name == "." || name == ".." {
		return strings.Repeat("%2E", len(name))
	}
	return url.PathEscape(name)
}

// Get decodes the JSON at a path into out.
func (c Client) Get(ctx context.Context, path string, out any) error {
	_, err := c.Do(ctx, http.MethodGet, path, nil, out)
	return err
}

// Do sends the argument `in` as JSON, decodes the response into `out`, and returns the HTTP status. Both arguments may
// be nil.
func (c Client) Do(ctx context.Context, method, path string, in, out any) (status int, err error) {
	return c.call(ctx, method, path, "", in, out)
}

// Raw returns the HTTP status and at most limit bytes of the body. It does not turn an error status into an error.
func (c Client) Raw(ctx context.Context, method, path string, limit int64) (body []byte, status int, err error) {
	return c.send(ctx, method, path, "", nil, limit)
}

// call is like Do, but also sets the named confirmation header, such as BrokerHeader. The name may be empty.
func (c Client) call(ctx context.Context, method, path, header string, in, out any) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	var content []byte
	if in != nil {
		if content, err = json.Marshal(in); err != nil {
			return 0, err
		}
	}
	body, status, err := c.send(ctx, method, path, header, content, maxResponseBytes)
	switch {
	case err != nil:
		return 0, err
	case status >= http.StatusMultipleChoices:
		return 0, decodeError(status, body)
	case out == nil || status == http.StatusNoContent:
		return status, nil
	}
	if err := json.Unmarshal(body, out); err != nil {
		return 0, fmt.Errorf("%s%s: %w", c.Root, path, err)
	}
	return status, nil
}

func (c Client) send(ctx context.Context, method, path, header string, in []byte, limit int64) ([]byte, int, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.Root+path, bytes.NewReader(in))
	if err != nil {
		return nil, 0, err
	}
	if header != "" && method != http.MethodGet {
		request.Header.Set(header, "yes")
	}
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	response, err := (&http.Client{Transport: c.Transport, CheckRedirect: noRedirects}).Do(request)
	if errors.Is(err, ErrUnsupported) {
		return nil, 0, ErrUnsupported
	}
	if err != nil {
		return nil, 0, &TransportError{errors.Unwrap(err)} // The *url.Error of Do only adds the method and the URL.
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(response.Body, limit))
	if err != nil {
		return nil, 0, &TransportError{err}
	}
	return body, response.StatusCode, nil
}

func decodeError(status int, body []byte) *Error {
	e := &Error{Status: status}
	if json.Unmarshal(body, e) != nil || e.Reason == "" {
		e.Plain = true
		e.Reason = cmp.Or(strings.TrimSpace(string(body)), fmt.Sprintf("%d %s", status, http.StatusText(status)))
	}
	return e
}

// fetch calls a route without a request body and returns the decoded response.
func fetch[T any](ctx context.Context, c Client, method, path, header string) (*T, error) {
	return exchange[T](ctx, c, method, path, header, nil)
}

// exchange is fetch with a request body.
func exchange[T any](ctx context.Context, c Client, method, path, header string, in any) (*T, error) {
	var out T
	if _, err := c.call(ctx, method, path, header, in, &out); err != nil {
		return nil, err
	}
	return &out, nil
}
