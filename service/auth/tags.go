package auth

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// RabbitMQ's tags that grant something which no ACL can express.
const (
	ImpersonatorTag = "impersonator" // may publish messages with the user_id of other users
	MonitoringTag   = "monitoring"   // sees all queues and exchanges in the management API
)

// TagsKey returns the key of the runtime parameter that holds a user's tags, as a JSON list.
func TagsKey(user string) meta.ParameterKey {
	return meta.ParameterKey{Component: "user-tags", User: user}
}

// HasTag reports whether the client's user has a tag. It parses JSON, so callers on a message's path cache the result.
func (g *Guard) HasTag(id Identity, tag string) bool {
	if tag == MonitoringTag && id.IsMember() { // it would reveal other virtual hosts
		return false
	}
	value := g.o.Image().Parameters.Get(TagsKey(strings.TrimPrefix(id.Principal, userPrefix)))
	var tags []string
	return value != "" && json.Unmarshal([]byte(value), &tags) == nil && slices.Contains(tags, tag)
}
