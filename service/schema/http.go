package schema

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/rest"
	"github.com/balsa-broker/balsa/service/schema/topiclog"
)

var crossOrigin = http.NewCrossOriginProtection()

// call is a client's request. Its exported fields are sent to the leader of the topic if it makes a change.
type call struct {
	Method string        `json:"method"`
	Path   string        `json:"path"` // escaped, and without api.RegistryPath and the prefixes of call.address
	Query  string        `json:"query"`
	Body   []byte        `json:"body"`
	Client auth.Identity `json:"client"`
	VHost  string        `json:"vhost,omitempty"` // empty for the default virtual host

	share   string        // the shared topic that the path has named, if any
	request *rest.Request // set by match
}

func (c *call) match() (err error) {
	if c.request, err = rest.Match(c.Method, c.Path, c.Query); err == nil {
		c.request.Body = c.Body
	}
	return err
}

// route names the call in the audit log.
func (c *call) route() string {
	return c.request.Method + " " + api.RegistryPath + "/" + c.request.Path
}

// ServeHTTP serves the paths below api.RegistryPath. The request's context has the client's identity.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, err := s.receive(r)
	if err != nil {
		rest.Respond(w, nil, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	in, err := s.enter(ctx, c)
	if err != nil {
		rest.Respond(w, nil, err)
		return
	}
	in.serve(ctx, w, c)
}

func (s *instance) serve(ctx context.Context, w http.ResponseWriter, c *call) {
	// Each kind of request has its own slots, so that waiting for a leader or a parser delays no other kind.
	slots := s.slots[c.request.Kind]
	view := s.follower.Recent()
	shared := s.sharedTopic(view, c)
	known := shared == "" && s.suffices(view, c)
	if known {
		slots = s.slots[rest.Static]
	}
	if known && c.request.Parameter("format") != "" {
		slots = s.converting
	}
	if s.o.Acquire(ctx, slots) != nil {
		rest.Respond(w, nil, errors.New("too many requests are waiting"))
		return
	}
	release := sync.OnceFunc(func() { <-slots })
	defer release()
	var value any
	var err error
	switch {
	case known:
		value, err = s.run(ctx, s.session(view, c), c)
	case shared != "":
		value, err = s.answerShared(ctx, c, shared)
	default:
		value, err = s.answer(ctx, c)
	}
	if c.request.Kind != rest.Bulk {
		release() // The client may be slow to read.
	}
	rest.Respond(w, value, err)
}

func (s *Service) receive(r *http.Request) (*call, error) {
	c := &call{
		Method: r.Method, Path: strings.TrimPrefix(r.URL.EscapedPath(), api.RegistryPath), Query: r.URL.RawQuery,
		Client: auth.IdentityOfRequest(r),
	}
	// Schemas are the records of a topic, so reading them needs admission too.
	err := errors.Join(crossOrigin.Check(r), s.o.Guard.AdmitHTTP(r, c.Client, auth.Tools))
	if err != nil {
		return nil, registry.Forbidden.Errorf("%v", err)
	}
	if r.Body != nil {
		if c.Body, err = io.ReadAll(io.LimitReader(r.Body, rest.MaxBodyBytes+1)); err != nil {
			return nil, err
		}
	}
	if len(c.Body) > rest.MaxBodyBytes {
		return nil, registry.TooLarge.Errorf("The request is larger than the limit of %d MiB.", rest.MaxBodyBytes>>20)
	}
	if err := c.address(); err != nil {
		return nil, err
	}
	return c, c.match()
}

// suffices reports whether a view that may be outdated or nil gives the right answer to a call (rule G2).
func (s *instance) suffices(view *topiclog.View, c *call) bool {
	return c.request.Kind == rest.Static ||
		(c.request.Kind == rest.ByID && view != nil && c.request.Known(s.session(view, c)))
}

// answer runs a call on the current state. Only a call that turns out to change something goes on to the leader, so
// refusals and repeated registrations neither wait for other changes nor create the topic.
func (s *instance) answer(ctx context.Context, c *call) (any, error) {
	if c.request.Kind == rest.Cluster {
		return s.answerAboutCluster(ctx, c)
	}
	view, err := s.viewFor(ctx, c)
	if err != nil {
		return nil, err
	}
	session := s.session(view, c)
	value, err := s.run(ctx, session, c)
	if err != nil || len(session.Records) == 0 {
		return value, err
	}
	return s.forward(ctx, c)
}

// viewFor catches up. For an ID that is known, but not under the client's subject, that only rules out the same ID in
// another context. A registry without other contexts therefore serves the ID even if the leader does not respond.
func (s *instance) viewFor(ctx context.Context, c *call) (*topiclog.View, error) {
	recent := s.follower.Recent()
	if c.request.Kind != rest.ByID || recent == nil || len(recent.State.Contexts()) > 0 ||
		c.request.Find(s.session(recent, c)) == nil {
		return s.catchUp(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, knownIDTimeout)
	defer cancel()
	if view, err := s.catchUp(ctx); err == nil {
		return view, nil
	}
	return recent, nil
}

// session returns a session on a view. If the view is nil, the session can only check permissions.
func (s *instance) session(view *topiclog.View, c *call) *registry.Session {
	session := &registry.Session{Guard: s.o.Guard, Client: c.Client, VHost: s.vhost, Route: c.route()}
	if view != nil {
		session.State, session.ReadOnly = view.State, s.whyReadOnly(view.Topic)
		session.NoRoom = s.o.Node.CheckRoom()
	}
	return session
}

func (s *instance) run(ctx context.Context, session *registry.Session, c *call) (value any, err error) {
	err = session.Run(ctx, s.limiter, func() (err error) {
		value, err = c.request.Handle(session)
		return err
	})
	return value, err
}
