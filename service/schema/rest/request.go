// Package rest translates Confluent's REST API into the methods of a registry.Session. It does not know where the
// session's state comes from, or where its records go.
package rest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// MaxBodyBytes limits a request. It has room for the escapes in a schema of the largest size.
const MaxBodyBytes = 3 << 20

// Request is a request that matches a route.
type Request struct {
	*Route
	Body []byte

	context string            // from the prefix /contexts/NAME, or the default context
	scoped  bool              // the path has that prefix
	path    map[string]string // the values of the route's wildcards
	query   url.Values
}

// Match finds the route of a request. The path is escaped, and relative to the root of the registry.
func Match(method, path, query string) (*Request, error) {
	r := new(Request)
	r.query, _ = url.ParseQuery(query) // Malformed parameters are ignored, like unknown ones.
	segments := strings.Split(strings.Trim(path, "/"), "/")
	for i, escaped := range segments {
		var err error
		if segments[i], err = url.PathUnescape(escaped); err != nil {
			return nil, registry.Code(http.StatusBadRequest).Errorf("Invalid path: %v", err)
		}
	}
	if len(segments) > 2 && segments[0] == "contexts" {
		r.context, r.scoped = contextName(segments[1]), true
		segments = segments[2:]
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}
	status := http.StatusNotFound
	for i := range Routes {
		r.Route = &Routes[i]
		if values, ok := r.match(segments); ok {
			if r.Method == method {
				r.path = values
				return r, nil
			}
			status = http.StatusMethodNotAllowed
		}
	}
	return nil, registry.Code(status).Errorf("HTTP %d %s", status, http.StatusText(status))
}

// contextName accepts "eu", ".eu" and ":.eu:".
func contextName(s string) string {
	return store.ParseSubject(":."+strings.TrimPrefix(strings.Trim(s, ":"), "."), "").Context
}

// Parameter returns a parameter of the URL.
func (r *Request) Parameter(name string) string { return r.query.Get(name) }

func (r *Request) flag(name string) bool { return strings.EqualFold(r.query.Get(name), "true") }

// scope returns the subject in the path, or else the context.
func (r *Request) scope() store.Subject { return store.ParseSubject(r.path["subject"], r.context) }

// Subject returns the subject that the request names in its path or in the parameter subject. Its name may be empty.
func (r *Request) Subject() store.Subject {
	return store.ParseSubject(cmp.Or(r.path["subject"], r.query.Get("subject")), r.context)
}

// subject returns the subject in the path, or the one for which it is an alias.
func (r *Request) subject(s *registry.Session) store.Subject { return s.Unalias(r.scope()) }

// hint returns the subject for which a client wants an ID.
func (r *Request) hint(s *registry.Session) store.Subject {
	return s.Unalias(store.ParseSubject(r.query.Get("subject"), r.context))
}

func (r *Request) version() (int32, error) {
	text := strings.TrimSpace(r.path["version"])
	if strings.EqualFold(text, "latest") {
		return registry.Latest, nil
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || (n < 1 && n != registry.Latest) {
		return 0, registry.InvalidVersion.Errorf("The version %.40q is neither a positive number nor \"latest\".", text)
	}
	return int32(n), nil
}

func (r *Request) ref() (frame.Ref, error) {
	if id, err := strconv.ParseInt(r.path["id"], 10, 32); err == nil {
		return frame.Ref{ID: int32(id)}, nil
	}
	if guid, err := uuid.Parse(r.path["guid"]); err == nil && guid != uuid.Nil {
		return frame.Ref{GUID: guid}, nil
	}
	return frame.Ref{}, registry.SchemaNotFound.Errorf("Schema %.40q not found", r.path["id"]+r.path["guid"])
}

// filter reads the parameters of a listing. With everywhere, a request that names no context selects all of them.
func (r *Request) filter(everywhere bool) registry.Filter {
	prefix := r.query.Get("subjectPrefix")
	f := registry.Filter{
		Prefix:  store.ParseSubject(prefix, r.context),
		Deleted: r.flag("deleted"), DeletedOnly: r.flag("deletedOnly"), LatestOnly: r.flag("latestOnly"),
	}
	if name, wildcard := strings.CutPrefix(prefix, ":*:"); wildcard || (everywhere && !r.query.Has("subjectPrefix")) {
		f.Prefix.Name = name
		if !r.scoped {
			f.Prefix.Context = registry.AnyContext
		}
	}
	return f
}

// page applies the parameters offset and limit. The result is never nil.
func page[T any](r *Request, list []T) []T {
	offset, _ := strconv.Atoi(r.query.Get("offset"))
	list = list[min(max(offset, 0), len(list)):]
	if limit, _ := strconv.Atoi(r.query.Get("limit")); limit > 0 {
		list = list[:min(limit, len(list))]
	}
	if list == nil {
		return []T{}
	}
	return list
}

// decode reads the body as JSON, whatever its media type is.
func (r *Request) decode(v any) error {
	body := bytes.TrimPrefix(r.Body, []byte("\ufeff"))
	if store.HasTooManyValues(body) {
		return registry.TooLarge.Errorf("The request has more than %d JSON values.", store.MaxValues)
	}
	err := json.Unmarshal(body, v)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if strings.HasSuffix(wrong.Field, "schema") {
			return registry.Code(http.StatusBadRequest).Errorf(`"schema" must be a string with the text of the schema.`)
		}
		return registry.Code(http.StatusBadRequest).Errorf("The request has an unexpected %s at byte %d.",
			wrong.Value, wrong.Offset)
	}
	if err != nil {
		return registry.Code(http.StatusBadRequest).Errorf("The request is not valid JSON: %v", err)
	}
	return nil
}

func (r *Request) submission() (in registry.Submission, err error) {
	err = r.decode(&in)
	in.Normalize = r.flag("normalize")
	return in, err
}
