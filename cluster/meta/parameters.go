package meta

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// Limits of the runtime parameters of a cluster.
const (
	MaxParameters     = 200_000
	MaxParameterBytes = 64 << 20 // of all keys and values together
)

// ParameterKey identifies a runtime parameter: a small value that RabbitMQ's management API attaches to the cluster,
// to a virtual host or to a user. A parameter is deleted with the virtual host or the user that its key names.
type ParameterKey struct {
	Component   string // the kind of parameter, which defines the meaning of the value
	VHost, User string // either may be empty
	Name        string
}

// Parameter is a runtime parameter with its value, which is JSON.
type Parameter struct {
	ParameterKey
	Value string
}

func (p Parameter) size() int {
	return len(p.Component) + len(p.VHost) + len(p.User) + len(p.Name) + len(p.Value)
}

// Parameters are the runtime parameters of a cluster. They are immutable, and nil if there are none.
type Parameters struct {
	values     persistent.Map[ParameterKey, string]
	bytes      int // the sum of Parameter.size
	ownFactors int // the number of parameters in ownFactorComponent
	offers     int // the same for offerComponent
	links      int // the same for those that define links
	tally      tally
}

// fork returns a copy that may be changed.
func (p *Parameters) fork() *Parameters {
	if p == nil {
		return &Parameters{}
	}
	return &Parameters{p.values.Fork(), p.bytes, p.ownFactors, p.offers, p.links, p.tally.fork()}
}

// set sets a parameter, or deletes it if its value is empty. The parameters must not have been published.
func (p *Parameters) set(to Parameter) {
	if old := p.values.Get(to.ParameterKey); old != "" {
		p.count(Parameter{to.ParameterKey, old}, -1)
	}
	if to.Value == "" {
		p.values.Delete(to.ParameterKey)
		return
	}
	p.values.Set(to.ParameterKey, to.Value)
	p.count(to, +1)
}

func (p *Parameters) count(one Parameter, by int) {
	p.bytes += by * one.size()
	p.tally.add(one.team(), one.size(), by)
	switch one.Component {
	case ownFactorComponent:
		p.ownFactors += by
	case offerComponent:
		p.offers += by
	case ShovelComponent, UpstreamComponent, UpstreamSetComponent, MoveComponent:
		p.links += by
	}
}

func (p *Parameters) orNil() *Parameters {
	if p.values.Len() == 0 {
		return nil
	}
	return p
}

// Get returns the value of a parameter, or "" if it is not set.
func (p *Parameters) Get(key ParameterKey) string {
	if p == nil {
		return ""
	}
	return p.values.Get(key)
}

// Of lists the parameters of a component, ordered by virtual host, user and name.
func (p *Parameters) Of(component string) []Parameter {
	return p.list(func(key ParameterKey) bool { return key.Component == component })
}

// All lists all parameters in the order of their keys.
func (p *Parameters) All() []Parameter { return p.list(func(ParameterKey) bool { return true }) }

func (p *Parameters) list(keep func(ParameterKey) bool) (list []Parameter) {
	if p == nil {
		return nil
	}
	for key, value := range p.values.All() {
		if keep(key) {
			list = append(list, Parameter{key, value})
		}
	}
	slices.SortFunc(list, compareParameters)
	return list
}

// without returns the parameters that remain when some are deleted.
func (p *Parameters) without(deleted func(ParameterKey) bool) *Parameters {
	list := p.list(deleted)
	if len(list) == 0 {
		return p
	}
	next := p.fork()
	for _, parameter := range list {
		next.set(Parameter{ParameterKey: parameter.ParameterKey})
	}
	return next.orNil()
}

func compareParameters(a, b Parameter) int {
	return cmp.Or(
		strings.Compare(a.Component, b.Component), strings.Compare(a.VHost, b.VHost),
		strings.Compare(a.User, b.User), strings.Compare(a.Name, b.Name),
	)
}

// SetParameters sets runtime parameters, all or none. An empty value deletes a parameter. It needs TrustLevel.
type SetParameters struct{ Changes []Parameter }

func (SetParameters) kind() kind { return kindSetParameters }

func (c SetParameters) encode(w *writer) { w.parameters(c.Changes) }

func (c SetParameters) apply(e *edit) (any, error) {
	img := e.img
	if err := img.NeedsLevel(TrustLevel, "Runtime parameters"); err != nil {
		return nil, err
	}
	next := img.Parameters.fork()
	for _, p := range c.Changes {
		if p.Value != "" {
			if err := img.checkParameter(p); err != nil {
				return nil, err
			}
		}
		if err := next.change(p); err != nil {
			return nil, err
		}
	}
	if err := img.checkRoomForParameters(next, c.Changes); err != nil {
		return nil, err
	}
	img.Parameters = next.orNil()
	e.dropRoles(c.Changes)
	return nil, nil
}

func (i *Image) checkParameter(p Parameter) error {
	switch {
	case p.Component == "" || max(len(p.Component), len(p.Name)) > maxStringLength || len(p.Value) > MaxArguments:
		return refuse(kerr.InvalidRequest, "a parameter has a name of at most %d bytes and a value of at most %d bytes",
			maxStringLength, MaxArguments)
	case p.VHost != "" && !i.HasVHost(p.VHost):
		return refuse(kerr.ResourceNotFound, "there is no vhost '%s'", p.VHost)
	case p.User != "" && (i.Users == nil || i.Users.ByName.Get(p.User) == nil):
		return refuse(kerr.ResourceNotFound, "there is no user '%s'", p.User)
	}
	return i.checkTeamLimit(p)
}

// parameters writes the number of parameters, and then the component, virtual host, user, name and value of each.
func (w *writer) parameters(list []Parameter) {
	w.uvarint(uint64(len(list)))
	for _, p := range list {
		for _, s := range []string{p.Component, p.VHost, p.User, p.Name, p.Value} {
			w.string(s)
		}
	}
}

func (r *reader) parameters() []Parameter {
	return readList(r, 5, func() Parameter {
		return Parameter{ParameterKey{r.string(), r.string(), r.string(), r.string()}, r.string()}
	})
}

// allParameters writes the parameters of an image in the order of their keys.
func (w *writer) allParameters(p *Parameters) {
	w.parameters(p.All())
}

func (r *reader) allParameters() *Parameters {
	list := r.parameters()
	all := &Parameters{}
	for i, p := range list {
		if p.Value == "" || (i > 0 && compareParameters(list[i-1], p) >= 0) {
			r.fail("parameters")
		}
		all.set(p)
	}
	return all.orNil()
}
