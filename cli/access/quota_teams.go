package access

import (
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// This file has the forms of balsa quota for the limits of a whole virtual host.

// inTeam wraps the action of a quota command. With only --vhost, the command concerns that virtual host's limits. With
// a user or a client ID too, it concerns the client quotas inside of it.
func inTeam(limits, clientQuotas cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		vhost := c.String("vhost")
		if vhost == meta.DefaultVHost {
			return clientQuotas(c)
		}
		entity, err := quotaEntity(c)
		if err != nil {
			return err
		}
		if _, err := base.LookUpVHost(c); err != nil {
			return err
		}

		if len(entity) == 0 {
			return limits(c)
		}
		base.EnterVHost(c, vhost)
		return clientQuotas(c)
	}
}

// limitChange sets a limit, or removes it if the value is nil.
type limitChange struct {
	operations.TeamLimit
	value *int64
}

func (l limitChange) row(vhost, status string) quotaRow {
	row := quotaRow{Entity: map[string]*string{"vhost": &vhost}, Quota: l.Name, Status: status}
	if l.value != nil {
		row.Value = new(float64(*l.value))
	}
	return row
}

func readLimits(c *cli.Context) (map[string]int64, error) {
	return base.CallAPI(c, func(client api.Client) (map[string]int64, error) {
		return operations.ReadTeamLimits(c.Context, client, c.String("vhost"))
	})
}

// listLimits shows the limits of a virtual host, and then the client quotas inside of it.
func listLimits(c *cli.Context) error {
	values, err := readLimits(c)
	if err != nil {
		return err
	}

	vhost, rows, table := c.String("vhost"), []quotaRow{}, [][]string(nil)
	for _, l := range operations.TeamLimits {
		if value, isSet := values[l.Parameter]; isSet {
			rows = append(rows, limitChange{l, &value}.row(vhost, ""))
			table = append(table, []string{"vhost " + vhost, l.Name, l.Text(&value)})
		}
	}
	base.EnterVHost(c, vhost)
	return listQuotas(c, rows, table)
}

func setLimits(c *cli.Context) error {
	var changes []limitChange
	for _, a := range c.Args().Slice() {
		name, text, ok := strings.Cut(a, "=")
		if !ok {
			return base.Usagef("quota set expects QUOTA=VALUE, got %q", a)
		}
		limit, err := operations.TeamLimitNamed(name)
		if err != nil {
			return base.Usagef("%v", err)
		}
		value, err := limit.Parse(text)
		if err != nil {
			return base.Usagef("%s: %v", name, err)
		}
		changes = append(changes, limitChange{limit, &value})
	}
	return changeLimits(c, changes, "set")
}

func removeLimits(c *cli.Context) error {
	values, err := readLimits(c)
	if err != nil {
		return err
	}

	// Without a name, all limits are removed.
	vhost, names := c.String("vhost"), c.Args().Slice()
	for _, l := range operations.TeamLimits {
		if _, isSet := values[l.Parameter]; isSet && c.NArg() == 0 {
			names = append(names, l.Name)
		}
	}
	if len(names) == 0 {
		return base.Errorf(base.ExitNotFound, "vhost %s has no quota", vhost)
	}

	var changes []limitChange
	var effects []string
	for _, name := range names {
		limit, err := operations.TeamLimitNamed(name)
		if err != nil {
			return base.Usagef("%v", err)
		}
		if _, isSet := values[limit.Parameter]; !isSet {
			return base.Errorf(base.ExitNotFound, "vhost %s has no limit of %s", vhost, limit.Name)
		}
		changes = append(changes, limitChange{TeamLimit: limit})
		effects = append(effects, "this removes the limit of "+limit.Name+" of vhost "+vhost)
	}
	if !c.Bool("dry-run") {
		if ok, err := base.ConfirmEffects(c, effects...); !ok {
			return err
		}
	}
	return changeLimits(c, changes, "removed")
}

func changeLimits(c *cli.Context, changes []limitChange, status string) error {
	vhost, rows, table := c.String("vhost"), []quotaRow{}, [][]string(nil)
	if c.Bool("dry-run") {
		status = "would be " + status
	}

	err := base.WithAPI(c, func(client api.Client) error {
		for _, l := range changes {
			if err := l.Set(c.Context, client, vhost, l.value, c.Bool("dry-run")); err != nil {
				return err
			}
			rows = append(rows, l.row(vhost, status))
			table = append(table, []string{"vhost " + vhost, l.Name, l.Text(l.value), status})
		}
		return nil
	})
	return base.ShowWith(c, rows, []string{"FOR", "QUOTA", "VALUE", "STATUS"}, table, err)
}
