package meta

import (
	"encoding/json"

	"github.com/balsa-broker/balsa/config"
)

// securityComponent is the runtime parameter that holds the cluster's Security. Older brokers store it without acting
// on it, so it can be set during a rolling upgrade.
const securityComponent = "security"

// administratorComponent is keyed by user. It is deleted with the user, so that a later user of the same name is no
// administrator.
const administratorComponent = "administrator"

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
	// Epoch grows with each change, so that a broker can tell whether its metadata is older than its own record.
	Epoch uint64 `json:"epoch,omitempty"`
	// Closed is set once the cluster requires a login anywhere. Only an operator's command clears it.
	Closed bool `json:"closed,omitempty"`
	// Logins is set by the command that closes a running cluster.
	Logins Logins `json:"logins,omitempty"`
	// DenyByDefault means that a user needs an allow rule, whatever authorizer.class.name is.
	DenyByDefault bool `json:"deny_by_default,omitempty"`
	// DryRunEnded means that balsa.authorizer.dry.run no longer counts among a broker's static settings.
	DryRunEnded bool `json:"dry_run_ended,omitempty"`
	// Administrators are the users who were made super users by the cluster itself. See Image.Closure.
	Administrators []string `json:"administrators,omitempty"`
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
	return Parameter{Component: securityComponent, Value: string(value)}
}

// Opened returns the state after the cluster is opened again. Its administrators stay, because a broker's own settings
// may still enforce ACLs. Listeners that the command has closed keep accepting the logins that their clients now use,
// until the cluster is opened a second time.
func (s Security) Opened() Security {
	opened := Security{Epoch: s.Epoch, DryRunEnded: s.DryRunEnded, Administrators: s.Administrators}
	if s.Closed && s.Logins != LoginsAsConfigured {
		opened.Logins = LoginsOffered
	}
	return opened
}

// AdministratorParameter returns the change that must accompany a new name in Security.Administrators.
func AdministratorParameter(user string) Parameter {
	return Parameter{Component: administratorComponent, User: user, Value: "true"}
}

// RestrictedParameter returns the change that records that a principal has had an allow rule. In a cluster that does
// not deny by default, removing its last rule would otherwise let it do everything.
func RestrictedParameter(principal string) Parameter {
	return Parameter{Component: securityComponent, Name: principal, Value: "true"}
}

// IsRestricted reports whether RestrictedParameter was stored for a principal.
func (i *Image) IsRestricted(principal string) bool {
	return principal != "" && i.Parameters.Get(RestrictedParameter(principal).ParameterKey) != ""
}

// Closure returns the effect of s on a broker's settings, without the administrators.
func (s Security) Closure() config.Closure {
	c := config.Closure{Closed: s.Closed, DenyByDefault: s.DenyByDefault, DryRunEnded: s.DryRunEnded}
	switch s.Logins {
	case LoginsAsConfigured:
	case LoginsOffered:
		c.Logins = config.Offered
	default:
		c.Logins = config.Required
	}
	return c
}

// Closure returns the effect of the cluster's state on a broker's settings. It omits administrators who were deleted.
func (i *Image) Closure() config.Closure {
	s := i.Security()
	c := s.Closure()
	for _, user := range s.Administrators {
		if i.Parameters.Get(AdministratorParameter(user).ParameterKey) != "" {
			c.Administrators = append(c.Administrators, "User:"+user)
		}
	}
	return c
}
