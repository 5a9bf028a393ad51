package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const (
	mirrorTimeout = 35 * time.Second
	// maxMirrorRequest limits the body of a request about a mirror. Those between clusters list every partition.
	maxMirrorRequest   = 1 << 20
	maxReversalRequest = 32 << 20
	// maxAuditedTopics limits the topics that the audit line of an action names.
	maxAuditedTopics = 100
)

// Mirrors runs the operations on mirrors. *mirror.Service implements it.
type Mirrors interface {
	List(ctx context.Context) ([]api.Mirror, error)
	Status(ctx context.Context, name string, partitions bool) (*api.Mirror, error)
	Create(ctx context.Context, m api.NewMirror) (*api.Mirror, error)
	Change(ctx context.Context, name string, do api.MirrorAction, change api.MirrorChange) (*api.MirrorResult, error)
	Reverse(ctx context.Context, r api.MirrorReversal) (*api.MirrorReversalResult, error)
	Ledgers(ctx context.Context, r api.MirrorLedgerRequest) (*api.MirrorLedgers, error)
	Definitions(since uint64, asker string) *api.MirrorDefinitions
	TeamTopics(since uint64) *api.MirrorTeamTopics
}

func (s *Server) mirrorRoutes(mux *authorizingMux) {
	mux.Handle("GET /v1/mirrors", s.mirrorRoute(func(r *http.Request, m Mirrors) (any, error) {
		return m.List(r.Context())
	}))
	mux.Handle("GET /v1/mirrors/{name}", s.mirrorRoute(func(r *http.Request, m Mirrors) (any, error) {
		return m.Status(r.Context(), r.PathValue("name"), r.URL.Query().Get("partitions") == "true")
	}))
	mux.Handle("POST /v1/mirrors", s.mirrorRoute(s.createMirror))
	for _, do := range api.MirrorActions {
		method, path := do.Route("/v1/mirrors/{name}")
		mux.Handle(method+" "+path, s.mirrorRoute(func(r *http.Request, m Mirrors) (any, error) {
			return s.changeMirror(r, m, do)
		}))
	}
	mux.Handle("POST /v1/mirror-reversal", s.mirrorRoute(s.reverseMirror))
	mux.Handle("POST /v1/mirror-ledgers", s.mirrorRoute(func(r *http.Request, m Mirrors) (any, error) {
		var req api.MirrorLedgerRequest
		if err := readMirrorRequest(r, maxReversalRequest, &req, false); err != nil { // the sender may be newer
			return nil, err
		}
		return m.Ledgers(r.Context(), req)
	}))
	mux.Handle("GET /v1/mirror-definitions", s.mirrorRoute(func(r *http.Request, m Mirrors) (any, error) {
		since, _ := strconv.ParseUint(r.URL.Query().Get("since"), 10, 64) // without a version, all are returned
		return m.Definitions(since, r.URL.Query().Get("copied_from")), nil
	}))
	mux.Handle("GET /v1/mirror-team-topics", s.mirrorRoute(func(r *http.Request, m Mirrors) (any, error) {
		since, _ := strconv.ParseUint(r.URL.Query().Get("since"), 10, 64) // without a version, all are returned
		return m.TeamTopics(since), nil
	}))
}

func (s *Server) createMirror(r *http.Request, m Mirrors) (any, error) {
	var req api.NewMirror
	if err := readMirrorRequest(r, maxMirrorRequest, &req, true); err != nil {
		return nil, err
	}
	req.At, _ = strconv.ParseInt(r.URL.Query().Get("at"), 10, 64) // without it, a repeated request is a conflict
	created, err := m.Create(r.Context(), req)
	if err == nil {
		audit(r, fmt.Sprintf("created mirror %s of cluster %s at %s",
			created.Name, created.SourceClusterID, created.Source))
	}
	return created, err
}

func (s *Server) changeMirror(r *http.Request, m Mirrors, do api.MirrorAction) (any, error) {
	var req api.MirrorChange
	if err := readMirrorRequest(r, maxMirrorRequest, &req, true); err != nil {
		return nil, err
	}
	result, err := m.Change(r.Context(), r.PathValue("name"), do, req)
	if err == nil && !req.DryRun {
		affected := humanize.Plural(len(result.Topics), "topic")
		if len(result.Topics) > 0 {
			affected += ": " + humanize.List(result.Topics, maxAuditedTopics)
		}
		audit(r, fmt.Sprintf("%s of mirror %s, which affects %s", do, result.Mirror.Name, affected))
	}
	return result, err
}

