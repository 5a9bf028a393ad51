package operations

import (
	"context"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
)

// Closure says how far a cluster is closed, and whom closing it would affect.
type Closure struct {
	Closed bool   `json:"closed"`
	Logins string `json:"logins,omitempty"` // as in api.Closure
	// Refusal says why the cluster cannot be closed yet.
	Refusal string `json:"refusal,omitempty"`
	// Doors, Anonymous and WithoutRules join the lists of all brokers.
	Doors        []string `json:"doors"`
	Anonymous    []string `json:"anonymous_clients"`
	WithoutRules []string `json:"users_without_rules"`
	// Silent lists the registered brokers that did not answer, OpenPorts those that admit any broker, and OwnLogin
	// those whose settings require a login.
	Silent    []int32 `json:"silent_brokers,omitempty"`
	OpenPorts []int32 `json:"brokers_with_open_ports,omitempty"`
	OwnLogin  []int32 `json:"brokers_with_own_login,omitempty"`

	Caller      string `json:"-"`
	CallerStays bool   `json:"-"`
}

// ReadClosure asks every live broker. It needs Alter on the cluster.
func ReadClosure(ctx context.Context, adm Client) (*Closure, error) {
	one := func(c api.Client, ctx context.Context) ([]*api.Closure, error) {
		answer, err := c.Closure(ctx)
		if err != nil {
			return nil, err
		}
		return []*api.Closure{answer}, nil
	}
	answers, err := fromAllBrokers(ctx, adm, "open doors", one)
	if err != nil {
		return nil, err
	}
	if len(answers) == 0 {
		return nil, Invalid("no broker is alive")
	}

	// The state of the cluster is the same on all brokers, but each has its own ports and clients.
	first := answers[0]
	all := &Closure{
		Closed: first.Closed, Logins: first.Logins, Caller: first.Caller, CallerStays: first.CallerStays,
		Doors: []string{}, Anonymous: []string{}, WithoutRules: []string{}, Silent: first.Brokers,
		Refusal: first.Refusal,
	}
	for _, a := range answers {
		all.Silent = slices.DeleteFunc(all.Silent, func(id int32) bool { return id == a.Broker })
		for _, door := range a.Doors {
			all.Doors = append(all.Doors, fmt.Sprintf("broker %d: %s", a.Broker, door))
		}
		all.Anonymous = append(all.Anonymous, a.Anonymous...)
		all.WithoutRules = append(all.WithoutRules, a.WithoutRules...)
		if !a.BrokersClosed {
			all.OpenPorts = append(all.OpenPorts, a.Broker)
		}
		if a.OwnLogin {
			all.OwnLogin = append(all.OwnLogin, a.Broker)
		}
	}
	slices.Sort(all.WithoutRules)
	all.WithoutRules = slices.Compact(all.WithoutRules)
	return all, nil
}
