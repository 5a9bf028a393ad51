package harness

import (
	"context"
	"net/http"
	"os"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
)

// teamEnv names a virtual host to which all listeners of all brokers are tied. A suite of clients then runs as that
// team without any change. It works only for clusters without logins.
const teamEnv = "BALSA_TEAM"

func teamSettings() []string {
	if team := os.Getenv(teamEnv); team != "" {
		return []string{config.ListenerVHostSetting + "=" + team}
	}
	return nil
}

// createTeam creates the virtual host of teamEnv, if that is set.
func (c *Cluster) createTeam(ctx context.Context) error {
	team := os.Getenv(teamEnv)
	if team == "" {
		return nil
	}
	client := api.Client{Root: "http://" + c.Nodes[0].HTTPAddr}
	_, err := client.Do(ctx, http.MethodPut, api.Path("vhosts", team), nil, nil)
	return err
}
