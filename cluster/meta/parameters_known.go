package meta

import (
	"encoding/json"
	"strconv"
)

// Components of the runtime parameters that brokers act on. The management API stores other components for its own use.
const (
	GlobalParameter = "global"         // keyed by name; the value is any JSON
	VHostMetadata   = "vhost-metadata" // keyed by virtual host; the value is a VHostSettings
	VHostLimit      = "vhost-limits"   // keyed by virtual host and name; the value is an integer
	UserLimit       = "user-limits"    // keyed by user and name; the value is an integer
)

// Names of limits.
const (
	MaxConnectionsLimit = "max-connections" // of a virtual host or a user
	MaxQueuesLimit      = "max-queues"      // of a virtual host
	MaxChannelsLimit    = "max-channels"    // of a user
)

// VHostSettings are the properties of a virtual host.
type VHostSettings struct {
	Description      string   `json:"description,omitempty"`
	Tags             []string `json:"tags,omitempty"`
	DefaultQueueType string   `json:"default_queue_type,omitempty"` // classic, quorum or stream; empty: the brokers' default
	Protected        bool     `json:"protected_from_deletion,omitempty"`
}

// VHostSettings returns the properties of a virtual host.
func (i *Image) VHostSettings(vhost string) (s VHostSettings) {
	if value := i.Parameters.Get(ParameterKey{Component: VHostMetadata, VHost: vhost}); value != "" {
		_ = json.Unmarshal([]byte(value), &s) // an invalid value has no effect
	}
	return s
}

// VHostLimit returns a limit of a virtual host, and whether it is set.
func (i *Image) VHostLimit(vhost, name string) (int, bool) {
	return i.limit(ParameterKey{Component: VHostLimit, VHost: vhost, Name: name})
}

// UserLimit returns a limit of a user, and whether it is set.
func (i *Image) UserLimit(user, name string) (int, bool) {
	return i.limit(ParameterKey{Component: UserLimit, User: user, Name: name})
}

func (i *Image) limit(key ParameterKey) (int, bool) {
	value := i.Parameters.Get(key)
	if value == "" {
		return 0, false
	}
	n, err := strconv.Atoi(value)
	return n, err == nil && n >= 0
}

// ClusterName is the name that AMQP clients and the management API see. It is the cluster's ID unless it was set.
func (i *Image) ClusterName() string {
	name := i.ClusterID
	if value := i.Parameters.Get(ParameterKey{Component: GlobalParameter, Name: "cluster_name"}); value != "" {
		_ = json.Unmarshal([]byte(value), &name) // the ID stays if the value is not a string
	}
	return name
}

// WithoutOwnSecrets returns the image as it may be stored outside the cluster.
func (i *Image) WithoutOwnSecrets() *Image {
	stored := *i
	stored.Parameters = i.Parameters.without(func(k ParameterKey) bool {
		return k.Component == curveSecretComponent || k.IsLinkState()
	})
	return &stored
}