func (s *Server) reverseMirror(r *http.Request, m Mirrors) (any, error) {
	var req api.MirrorReversal
	if err := readMirrorRequest(r, maxReversalRequest, &req, false); err != nil { // the sender may be newer
		return nil, err
	}
	result, err := m.Reverse(r.Context(), req)
	if err == nil && !req.DryRun && req.Step != api.ReversalClose { // that step is repeated until the topics are closed
		audit(r, fmt.Sprintf("step %s of the reversal into mirror %s, with %s",
			req.Step, result.Name, humanize.Plural(len(req.Topics), "topic")))
	}
	return result, err
}

// badMirrorRequest is the error for a body that cannot be decoded.
type badMirrorRequest struct{ error }

// readMirrorRequest decodes the body of a request, which may be empty. If strict is true, it rejects unknown fields,
// because a misspelt "topics" would apply an action to the whole mirror.
func readMirrorRequest(r *http.Request, limit int64, into any, strict bool) error {
	decoder := json.NewDecoder(http.MaxBytesReader(nil, r.Body, limit))
	if strict {
		decoder.DisallowUnknownFields()
	}
	err := decoder.Decode(into)
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return badMirrorRequest{fmt.Errorf("the request has more than %d bytes", limit)}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return badMirrorRequest{fmt.Errorf("the request is not valid JSON for this route: %w", err)}
	}
	return nil
}

// mirrorRoute wraps the handler of a route about mirrors.
func (s *Server) mirrorRoute(serve func(*http.Request, Mirrors) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reads := r.Method == http.MethodGet || r.Method == http.MethodHead
		if !reads && r.Header.Get(api.MirrorHeader) != "yes" {
			writeText(w, http.StatusForbidden, "the header "+api.MirrorHeader+": yes is missing\n")
			return
		}
		mirrors := s.o.Mirrors()
		if mirrors == nil {
			writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), mirrorTimeout)
		defer cancel()
		result, err := serve(r.WithContext(ctx), mirrors)
		auditFailure(r, err)
		switch _, bad := errors.AsType[badMirrorRequest](err); {
		case bad:
			writeText(w, http.StatusBadRequest, err.Error()+"\n")
		case errors.Is(err, meta.ErrNotFound):
			writeText(w, http.StatusNotFound, err.Error()+"\n")
		case errors.Is(err, api.ErrMessagesNotCopied):
			writeText(w, http.StatusPreconditionFailed, err.Error()+"\n")
		default:
			writeResult(w, result, err)
		}
	})
}

// MirrorChecks examines the sources of mirrors, and compares them with this cluster. The methods that receive a request
// read this cluster with the permissions of its sender. All methods may be called concurrently.
type MirrorChecks interface {
	Check(r *http.Request, mirror api.MirrorCheckRequest) (*api.MirrorCheck, error)
	StartVerification(r *http.Request, mirror, topics string) (*api.Verification, error)
	PollVerification(ctx context.Context, id string) (*api.Verification, error)
	CancelVerification(id string) (*api.Verification, error)
}

func (s *Server) mirrorCheckRoutes(mux *authorizingMux) {
	checks := s.o.MirrorChecks
	route := func(pattern string, serve func(*http.Request) (any, error)) {
		mux.Handle(pattern, s.mirrorRoute(func(r *http.Request, _ Mirrors) (any, error) {
			result, err := serve(r)
			if err == nil {
				auditURL(r, nil) // only changes are logged
			}
			return result, err
		}))
	}
	mux.Handle("POST /v1/mirror-check", s.mirrorRoute(func(r *http.Request, _ Mirrors) (any, error) {
		var req api.MirrorCheckRequest
		if err := readMirrorRequest(r, maxMirrorRequest, &req, true); err != nil {
			return nil, err
		}
		// Even a check that fails has connected to the source.
		audit(r, fmt.Sprintf("check of the source %.1000s for mirror %.200q",
			req.Settings["bootstrap.servers"], req.Name))
		return checks.Check(r, req)
	}))
	route("POST /v1/mirror-verifications", func(r *http.Request) (any, error) {
		return checks.StartVerification(r, r.URL.Query().Get("mirror"), r.URL.Query().Get("topics"))
	})
	route("GET /v1/mirror-verifications/{id}", func(r *http.Request) (any, error) {
		return checks.PollVerification(r.Context(), r.PathValue("id"))
	})
	route("DELETE /v1/mirror-verifications/{id}", func(r *http.Request) (any, error) {
		return checks.CancelVerification(r.PathValue("id"))
	})
}
