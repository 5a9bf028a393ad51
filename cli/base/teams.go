package base

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// A command acts in a virtual host by putting its qualifier before the Kafka client ID. The brokers then translate
// all names, as they do for the members of that virtual host.

// TeamFlag returns --vhost for a command that can act in a virtual host.
func TeamFlag(usage string) cli.Flag {
	return &cli.StringFlag{Name: "vhost", Aliases: []string{"V"}, Value: meta.DefaultVHost, Usage: usage}
}

// ErrNoTeams means that the brokers cannot act in a virtual host for a Kafka client.
var ErrNoTeams = errors.New("--vhost needs a newer version of Balsa on the brokers here")

// LookUpVHost describes the virtual host in --vhost. It fails if that does not exist, or is closed to the user.
func LookUpVHost(c *cli.Context) (api.VHostEntry, error) {
	vhost := c.String("vhost")
	if vhost == "" {
		return api.VHostEntry{}, Usagef("--vhost is empty; check whether a shell variable is unset")
	}

	entry, err := CallAPIOrLocal(c, func(client api.Client) (api.VHostEntry, error) {
		return client.EnterVHost(c.Context, vhost)
	})
	err = ReplaceNotFound(err, "there is no virtual host "+vhost+"; balsa vhost list shows those that exist")
	if api.HasStatus(err, http.StatusNotFound) || errors.Is(err, api.ErrUnsupported) {
		err = ErrNoTeams
	}
	return entry, err
}

// EnterVHost makes the later connections of a command act in a virtual host.
func EnterVHost(c *cli.Context, vhost string) {
	cache := c.App.Metadata[connectorKey].(*connectorCache)
	cache.entered = vhost
	if cache.connector != nil { // LookUpVHost has created it, unless the command has --local.
		cache.connector.entered = vhost
	}
}

// EnteredVHost returns the argument of EnterVHost, or "".
func EnteredVHost(c *cli.Context) string {
	if cache, ok := c.App.Metadata[connectorKey].(*connectorCache); ok {
		return cache.entered
	}
	return ""
}

// clientIDIn returns the option for a client ID in the result of EnteredVHost.
func clientIDIn(vhost, id string) kgo.Opt {
	return kgo.ClientID(meta.Qualify(cmp.Or(vhost, meta.DefaultVHost), cmp.Or(id, "balsa")))
}
