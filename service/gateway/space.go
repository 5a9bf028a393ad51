package gateway

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Space translates between the names that the clients of a virtual host use and the stored names. A front end says
// which of its fields are names, and does not know how they are translated. All other methods of the gateway accept
// and return stored names. Translating grants nothing: permissions are checked on the stored names.
//
// The zero value is the space of the default virtual host, in which both names are the same.
type Space struct {
	vhost  string // empty for the default virtual host
	prefix string // of its qualified names
	image  func() *meta.Image
}

// SpaceOf returns the space of a virtual host.
func (g *Gateway) SpaceOf(vhost string) Space {
	if vhost == meta.DefaultVHost {
		return Space{}
	}
	return Space{vhost: vhost, prefix: meta.Qualify(vhost, ""), image: g.o.Image}
}

// Space returns the space of the client's home.
func (s *Session) Space() Space { return s.space }

// SpaceFor is Space for a protocol whose requests have a client ID. A client that is no member of a team can enter one
// with a qualified ID, such as @shop@console. It keeps its own permissions.
func (s *Session) SpaceFor(clientID string) Space {
	if s.space.IsTeam() {
		return s.space
	}
	return s.g.SpaceOf(meta.QualifierOf(clientID))
}

// IsTeam reports whether names need a translation.
func (s Space) IsTeam() bool { return s.vhost != "" }

// VHost returns the virtual host.
func (s Space) VHost() string {
	if !s.IsTeam() {
		return meta.DefaultVHost
	}
	return s.vhost
}

// Name returns the stored name of a group, a transactional ID or a user. An empty name stays empty, and therefore
// invalid.
func (s Space) Name(name string) string {
	if name == "" {
		return ""
	}
	return s.prefix + name
}

// LocalName is the inverse of Name. It returns false for a name of another space, which the client must not see.
func (s Space) LocalName(stored string) (string, bool) {
	if stored == "" {
		return "", true
	}
	return strings.CutPrefix(stored, s.prefix)
}

// Topic returns the stored name of a topic, which need not exist.
func (s Space) Topic(name string) string {
	if !s.IsTeam() || name == "" {
		return name
	}
	return s.image().StoredTopicName(s.vhost, name)
}

// LocalTopic is LocalName for a topic.
func (s Space) LocalTopic(stored string) (string, bool) {
	if !s.IsTeam() || stored == "" {
		return stored, true
	}
	return s.image().LocalTopicName(s.vhost, stored)
}

// Shows reports whether the space has a name for a topic.
func (s Space) Shows(t *meta.Topic) bool {
	if !s.IsTeam() {
		return true
	}
	if t.VHost() != s.vhost {
		return s.image().SharedAs(t, s.vhost) != ""
	}
	_, ok := s.LocalTopic(t.Name)
	return ok
}

// CheckOwner refuses a topic, which may be nil, unless it may be changed from this space.
func (s Space) CheckOwner(t *meta.Topic) error {
	if !s.IsTeam() || t == nil || t.VHost() == s.vhost {
		return nil
	}
	return refuse(kerr.PolicyViolation,
		"the topic belongs to vhost '%s', and can only be read here; balsa topic unshare ends the share", t.VHost())
}

// Fixed returns the space as it is now. It keeps the names of topics that are deleted later.
func (s Space) Fixed() Space {
	if s.IsTeam() {
		img := s.image()
		s.image = func() *meta.Image { return img }
	}
	return s
}

// ACL returns the stored form of a rule.
func (s Space) ACL(a meta.ACL) meta.ACL { return a.Qualified(s.VHost()) }

// LocalACL is LocalName for a rule.
func (s Space) LocalACL(stored meta.ACL) (meta.ACL, bool) {
	if !s.IsTeam() {
		return stored, true
	}
	return stored.Local(), stored.Team() == s.vhost
}

// ACLs returns the rules of an image that the space shows, under its names, or nil.
func (s Space) ACLs(img *meta.Image) *meta.ACLs {
	if !s.IsTeam() {
		return img.ACLs
	}
	return img.ACLs.OfTeam(s.vhost)
}

// Text removes the qualifiers from a message for the client.
func (s Space) Text(message string) string {
	if !s.IsTeam() {
		return message
	}
	return strings.ReplaceAll(message, s.prefix, "")
}
