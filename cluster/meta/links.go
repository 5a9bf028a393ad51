package meta

// Shovels and federation are defined by runtime parameters, as in RabbitMQ. A definition has no passwords, and travels
// to backups and mirrors. It runs only together with its LinkState, which never leaves the cluster. A restored cluster
// or a standby therefore takes no messages from the queues that the original still serves.

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// LinksLevel is the balsa.version that adds shovels and federation. Older brokers would not run the links that are
// assigned to them, and would put their passwords into backups.
const LinksLevel = 22

// The components of the definitions. They are keyed by virtual host and name.
const (
	ShovelComponent      = "shovel"
	UpstreamComponent    = "federation-upstream"
	UpstreamSetComponent = "federation-upstream-set"
)

// LinkComponents lists the components of the definitions.
var LinkComponents = []string{ShovelComponent, UpstreamComponent, UpstreamSetComponent}

// LinkHostsComponent lets the administrators of a team define links. The value lists the hosts that those may dial.
const LinkHostsComponent = "link-hosts"

// These components are keyed by the virtual host, component and name of a definition.
const (
	linkStateComponent    = "link-state"    // the value is a LinkState
	linkUserComponent     = "link-user"     // also keyed by LinkState.User, so that it is deleted with that user
	linkProgressComponent = "link-progress" // the value is a linkProgress
)

// LinkHostsKey returns the key of the hosts that the links of a team may dial.
func LinkHostsKey(vhost string) ParameterKey {
	return ParameterKey{Component: LinkHostsComponent, VHost: vhost, Name: "allowed"}
}

// DefinesLinks reports whether a parameter is a shovel, an upstream, a set of upstreams or a move.
func (k ParameterKey) DefinesLinks() bool {
	return slices.Contains(LinkComponents, k.Component) || k.Component == MoveComponent
}

// IsLinkState reports whether a parameter holds what only this cluster may know about a definition.
func (k ParameterKey) IsLinkState() bool {
	switch k.Component {
	case linkStateComponent, linkUserComponent, linkProgressComponent, moveQueueComponent, movePositionComponent:
		return true
	}
	return false
}

// HasLinks reports whether any parameter defines links.
func (p *Parameters) HasLinks() bool { return p != nil && p.links > 0 }

// LinkState is the part of a definition that belongs to one cluster.
type LinkState struct {
	// Digest is the LinkDigest of the definition. A state for any other definition is refused.
	Digest string `json:"digest"`
	// Version is a random text that changes with the definition. Start also changes when the links must restart.
	Version string `json:"version"`
	Start   string `json:"start"`
	Paused  bool   `json:"paused,omitempty"`
	// Passwords has the passwords of the definition's URIs, by their logins.
	Passwords map[string]string `json:"passwords,omitempty"`
	// Owner is the encoded identity with whose permissions the links run. User is set if that is a stored user.
	Owner json.RawMessage `json:"owner"`
	User  string          `json:"user,omitempty"`
}

// linkProgress counts the messages that a shovel has yet to move before it is deleted.
type linkProgress struct {
	Version string `json:"version"`
	Left    int64  `json:"left"`
}

// LinkDigest identifies the value of a definition.
func LinkDigest(value string) string {
	sum := sha256.Sum256([]byte(value))
	return hex.EncodeToString(sum[:16])
}

// linkKey returns the key of a record about the definition k.
func (k ParameterKey) linkKey(component, user string) ParameterKey {
	return ParameterKey{Component: component, VHost: k.VHost, User: user, Name: k.Component + " " + k.Name}
}

// linkDefinition is the inverse of linkKey.
func (k ParameterKey) linkDefinition() ParameterKey {
	component, name, _ := strings.Cut(k.Name, " ")
	return ParameterKey{Component: component, VHost: k.VHost, Name: name}
}

// Parameters returns the changes that store the state of a definition. They must stay in this order, and follow the
// definition itself.
func (s *LinkState) Parameters(definition ParameterKey) []Parameter {
	encoded, _ := json.Marshal(s) // cannot fail, because Owner is valid JSON
	changes := []Parameter{{definition.linkKey(linkStateComponent, ""), string(encoded)}}
	if s.User != "" {
		changes = append(changes, Parameter{definition.linkKey(linkUserComponent, s.User), `"` + s.Start + `"`})
	}
	return changes
}

// LinkState returns the state of a definition, or nil if this cluster has none. The result owned is false if the
// owner has been deleted.
func (p *Parameters) LinkState(definition ParameterKey) (s *LinkState, owned bool) {
	if json.Unmarshal([]byte(p.Get(definition.linkKey(linkStateComponent, ""))), &s) != nil || s == nil {
		return nil, false
	}
	return s, s.User == "" || p.Get(definition.linkKey(linkUserComponent, s.User)) != ""
}

// ShovelProgress returns the change that records how many messages a shovel has yet to move. With 0, the change deletes
// the shovel. It has no effect if the shovel has another version by then.
func ShovelProgress(shovel ParameterKey, version string, left int64) Parameter {
	encoded, _ := json.Marshal(linkProgress{version, left}) // cannot fail
	return Parameter{shovel.linkKey(linkProgressComponent, ""), string(encoded)}
}

// ShovelLeft returns the last result of ShovelProgress for the present version of a shovel.
func (p *Parameters) ShovelLeft(shovel ParameterKey) (left int64, known bool) {
	var progress linkProgress
	known = json.Unmarshal([]byte(p.Get(shovel.linkKey(linkProgressComponent, ""))), &progress) == nil
	return progress.Left, known
}

// change is set for a change from a command. It keeps the records about a link consistent with its definition.
func (p *Parameters) change(to Parameter) error {
	switch {
	case to.DefinesLinks() && to.Value != p.Get(to.ParameterKey):
		p.dropLinkState(to.ParameterKey)
		p.set(Parameter{ParameterKey: to.linkKey(linkProgressComponent, "")})

	case to.Component == linkStateComponent:
		// The definition's author must not inherit the owner and the passwords of a concurrent request.
		var state LinkState
		definition := to.linkDefinition()
		if json.Unmarshal([]byte(to.Value), &state) != nil || state.Digest != LinkDigest(p.Get(definition)) {
			return refuse(kerr.InvalidRequest, "%s '%s' was changed or deleted meanwhile; repeat the request",
				definition.Component, definition.Name)
		}
		p.dropLinkState(definition)

	case to.Component == linkProgressComponent:
		var progress linkProgress
		shovel := to.linkDefinition()
		state, _ := p.LinkState(shovel)
		isValid := json.Unmarshal([]byte(to.Value), &progress) == nil
		if !isValid || state == nil || state.Version != progress.Version {
			return nil
		}
		if progress.Left <= 0 {
			return p.change(Parameter{ParameterKey: shovel})
		}
	}
	p.set(to)
	return nil
}

func (p *Parameters) dropLinkState(definition ParameterKey) {
	if state, _ := p.LinkState(definition); state != nil {
		p.set(Parameter{ParameterKey: definition.linkKey(linkUserComponent, state.User)})
		p.set(Parameter{ParameterKey: definition.linkKey(linkStateComponent, "")})
	}
}
