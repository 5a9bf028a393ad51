// Package authtest sets the permissions of a test's clients.
package authtest

import (
	"cmp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

// Rights holds the ACLs of User:ANONYMOUS. The authorizer is off until Only is called.
type Rights struct {
	image   atomic.Pointer[meta.Image] // with the ACLs
	checked atomic.Bool
	over    atomic.Pointer[func() *meta.Image]
}

// Over makes the guard resolve names against the topics and queues in a broker's metadata. Otherwise the guard treats
// every name as a separate resource.
func (r *Rights) Over(metadata func() *meta.Image) { r.over.Store(&metadata) }

// Guard returns a guard that enforces these ACLs.
func (r *Rights) Guard(t testing.TB) *auth.Guard {
	t.Helper()
	open, none := config.Default(), meta.NewImage()
	checks, err := config.NewBroker(map[string]string{"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
	if err != nil {
		t.Fatal(err)
	}
	return auth.New(auth.Options{
		Config: func() *config.Broker {
			if r.checked.Load() {
				return checks
			}
			return open
		},
		Image: func() *meta.Image {
			img := cmp.Or(r.image.Load(), none)
			if metadata := r.over.Load(); metadata != nil {
				both := *(*metadata)()
				both.ACLs = img.ACLs
				return &both
			}
			return img
		},
	})
}

// Only replaces the clients' ACLs. Each is an operation, a resource type and a name, as in "write topic orders". A
// trailing * makes the name a prefix, and a leading "deny " makes it a deny rule. The types queue and exchange refer
// to the default virtual host, and "all vhost shop" covers another one.
func (r *Rights) Only(t testing.TB, rights ...string) {
	t.Helper()
	var rules []meta.ACL
	for _, text := range rights {
		text, denies := strings.CutPrefix(text, "deny ")
		f := strings.Fields(text)
		op, err := kmsg.ParseACLOperation(f[0])
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, meta.ACL{
			ACLResource: resource(t, f[1], f[2]),
			Principal:   auth.Anonymous, Host: "*", Operation: op, Allow: !denies,
		})
	}
	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.ClosedLevel}}
	img, _, err := meta.Apply(img, 1, meta.SetACLs{Add: rules})
	if err != nil {
		t.Fatal(err)
	}
	r.image.Store(img)
	r.checked.Store(true)
}

func resource(t testing.TB, kind, pattern string) meta.ACLResource {
	t.Helper()
	name, prefixed := strings.CutSuffix(pattern, "*")
	if name == "" {
		name, prefixed = "*", false
	}
	switch scope := meta.ScopeKind(kind); scope {
	case meta.ScopeVHost:
		return meta.WholeVHost(name).Resource()
	case meta.ScopeQueue, meta.ScopeExchange:
		return meta.Scope{Kind: scope, VHost: meta.DefaultVHost, Name: name, Prefixed: prefixed}.Resource()
	}
	resourceType, err := kmsg.ParseACLResourceType(kind)
	if err != nil {
		t.Fatal(err)
	}
	return meta.ACLResource{Type: resourceType, Name: name, Prefixed: prefixed}
}

// Everything turns the authorizer off.
func (r *Rights) Everything() { r.checked.Store(false) }
