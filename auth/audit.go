package auth

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

const (
	// auditInterval is how often a refusal that repeats is logged, because clients retry.
	auditInterval = time.Minute
	// auditKinds bounds the refusals that are counted one by one. More of them are logged once each interval, together.
	auditKinds = 1000
	// auditName is how much of a resource's name is logged. It is more than the name of a topic may have.
	auditName = 500
	// auditAPI is how much of a path is logged. The Kafka port takes far longer ones than the HTTP port.
	auditAPI = 200
)

// Authorize reports whether a client has all permissions that a request needs. If it does not, the first missing one is returned and
// logged. api is the name of the request, method or path. In the authorizer's dry run refusals are logged, and the client may continue.
func (g *Guard) Authorize(id Identity, api string, rights ...Right) (refused Right, ok bool) {
	if !g.Checks(id) {
		return Right{}, true
	}
	q := g.inquire(id)
	for _, r := range rights {
		if !g.enforce(id, api, r, q.decide(r)) {
			return r, false
		}
	}
	return Right{}, true
}

// enforce logs a verdict if it is a refusal, and reports whether the client may continue.
func (g *Guard) enforce(id Identity, api string, r Right, v verdict) bool {
	if v.allows() {
		return true
	}
	_, dryRun := g.o.Config().Authorizer()
	name := cmp.Or(v.target, r.resourceName())
	g.audit.denied(g.log, refusal{principal: id.Principal, host: id.Host, api: api, op: r.Operation, t: r.Type, name: name, dryRun: dryRun})
	return dryRun
}

// Check is Authorize for one resource that is named as in Kafka's protocol.
func (g *Guard) Check(id Identity, api string, op kmsg.ACLOperation, t kmsg.ACLResourceType, name string) bool {
	_, ok := g.Authorize(id, api, Right{Operation: op, Type: t, Name: name})
	return ok
}

// CheckAny is Authorize for a request that any of several permissions allows. The last one is about the resource that the request
// names: a rule that denies it wins over the others, and a refusal is logged with it.
func (g *Guard) CheckAny(id Identity, api string, rights ...Right) bool {
	if !g.Checks(id) {
		return true
	}
	q, last := g.inquire(id), rights[len(rights)-1]
	v := q.decide(last)
	if !v.allows() && (!v.denies() || last.Type == kmsg.ACLResourceTypeCluster) {
		if slices.ContainsFunc(rights[:len(rights)-1], func(r Right) bool { return q.decide(r).allows() }) {
			return true
		}
	}
	return g.enforce(id, api, last, v)
}

// Checks says whether the rights of a client count at all: there is an authorizer, and the client is no super user. It is true in the dry run.
func (g *Guard) Checks(id Identity) bool {
	on, _ := g.o.Config().Authorizer()
	return on && !g.super(id)
}

// Rules are what rights depend on: the ACLs and the settings in force. They can be compared.
type Rules struct {
	acls     *meta.ACLs
	settings *config.Broker
}

// Rules returns the rules in force. Whoever remembers that a client may do something asks again when they are others.
func (g *Guard) Rules() Rules { return Rules{g.o.Image().ACLs, g.o.Config()} }

// Metadata returns the metadata on which the guard decides.
func (g *Guard) Metadata() *meta.Image { return g.o.Image() }

// Changed writes the audit line for a change that a client made.
func (g *Guard) Changed(id Identity, api, what string) {
	g.log.Info("security", "audit", "change", "user", id.Principal, "host", id.Host, "api", api, "what", what)
}

type refusal struct {
	principal, host, api string
	op                   kmsg.ACLOperation
	t                    kmsg.ACLResourceType
	name                 string
	dryRun               bool
	login                bool // a login that failed: api is the mechanism, and name the reason
}

func (r refusal) fields() []any {
	if r.login {
		return []any{"audit", "login", "user", r.principal, "host", r.host, "mechanism", r.api, "err", r.name}
	}
	f := []any{"audit", "denied", "user", r.principal, "host", r.host, "api", r.api, "operation", r.op.String(), "resource", fmt.Sprintf("%s %s", r.t, r.name)}
	if r.dryRun {
		f = append(f, "dry run", true)
	}
	return f
}

// audit gathers refusals that repeat. The first one begins an interval, at whose end the numbers are logged.
type audit struct {
	mu      sync.Mutex
	repeats map[refusal]*int // in this interval; nil: the next refusal begins one. Assigning to a known key would replace its strings
	others  int              // refusals beyond auditKinds
}

func (a *audit) denied(log *slog.Logger, r refusal) {
	r.name, r.api = r.name[:min(len(r.name), auditName)], r.api[:min(len(r.api), auditAPI)]
	if a.isNew(log, r) {
		log.Warn("security", r.fields()...)
	}
}

// isNew counts a refusal, and says whether it is the first of its kind in this interval.
func (a *audit) isNew(log *slog.Logger, r refusal) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.repeats == nil {
		a.repeats = map[refusal]*int{}
		time.AfterFunc(auditInterval, func() { a.finish(log) })
	}
	if n := a.repeats[r]; n != nil {
		*n++
		return false
	}
	if len(a.repeats) >= auditKinds {
		a.others++
		return false
	}
	r.name, r.api = strings.Clone(r.name), strings.Clone(r.api) // they may be parts of the request, whose memory is used again
	a.repeats[r] = new(int)
	return true
}

// finish logs how often refusals were repeated.
func (a *audit) finish(log *slog.Logger) {
	a.mu.Lock()
	repeats, others := a.repeats, a.others
	a.repeats, a.others = nil, 0
	a.mu.Unlock()
	for r, n := range repeats {
		if *n > 0 {
			log.Warn("security", append(r.fields(), "again", *n)...)
		}
	}
	if others > 0 {
		log.Warn("security", "audit", "denied", "others", others)
	}
}
