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
	// auditInterval is how often a repeated denial is logged. Clients retry, so most denials repeat.
	auditInterval = time.Minute
	// auditKinds limits the distinct denials that are tracked in an interval. Of any further denials, only the total
	// number is logged.
	auditKinds = 1000
	// auditName limits the logged length of a resource name. It exceeds the longest topic name.
	auditName = 500
	// auditAPI limits the logged length of an API name or path. The Kafka port accepts much longer paths than the HTTP
	// port.
	auditAPI = 200
)

// Authorize reports whether a client has all the permissions that a request needs. If not, it logs and returns the
// first missing one. api names the request, method or path. In dry-run mode, denials are logged but not enforced.
func (g *Guard) Authorize(id Identity, api string, rights ...Right) (refused Right, ok bool) {
	if !g.Checks(id) {
		return Right{}, true
	}
	q := g.evaluatorFor(id)
	for _, r := range rights {
		if !g.enforce(id, api, r, q.decide(r)) {
			return r, false
		}
	}
	return Right{}, true
}

// enforce logs a verdict if it is a denial, and reports whether the client may continue.
func (g *Guard) enforce(id Identity, api string, r Right, v verdict) bool {
	if v.allows() {
		return true
	}
	dryRun := g.lets(v)
	name := cmp.Or(v.target, r.resourceName())
	g.audit.denied(g.log, refusal{principal: id.Principal, host: id.Host, api: api, op: r.Operation, t: r.Type, name: name, dryRun: dryRun})
	return dryRun
}

// Check is Authorize for one resource that is named as in Kafka's protocol.
func (g *Guard) Check(id Identity, api string, op kmsg.ACLOperation, t kmsg.ACLResourceType, name string) bool {
	_, ok := g.Authorize(id, api, Right{Operation: op, Type: t, Name: name})
	return ok
}

// CheckAny is like Authorize, but any one of the permissions is enough. The last permission must be for the resource
// that the request names, and a denial is logged for that resource. A deny rule on it overrides the other permissions,
// unless the resource is the cluster.
func (g *Guard) CheckAny(id Identity, api string, rights ...Right) bool {
	if !g.Checks(id) {
		return true
	}
	q, last := g.evaluatorFor(id), rights[len(rights)-1]
	v := q.decide(last)
	if !v.allows() && (!v.denies() || last.Type == kmsg.ACLResourceTypeCluster) {
		if slices.ContainsFunc(rights[:len(rights)-1], func(r Right) bool { return q.decide(r).allows() }) {
			return true
		}
	}
	return g.enforce(id, api, last, v)
}

// Rules identifies one version of the ACLs, imported permissions and settings. Values can be compared with ==.
type Rules struct {
	acls       *meta.ACLs
	parameters *meta.Parameters
	features   uint64 // the feature level decides what a rule covers
	settings   *config.Broker
}

func rulesOf(img *meta.Image, settings *config.Broker) Rules {
	return Rules{img.ACLs, img.Parameters, img.Features.Epoch, settings}
}

// Rules returns the current Rules. A caller that caches a decision must authorize again when the result changes.
func (g *Guard) Rules() Rules { return rulesOf(g.o.Image(), g.o.Config()) }

// Metadata returns the metadata that the guard uses.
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
	login                bool // a failed authentication: api is the mechanism and name is the reason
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

// audit aggregates repeated denials. The first denial starts an interval, at whose end the counts are logged. mu guards
// the other fields.
type audit struct {
	mu sync.Mutex
	// repeats counts how often each denial was repeated in this interval. It is nil between intervals. The values are
	// pointers because assigning to an existing key would replace the key's cloned strings.
	repeats map[refusal]*int
	others  int // the number of denials that did not fit into repeats
}

func (a *audit) denied(log *slog.Logger, r refusal) {
	r.name, r.api = r.name[:min(len(r.name), auditName)], r.api[:min(len(r.api), auditAPI)]
	if a.isNew(log, r) {
		log.Warn("security", r.fields()...)
	}
}

// isNew counts a denial and reports whether it is the first of its kind in this interval.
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
	r.name, r.api = strings.Clone(r.name), strings.Clone(r.api) // they may alias a request buffer that is reused
	a.repeats[r] = new(int)
	return true
}

// finish ends the interval and logs the repeat counts.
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
