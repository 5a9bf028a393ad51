package rest

import (
	"context"
	"net/http/httptest"
	"strings"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/parser"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// memory is a registry whose topic is a slice, in which compaction leaves records without a key.
type memory struct {
	t     testkit.T
	log   []store.Record
	state *store.State
	twins registry.Twins
	guard *auth.Guard
}

func newMemory(t testkit.T) *memory { return &memory{t: t, state: new(store.State)} }

func (m *memory) append(records ...store.Record) {
	m.state = m.state.Fork()
	for _, r := range records {
		m.state.Apply(store.Entry{Record: r, Offset: int64(len(m.log))})
		m.log = append(m.log, r)
	}
}

// foreign appends a record of another registry. The empty value is a tombstone.
func (m *memory) foreign(key, value string) {
	m.append(store.Record{Key: []byte(key), Value: append([]byte(nil), value...)})
}

// compact removes the outdated records and the tombstones before an offset, and replays the rest.
func (m *memory) compact(end int) {
	seen := map[string]bool{}
	for i := end - 1; i >= 0; i-- {
		key := string(m.log[i].Key)
		if seen[key] || m.log[i].Value == nil {
			m.log[i] = store.Record{}
		}
		seen[key] = true
	}
	m.state, m.twins = new(store.State), registry.Twins{}
	for offset, r := range m.log {
		if r.Key != nil {
			m.state.Apply(store.Entry{Record: r, Offset: int64(offset)})
		}
	}
}

// do runs a request such as "GET /subjects", and returns the body of the response.
func (m *memory) do(request, body string) string {
	method, target, _ := strings.Cut(request, " ")
	path, query, _ := strings.Cut(target, "?")
	var value any
	r, err := Match(method, path, query)
	if err == nil && r.Kind != Cluster {
		r.Body = []byte(body)
		s := &registry.Session{State: m.state, Twins: &m.twins, Guard: m.guard, Client: auth.Identity{Principal: auth.Anonymous}}
		err = s.Run(context.Background(), registry.NewLimiter(), func() (err error) {
			value, err = r.Handle(s)
			return err
		})
		if err == nil {
			m.append(s.Records...)
		}
	}
	w := httptest.NewRecorder()
	Respond(w, value, err)
	if strings.Contains(w.Body.String(), "cannot be processed") {
		m.t.Fatalf("%s %s has panicked: %s", request, body, w.Body)
	}
	return w.Body.String()
}

func (m *memory) expect(request, body, want string) {
	m.t.Helper()
	if got := m.do(request, body); !strings.Contains(got, want) {
		m.t.Fatalf("%s %.300s:\n got %.1000s\nwant %s", request, body, got, want)
	}
}

func (m *memory) register(subject, body, want string) {
	m.t.Helper()
	m.expect("POST /subjects/"+subject+"/versions", body, want)
}

// schema returns the body of a request with further members.
func schema(text string, members ...string) string {
	return "{" + strings.Join(append(members, `"schema":`+string(store.Encode(text))), ",") + "}"
}

func record(name string, fields ...string) string {
	return `{"type":"record","name":"` + name + `","fields":[` + strings.Join(fields, ",") + `]}`
}

func field(name, typ string) string { return `{"name":"` + name + `","type":"` + typ + `"}` }

// refers returns the member for references to subjects that are named after their types.
func refers(version int32, names ...string) string {
	var refs []parser.Reference
	for _, name := range names {
		refs = append(refs, parser.Reference{Name: name, Subject: name, Version: version})
	}
	return `"references":` + string(store.Encode(refs))
}
