package link

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// plan has the links that the metadata defines. It is immutable, and the same on every broker.
type plan map[api.LinkID]*spec

// spec is all that a link needs in order to run. It is immutable.
type spec struct {
	id api.LinkID
	// version changes whenever the link must restart.
	version string
	standing

	from           definition.Source
	to             definition.Destination
	reconnectDelay time.Duration
	deleteAfter    int64
	cluster        string               // the name of this cluster
	subscription   *subscription        // nil unless the source is an exchange
	upstream       *definition.Upstream // nil for a shovel
	queue          *meta.Topic          // nil unless it is a federated queue
	move           *moved               // nil unless it belongs to a move
}

// standing says whether the links of a definition run, and for whom.
type standing struct {
	// idle is the state of a link that must not run, or "". A link that is only paused may still connect to clean up.
	idle, reason string
	mayConnect   bool

	owner  auth.Identity
	stored meta.LinkState
}

func refused(format string, args ...any) standing {
	return standing{idle: api.LinkError, reason: fmt.Sprintf(format, args...)}
}

// entry is a parsed definition. Its Definition is nil if this version cannot parse it.
type entry struct {
	*definition.Definition
	standing
	source string // the parameters from which it was derived
}

// planner computes plans. It parses a definition again only when that has changed.
type planner struct {
	mu         sync.Mutex // guards the fields below
	version    uint64     // of the image of last
	last       plan
	parameters *meta.Parameters
	entries    map[meta.ParameterKey]*entry
	moved      map[meta.ParameterKey][]meta.MovedQueue
	policies   *meta.Policies
	federated  map[string]bool // the result of FederatedVHosts for policies
}

// plan returns the plan for an image, or for a newer one.
func (p *planner) plan(img *meta.Image) plan {
	p.mu.Lock()
	defer p.mu.Unlock()
	if img.Version <= p.version {
		return p.last
	}

	if img.Parameters != p.parameters {
		p.parameters, p.entries = img.Parameters, readEntries(img, p.entries)
		p.moved = img.Parameters.MovedQueues()
	}
	if img.Policies != p.policies {
		p.policies, p.federated = img.Policies, img.Policies.FederatedVHosts()
	}

	links := plan{}
	for key, e := range p.entries {
		switch key.Component {
		case meta.ShovelComponent:
			links.add(shovelSpec(img, key, e))
		case meta.MoveComponent:
			addMove(links, img, key, e, p.moved[key])
		}
	}
	if len(p.federated) > 0 {
		addFederation(links, img, p.entries, p.federated)
	}
	p.version, p.last = img.Version, links
	return links
}

func (p plan) add(link *spec) {
	link.version = strings.Join([]string{link.version, link.stored.Start, link.reason, link.cluster}, "\x00")
	p[link.id] = link
}

// readEntries parses the definitions of an image, except for the unchanged ones among before.
func readEntries(img *meta.Image, before map[meta.ParameterKey]*entry) map[meta.ParameterKey]*entry {
	if !img.Parameters.HasLinks() {
		return nil
	}
	entries := map[meta.ParameterKey]*entry{}
	for _, component := range append([]string{meta.MoveComponent}, meta.LinkComponents...) {
		for _, p := range img.Parameters.Of(component) {
			state, owned := img.Parameters.LinkState(p.ParameterKey)
			source := fmt.Sprint(p.Value, owned, img.Parameters.Get(meta.LinkHostsKey(p.VHost)))
			if state != nil {
				source += state.Start
			}

			e := before[p.ParameterKey]
			if e == nil || e.source != source {
				e = readEntry(img, p, state, owned)
				e.source = source
			}
			entries[p.ParameterKey] = e
		}
	}
	return entries
}

// readEntry parses a definition, and decides whether its links run. The state is nil if this cluster has none.
func readEntry(img *meta.Image, p meta.Parameter, state *meta.LinkState, owned bool) *entry {
	e := &entry{}
	if state != nil {
		e.stored = *state
		e.owner = ownerOf(state)
	}
	parsed, err := definition.Parse(p.Component, []byte(p.Value), definition.Options{Passwords: e.stored.Passwords})
	if err != nil {
		e.standing = refused("this version cannot run it: %v", err)
		return e
	}
	e.Definition = parsed

	e.idle = api.LinkPaused
	notAllowed := checkReach(img, e.owner, parsed)
	switch {
	case len(parsed.Missing) > 0:
		e.reason = missingPasswords(parsed).Error()
	case state == nil:
		e.reason = "it was copied from a backup or another cluster, where it may still run; resume it to run it here"
	case !owned:
		e.idle, e.reason = api.LinkError, "its owner was deleted; resume it to become its owner"
	case notAllowed != nil:
		e.idle, e.reason = api.LinkError, notAllowed.Error()
	case state.Paused:
		e.reason, e.mayConnect = "it was paused", true
	default:
		e.idle, e.mayConnect = "", true
	}
	return e
}

func ownerOf(state *meta.LinkState) (owner auth.Identity) {
	_ = json.Unmarshal(state.Owner, &owner) // cannot fail, because this package has encoded it
	return owner
}

func missingPasswords(d *definition.Definition) error {
	return errors.New("this cluster does not have the password of " + d.Missing[0] +
		"; set the definition with the password in place of " + definition.Hidden)
}

func shovelSpec(img *meta.Image, key meta.ParameterKey, e *entry) *spec {
	link := &spec{
		id:       api.LinkID{VHost: key.VHost, Kind: api.LinkShovel, Name: key.Name},
		standing: e.standing, cluster: img.ClusterName(),
	}
	if e.Definition == nil {
		return link
	}

	s := e.Shovel
	link.from, link.to = s.From, s.To
	link.reconnectDelay, link.deleteAfter = s.ReconnectDelay, s.DeleteAfter
	if s.From.Exchange != nil {
		link.subscription = &subscription{
			exchange: *s.From.Exchange, arguments: s.From.QueueArguments,
			queue: subscriptionQueue("shovel: " + key.Name + " -> " + link.cluster + ":" + key.VHost),
		}
	}
	return link
}
