package meta

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A virtual host can offer a topic or stream to a team, which takes it under a name of its own and may then read it.
// Each side stores its own half in runtime parameters, and the share is in effect while both halves exist. They name
// the topic by its ID, so a later topic of the same name is not shared.
const (
	offerComponent     = "share-offer" // keyed by the owner and by "TOPIC-ID TAKER"; the value is the topic's ID
	takenComponent     = "share-taken" // keyed by the taker and by its name for the topic; the value is the same
	takenByIDComponent = "share-name"  // keyed by the taker and by the topic's ID; the value is that name
)

// MaxShares limits the offers that one virtual host can make.
const MaxShares = 1000

// Share is an offer of a topic to a team.
type Share struct {
	Topic *Topic
	Taker string
	Name  string // the taker's name for the topic, or empty until it has taken it
}

func (s Share) offerKey() ParameterKey {
	return ParameterKey{Component: offerComponent, VHost: s.Topic.VHost(), Name: s.Topic.ID.String() + " " + s.Taker}
}

func (s Share) takenKey() ParameterKey {
	return ParameterKey{Component: takenComponent, VHost: s.Taker, Name: s.Name}
}

func (s Share) nameKey() ParameterKey {
	return ParameterKey{Component: takenByIDComponent, VHost: s.Taker, Name: s.Topic.ID.String()}
}

// Offer returns the change that stores the owner's half.
func (s Share) Offer() []Parameter { return []Parameter{jsonParameter(s.offerKey(), s.Topic.ID[:])} }

// Take returns the changes that store the taker's half.
func (s Share) Take() []Parameter {
	return []Parameter{jsonParameter(s.takenKey(), s.Topic.ID[:]), jsonParameter(s.nameKey(), s.Name)}
}

// End returns the changes that remove both halves.
func (s Share) End() []Parameter {
	changes := []Parameter{{ParameterKey: s.offerKey()}, {ParameterKey: s.nameKey()}}
	if s.Name != "" {
		changes = append(changes, Parameter{ParameterKey: s.takenKey()})
	}
	return changes
}

// ShareOf returns the offer of a topic to a team, and whether there is one.
func (i *Image) ShareOf(t *Topic, taker string) (Share, bool) {
	s := Share{Topic: t, Taker: taker}
	if i.Parameters.Get(s.offerKey()) == "" {
		return s, false
	}

	// Concurrent requests may have given the name to another topic.
	s.Name = strings.Trim(i.Parameters.Get(s.nameKey()), `"`)
	if s.Name != "" && i.topicInParameter(s.takenKey()) != t.ID {
		s.Name = ""
	}
	return s, true
}

// SharedAs returns the name under which a team has taken a topic, or "".
func (i *Image) SharedAs(t *Topic, taker string) string {
	if i.Parameters == nil || i.Parameters.offers == 0 {
		return ""
	}
	s, _ := i.ShareOf(t, taker)
	return s.Name
}

// SharedTopic returns the topic that a team has taken under a name, or nil.
func (i *Image) SharedTopic(taker, name string) *Topic {
	t := i.TopicByID(i.topicInParameter(Share{Taker: taker, Name: name}.takenKey()))
	if t == nil {
		return nil
	}
	if s, offered := i.ShareOf(t, taker); !offered || s.Name != name {
		return nil
	}
	return t
}

func (i *Image) topicInParameter(key ParameterKey) TopicID {
	var id []byte
	if value := i.Parameters.Get(key); value != "" {
		_ = json.Unmarshal([]byte(value), &id) // an invalid value names no topic
	}
	return TopicIDOf(id)
}

// Shares lists all offers, ordered by their owners.
func (i *Image) Shares() (shares []Share) {
	for _, p := range i.Parameters.Of(offerComponent) {
		_, taker, _ := strings.Cut(p.Name, " ")
		if t := i.TopicByID(i.topicInParameter(p.ParameterKey)); t != nil {
			s, _ := i.ShareOf(t, taker)
			shares = append(shares, s)
		}
	}
	return shares
}

// CheckOffer validates a new offer.
func (i *Image) CheckOffer(s Share) error {
	owner := s.Topic.VHost()
	switch {
	case s.Taker == DefaultVHost:
		return refuse(kerr.InvalidRequest, "vhost '/' sees every topic under its stored name, and needs only an ACL")
	case s.Taker == owner:
		return refuse(kerr.InvalidRequest, "the topic already belongs to vhost '%s'", owner)
	case s.Topic.HasLedger() || s.Topic.Temporary():
		return refuse(kerr.InvalidRequest, "only topics and durable streams can be shared; reading changes a queue")
	case s.Topic.Internal || s.Topic.HoldsRegistry():
		return refuse(kerr.InvalidRequest, "%s is an internal topic", s.Topic.Name)
	}
	if err := i.CheckTeam(s.Taker); err != nil {
		return err
	}

	isOthers := func(other Share) bool { return other.Topic.VHost() != owner || other.offerKey() == s.offerKey() }
	if len(slices.DeleteFunc(i.Shares(), isOthers)) >= MaxShares {
		return refuse(kerr.PolicyViolation, "vhost '%s' has made %d offers, which is the limit", owner, MaxShares)
	}
	return nil
}

// CheckTaking validates the name under which a team takes an offer.
func (i *Image) CheckTaking(s Share) error {
	if present, _ := i.ShareOf(s.Topic, s.Taker); present.Name != "" {
		if present.Name == s.Name {
			return nil
		}
		return refuse(kerr.TopicAlreadyExists, "the topic is already shared under the name '%s'", present.Name)
	}
	return i.checkNewName(Qualify(s.Taker, s.Name))
}

// endShares removes the shares of a topic that is being deleted.
func (e *edit) endShares(t *Topic) {
	if e.img.Parameters == nil || e.img.Parameters.offers == 0 || t.HasLedger() {
		return
	}
	var ended []Parameter
	for vhost := range e.img.VHosts {
		if s, offered := e.img.ShareOf(t, vhost); offered {
			ended = append(ended, s.End()...)
		}
	}
	if len(ended) > 0 {
		_, _ = SetParameters{Changes: ended}.apply(e) // a removal cannot fail
	}
}

// isOfferTo reports whether a parameter offers a topic to a virtual host.
func (k ParameterKey) isOfferTo(vhost string) bool {
	_, taker, _ := strings.Cut(k.Name, " ")
	return k.Component == offerComponent && taker == vhost
}
