package meta

import (
	"iter"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/config"
)

// A virtual host is also the space of a team. The topics, groups, transactional IDs and users that belong to it are
// stored under qualified names:
//
//	@VHOST@NAME
//
// VHOST is escaped as in a URL's query. The names of the default virtual host have no qualifier. Everything below the
// gateway sees only stored names, and needs no knowledge of teams. See docs/design/teams.md.

// TeamsLevel is the balsa.version that adds qualified names. Older brokers would not confine a team's members.
const TeamsLevel = 20

const qualifierMark = "@"

// Qualify returns the stored form of a name in a virtual host. For the empty name, that is the prefix of all its names.
func Qualify(vhost, name string) string { return config.Qualifier(vhost) + name }

// SplitQualified is the inverse of Qualify. Any other name belongs to DefaultVHost. The virtual host need not exist.
func SplitQualified(stored string) (vhost, name string) {
	rest, marked := strings.CutPrefix(stored, qualifierMark)
	if !marked {
		return DefaultVHost, stored
	}

	// Each name has one spelling, so that two stored names are never the same to a client.
	escaped, name, closed := strings.Cut(rest, qualifierMark)
	vhost, err := url.QueryUnescape(escaped)
	if !closed || err != nil || vhost == "" || vhost == DefaultVHost || url.QueryEscape(vhost) != escaped {
		return DefaultVHost, stored
	}
	return vhost, name
}

// QualifierOf returns the virtual host of a stored name.
func QualifierOf(stored string) string {
	vhost, _ := SplitQualified(stored)
	return vhost
}

// PlainName returns a stored name without its qualifier.
func PlainName(stored string) string {
	_, name := SplitQualified(stored)
	return name
}

// QualifyPrincipal is Qualify for a principal such as User:alice, which becomes User:@shop@alice.
func QualifyPrincipal(vhost, principal string) string {
	kind, name, ok := strings.Cut(principal, ":")
	if !ok || vhost == DefaultVHost {
		return principal
	}
	return kind + ":" + Qualify(vhost, name)
}

// HomeOf returns the virtual host to which a principal is confined, or DefaultVHost if it is no member of a team.
func HomeOf(principal string) string {
	_, name, _ := strings.Cut(principal, ":")
	return QualifierOf(name)
}

// LocalPrincipal is the inverse of QualifyPrincipal.
func LocalPrincipal(principal string) string {
	kind, name, _ := strings.Cut(principal, ":")
	if vhost, local := SplitQualified(name); vhost != DefaultVHost {
		return kind + ":" + local
	}
	return principal
}

// VHostOfName returns the virtual host that owns a stored name. A group may have had a name of the qualified form
// before teams existed, so the name stays in DefaultVHost unless its virtual host exists.
func (i *Image) VHostOfName(stored string) string {
	if vhost := QualifierOf(stored); i.HasVHost(vhost) {
		return vhost
	}
	return DefaultVHost
}

// VHost returns the virtual host that owns the topic.
func (t *Topic) VHost() string {
	if t.Queue != nil {
		return t.Queue.VHost
	}
	return QualifierOf(t.Name)
}

// TopicsIn yields the topics that a virtual host owns, including those of its queues, in the order of their stored
// names. It visits all topics.
func (i *Image) TopicsIn(vhost string) iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for t := range i.Topics() {
			if t.VHost() == vhost && !yield(t) {
				return
			}
		}
	}
}

// StoredTopicName returns the stored name of the topic that Kafka clients of a virtual host call name. The topic need
// not exist.
func (i *Image) StoredTopicName(vhost, name string) string {
	if vhost == DefaultVHost {
		return name
	}
	if t := i.DeclaredQueue(QueueName{vhost, name}); t != nil && ValidateName(name) == nil {
		return t.Name
	}

	stored := Qualify(vhost, name)
	if i.Topic(stored) != nil {
		return stored
	}
	if t := i.SharedTopic(vhost, name); t != nil {
		return t.Name
	}

	// A queue whose name Kafka does not allow has an address that ends with a hash.
	if hasHashSuffix(name) {
		t := i.Topic(addressOf(QueueName{vhost, ""}) + name)
		if t != nil && t.Queue != nil && t.Queue.VHost == vhost && ValidateName(t.Queue.Name) != nil {
			return t.Name
		}
	}
	return stored
}

// LocalTopicName is the inverse of StoredTopicName. It returns false if the virtual host has no name for the topic.
// Clients of DefaultVHost see the stored name of every topic.
func (i *Image) LocalTopicName(vhost, stored string) (string, bool) {
	if vhost == DefaultVHost {
		return stored, true
	}
	if owner, name := SplitQualified(stored); owner == vhost {
		return name, true
	}

	var name string
	switch t := i.Topic(stored); {
	case t == nil:
	case t.VHost() != vhost:
		name = i.SharedAs(t, vhost)
	case ValidateName(t.Queue.Name) == nil:
		name = t.Queue.Name
	default:
		name = strings.TrimPrefix(stored, addressOf(QueueName{vhost, ""}))
	}
	return name, name != "" && i.StoredTopicName(vhost, name) == stored
}

// ValidateStoredName is ValidateName for a name that may be qualified.
func ValidateStoredName(stored string) error {
	return ValidateName(PlainName(stored))
}

// CheckTeam returns an error unless things may be created in a virtual host under qualified names.
func (i *Image) CheckTeam(vhost string) error {
	if err := i.NeedsLevel(TeamsLevel, "Topics, users and ACLs in a virtual host"); err != nil {
		return err
	}
	if !i.HasVHost(vhost) {
		return refuse(kerr.ResourceNotFound, "there is no vhost '%s'", vhost)
	}
	return nil
}

// checkTeamTopic checks the qualified name of a new topic. Topics and queues share the names of their virtual host.
func (i *Image) checkTeamTopic(vhost, name string) error {
	if err := i.CheckTeam(vhost); err != nil {
		return err
	}
	if IsInternalTopic(name) {
		return refuse(kerr.InvalidTopicException, "%s is an internal topic.", name)
	}
	if i.DeclaredQueue(QueueName{vhost, name}) != nil || i.SharedTopic(vhost, name) != nil {
		return refuse(kerr.TopicAlreadyExists, "Topic '%s' already exists.", Qualify(vhost, name))
	}
	return nil
}
