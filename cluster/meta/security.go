package meta

import "encoding/json"

// securityComponent is the runtime parameter that holds the cluster's Security. Older brokers store it without acting
// on it, so it can be set during a rolling upgrade.
const securityComponent = "security"

// Logins says how a listener that has no authentication of its own treats clients.
type Logins string

const (
	// LoginsAsConfigured leaves such a listener open. Its clients are anonymous.
	LoginsAsConfigured Logins = ""
	// LoginsOffered lets its clients authenticate, and still admits those that do not.
	LoginsOffered Logins = "offered"
	// LoginsRequired admits only clients that authenticate.
	LoginsRequired Logins = "required"
)

// Security is the part of a cluster's security that belongs to its data, and therefore outlasts the settings of any
// broker. The zero value is an open cluster. See docs/design/security.md.
type Security struct {
	// Closed is set once the cluster requires a login anywhere. Only an operator's command clears it.
	Closed bool `json:"closed,omitempty"`
	// Logins is set by the command that closes a running cluster.
	Logins Logins `json:"logins,omitempty"`
	// DenyByDefault means that a user needs an allow rule, whatever authorizer.class.name is.
	DenyByDefault bool `json:"deny_by_default,omitempty"`
	// DryRunEnded means that balsa.authorizer.dry.run no longer counts among a broker's static settings.
	DryRunEnded bool `json:"dry_run_ended,omitempty"`
}

// Security returns the cluster's state of security. It parses JSON, so clients' requests do not call it.
func (i *Image) Security() (s Security) {
	value := i.Parameters.Get(ParameterKey{Component: securityComponent})
	if value != "" && json.Unmarshal([]byte(value), &s) != nil {
		// A value that cannot be read must not open the cluster.
		return Security{Closed: true, DenyByDefault: true}
	}
	return s
}

// Parameter returns the change that stores s.
func (s Security) Parameter() Parameter {
	value, _ := json.Marshal(s) // cannot fail for these types
	return Parameter{ParameterKey: ParameterKey{Component: securityComponent}, Value: string(value)}
}
