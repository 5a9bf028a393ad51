package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// visit is one request from an identified visitor: a user, or an anonymous client of a port without authentication. It
// is used by one goroutine.
type visit struct {
	c       *Console
	r       *http.Request
	query   url.Values
	id      auth.Identity
	session *session // nil if the visitor has no session

	// ctx and adm are valid while a view or an action runs.
	ctx context.Context
	adm operations.Client
	// hasPlace is true while the visit holds one of schemaGate.places.
	hasPlace bool

	// consent is set while a confirmed action runs. See pin for pinned.
	consent *operations.Consent
	pinned  string

	// tail is state that a live tail keeps between updates.
	tail tailState
	// seen is state that a live view keeps between updates: a summary of what it showed last.
	seen string
	// backups and claims are the lists that the view of the backups showed last.
	backups []api.Backup
	claims  api.RemoteClaims
}

// statusError is an error with its HTTP status.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

// fieldError is an error in one field of a form, which shows it beside that field.
type fieldError struct {
	field string
	error
}

func (e fieldError) Unwrap() error { return e.error }

func invalidField(field, format string, a ...any) error {
	return fieldError{field, operations.Invalid(format, a...)}
}

// inField attributes an error, which may be nil, to a field.
func inField(field string, err error) error {
	if err == nil {
		return nil
	}
	return fieldError{field, err}
}

func forbidden(format string, a ...any) error {
	return &statusError{http.StatusForbidden, fmt.Sprintf(format, a...)}
}

var errStarting = &statusError{http.StatusServiceUnavailable, "this broker serves no clients yet; the overview says what it waits for"}

var errBusy = &statusError{http.StatusServiceUnavailable, "the console is busy with other requests"}

// statusOf returns the HTTP status of an error.
func statusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Status
	}
	if e, ok := errors.AsType[*sr.ResponseError](err); ok {
		return e.StatusCode
	}
	answered, isAnswer := errors.AsType[*kerr.Error](err)
	switch {
	case operations.Refused(err):
		return http.StatusForbidden
	case operations.NotFound(err):
		return http.StatusNotFound
	case errors.Is(err, operations.ErrInvalid):
		return http.StatusBadRequest
	case refusal.KindOf(err) == refusal.Unavailable:
		return http.StatusServiceUnavailable
	case errors.Is(err, kerr.ThrottlingQuotaExceeded):
		return http.StatusTooManyRequests
	case errors.Is(err, operations.ErrUnreachable), errors.Is(err, context.DeadlineExceeded), isAnswer && answered.Retriable:
		return http.StatusServiceUnavailable
	}
	return http.StatusConflict
}

// handle authenticates a request, calls the function `serve`, and renders any error that it returns. That function must
// not write to the response if it returns an error.
func (c *Console) handle(serve func(http.ResponseWriter, *visit) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := &visit{c: c, r: r, query: r.URL.Query()}
		wantsJSON := strings.HasPrefix(r.URL.Path, jsonRoot)
		if err := v.identify(); err != nil {
			if wantsJSON {
				c.o.Security.Challenge(w)
				writeJSON(w, http.StatusUnauthorized, Refusal{err.Error()})
			} else {
				v.toLogin(w)
			}
			return
		}
		err := serve(w, v)
		switch {
		case err == nil:
		case wantsJSON:
			writeJSON(w, statusOf(err), Refusal{err.Error()})
		default:
			status := statusOf(err)
			v.render(w, status, &page{Template: "error", Title: http.StatusText(status), D: sentence(err.Error())})
		}
	})
}

// Refusal is the JSON response to a request that failed.
type Refusal struct {
	Error string `json:"error"`
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

// run calls f with a context and, if the broker serves clients, with a client that has the visitor's identity.
func (v *visit) run(limit time.Duration, f func() error) error {
	ctx, cancel := context.WithTimeout(v.r.Context(), limit)
	defer cancel()
	defer context.AfterFunc(v.c.o.Stopping, cancel)()
	if listener.Acquire(ctx, v.c.visits) != nil {
		return errBusy
	}
	defer func() { <-v.c.visits }()
	defer v.leavePlace()
	v.ctx, v.adm = ctx, operations.Client{}
	if v.c.o.Kafka() != nil {
		adm, err := v.client(ctx, v.id, kgo.MetadataMinAge(metadataAge))
		if err != nil {
			return err
		}
		defer adm.Close()
		v.adm = adm
	}
	return f()
}

// serves reports whether the broker serves clients. Only then is v.adm usable.
func (v *visit) serves() bool { return v.adm.Kafka != nil }

// local calls this broker's HTTP API in-process. It works even while the broker does not serve clients.
func (v *visit) local(path string, out any) error {
	r, err := http.NewRequestWithContext(auth.WithIdentity(v.ctx, v.id), http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	answer := &responseRecorder{header: http.Header{}, status: http.StatusOK}
	v.c.o.API.ServeHTTP(answer, r)
	if answer.status != http.StatusOK {
		return &statusError{answer.status, strings.TrimSpace(answer.String())}
	}
	return json.Unmarshal(answer.Bytes(), out)
}

// responseRecorder captures the response of a handler.
type responseRecorder struct {
	bytes.Buffer
	header http.Header
	status int
}

func (r *responseRecorder) Header() http.Header    { return r.header }
func (r *responseRecorder) WriteHeader(status int) { r.status = status }

// number parses an integer parameter and checks that it is in the range [least, most]. If the parameter is empty, it
// returns the default value `absent`.
func number(values url.Values, name string, absent, least, most int64) (int64, error) {
	text := strings.TrimSpace(values.Get(name))
	if text == "" {
		return absent, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < least || n > most {
		return 0, invalidField(name, "the %s is a number from %d to %d, not %q", name, least, most, text)
	}
	return n, nil
}
