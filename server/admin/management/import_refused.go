package management

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Refused is the set of the users, queues and exchanges that an import could not create as the file describes them.
// Their names may belong to something else, such as a Kafka topic, so the entries that refer to them are refused too.
// It also marks the virtual hosts in which a policy was refused.
type Refused map[string]bool

// refusedKey returns the key in Refused of an entry of a list.
func refusedKey(list, vhost, name string) string {
	if list == "users" {
		vhost = ""
	}
	return fmt.Sprintf("%s %q %q", list, vhost, name)
}

// references holds the fields of an entry that name it, or name other entries.
type references struct {
	Name, User, VHost, Source, Destination, Component string
	DestinationType                                   string `json:"destination_type"`
}

func referencesOf(entry json.RawMessage) (r references) {
	_ = json.Unmarshal(entry, &r) // on an error, use the fields that could be decoded
	return r
}

// Check returns an error if an entry of a list refers to a refused one. The function vhostOf returns the virtual host
// of an entry that names the given one, or none.
func (r Refused) Check(list string, entry json.RawMessage, vhostOf func(named string) string) error {
	if len(r) == 0 {
		return nil
	}
	e := referencesOf(entry)
	check := func(list, noun, name string) error {
		if r[refusedKey(list, vhostOf(e.VHost), name)] {
			return fmt.Errorf("the %s %s was not imported", noun, name)
		}
		return nil
	}

	switch {
	case list == "permissions":
		return cmp.Or(check("users", "user", e.User), check("topic_permissions", "topic permission of", e.User))
	case list == "topic_permissions":
		return check("users", "user", e.User)
	case list == "parameters" && e.Component == meta.ShovelComponent:
		for _, q := range localQueuesOf(entry) {
			if r[refusedKey("queues", q.VHost, q.Name)] {
				return fmt.Errorf("the queue %s was not imported", q.Name)
			}
		}
		return nil
	case hasPolicies(list):
		if p := rankOf(list, entry); p.isPolicy && p.limits && r[refusedKey(list, vhostOf(e.VHost), "")] {
			return errors.New("it could delete messages from the queues of a policy that was not imported")
		}
		return nil
	case list != "bindings":
		return nil
	case e.DestinationType == "exchange":
		return cmp.Or(check("exchanges", "exchange", e.Source), check("exchanges", "exchange", e.Destination))
	}
	return cmp.Or(check("exchanges", "exchange", e.Source), check("queues", "queue", e.Destination))
}

// Add records an entry that has failed, if others can refer to it. See Check for vhostOf.
func (r Refused) Add(list string, entry json.RawMessage, vhostOf func(named string) string) {
	switch e := referencesOf(entry); {
	case list == "topic_permissions": // without it, the user's permission would cover all routing keys
		r[refusedKey(list, vhostOf(e.VHost), e.User)] = true
	case hasPolicies(list) && rankOf(list, entry).isPolicy:
		r[refusedKey(list, vhostOf(e.VHost), "")] = true
	case e.Name != "" && (list == "users" || list == "queues" || list == "exchanges"):
		r[refusedKey(list, vhostOf(e.VHost), e.Name)] = true
	}
}

func (i *importer) refuse(list string, entry json.RawMessage) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.report.Refused == nil {
		i.report.Refused = Refused{}
	}
	i.report.Refused.Add(list, entry, i.vhostOf)
}

func (i *importer) checkReferences(list string, entry json.RawMessage) error {
	// Within one request, importPolicies knows which policies overlap.
	if hasPolicies(list) && rankOf(list, entry).isPolicy {
		return nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.report.Refused.Check(list, entry, i.vhostOf)
}
