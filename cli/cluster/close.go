package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// brokerPortsWait limits the wait until the brokers have secured their own ports.
const brokerPortsWait = 2 * time.Minute

func clusterCloseCommand() *cli.Command {
	return &cli.Command{
		Name: "close", Usage: "require a login at every port of a running cluster",
		Description: `Every listener and the HTTP port then require a login and accept TLS, brokers admit only each
other, and what no ACL allows is denied. No broker restarts. The command refuses while a client is connected without a
login, or a user has no ACL. --prepare lets such clients move to a login first, on their present ports.

If you have not logged in, the command creates an administrator, and writes its client configuration into --dir.

Examples:
  balsa cluster close --dry-run
  balsa cluster close --prepare
  balsa cluster close`,
		Flags: base.ClientFlags(base.RemovalFlags(
			&cli.BoolFlag{Name: "prepare", Usage: "accept logins and TLS everywhere, but keep admitting other clients"},
			&cli.BoolFlag{Name: "force", Usage: "lock out the clients without a login, and the users without an ACL"},
			&cli.StringFlag{Name: "admin", Value: "admin", Usage: "`NAME` of the administrator to create"},
			&cli.StringFlag{Name: "dir", Value: "admin", Usage: "`DIR` for the administrator's files"},
		)...),
		Action: closeCluster,
	}
}

// closing is the plan and the result of balsa cluster close.
type closing struct {
	*operations.Closure
	DryRun bool `json:"dry_run"`
	// Administrator is the user who becomes a super user, if the caller could not administer the closed cluster.
	Administrator string `json:"administrator,omitempty"`
	ClientConfig  string `json:"client_config,omitempty"`

	created *newAdmin // nil if the caller has logged in
}

// withClosing is like base.WithAdmin, for connections that the brokers do not count among the clients.
func withClosing(
	c *cli.Context, limit time.Duration, f func(context.Context, operations.Client) error, options ...kgo.Opt,
) error {
	cl, err := base.Connect(c, append(options, kgo.ClientID(api.ClosingClientID))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, limit)
	defer cancel()
	return f(ctx, operations.NewClient(cl))
}

func closeCluster(c *cli.Context) error {
	// Find out what would change, before anything does.
	plan := &closing{DryRun: c.Bool("dry-run")}
	timeout := c.Duration("timeout")
	err := withClosing(c, timeout, func(ctx context.Context, adm operations.Client) error {
		return plan.survey(ctx, c, adm)
	})
	if err != nil {
		return err
	}
	if plan.DryRun {
		err := base.ShowText(c, plan, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, strings.Join(plan.effects(c.Bool("prepare")), "\n"))
			return err
		})
		return cmp.Or(err, plan.check(c))
	}
	if err := plan.check(c); err != nil {
		return err
	}
	if base.ShouldPrompt(c) {
		if ok, err := base.ConfirmRemoval(c, plan.effects(c.Bool("prepare"))); !ok {
			return err
		}
	}

	// Offer logins, and create the administrator. No client is affected yet.
	if err := withClosing(c, timeout, plan.prepare); err != nil {
		return err
	}

	// The rest runs as the administrator, which proves that the closed cluster admits somebody.
	var login []kgo.Opt
	if plan.created != nil {
		login = append(login, plan.created.login())
	}
	err = withClosing(c, timeout+brokerPortsWait, func(ctx context.Context, adm operations.Client) error {
		return plan.finish(ctx, c, adm)
	}, login...)
	if err != nil && plan.created != nil {
		return fmt.Errorf("the listeners now accept logins, but continuing as %s with the password in %s failed: %w",
			plan.created.user, plan.created.passwordFile(), err)
	}
	if err != nil {
		return err
	}
	return base.ShowText(c, plan, plan.report)
}

// survey reads the state of the cluster, and chooses the administrator.
func (p *closing) survey(ctx context.Context, c *cli.Context, adm operations.Client) (err error) {
	if p.Closure, err = operations.ReadClosure(ctx, adm); err != nil || p.CallerStays {
		return err
	}

	p.Administrator = p.Caller
	if p.Caller == anonymousUser {
		p.Administrator = c.String("admin")
		if err := operations.CheckUserName(p.Administrator); err != nil {
			return err
		}
	}
	p.WithoutRules = slices.DeleteFunc(p.WithoutRules, func(user string) bool { return user == p.Administrator })
	exists, err := operations.UserExists(ctx, adm, p.Administrator)
	switch {
	case err != nil:
		return err
	case p.Caller == anonymousUser:
		p.created, err = planAdmin(c.String("dir"), p.Administrator, exists)
		return err
	case !exists:
		return fmt.Errorf("%[1]s could not administer the closed cluster; first run: %[2]s", p.Caller,
			base.CommandFormatter(c)("acl allow "+humanize.Shell(p.Caller)+" all --cluster"))
	}
	return nil
}

// check returns an error if closing would lock somebody out, or cannot be completed.
func (p *closing) check(c *cli.Context) error {
	if p.Refusal != "" {
		return fmt.Errorf("nothing was changed: %s", p.Refusal)
	}
	if len(p.Silent) > 0 {
		return fmt.Errorf("nothing was changed, because all brokers must be up to get their credentials; start or "+
			"decommission %s", operations.BrokersText(p.Silent))
	}
	lockouts := p.lockouts()
	if len(lockouts) == 0 || c.Bool("prepare") || c.Bool("force") {
		return nil
	}
	advice := "Give them logins and ACLs, or use --force"
	if len(p.Anonymous) > 0 && p.Logins == "" {
		advice = "Run the command with --prepare so that they can log in, or use --force"
	}
	return fmt.Errorf("nothing was changed, because %s. %s", strings.Join(lockouts, ", and "), advice)
}

func (p *closing) lockouts() (lines []string) {
	if n := len(p.Anonymous); n > 0 {
		lines = append(lines, humanize.Plural(n, "connection")+" without a login would be closed: "+
			base.ShortList(p.Anonymous))
	}
	if n := len(p.WithoutRules); n > 0 {
		lines = append(lines, humanize.Plural(n, "user")+" without an ACL would lose all access: "+
			base.ShortList(p.WithoutRules))
	}
	return lines
}

// effects describes the change, for a preview or a confirmation.
func (p *closing) effects(onlyPrepare bool) (lines []string) {
	if p.Administrator != "" {
		lines = append(lines, "the user "+p.Administrator+" would become the administrator")
	}
	if onlyPrepare {
		return append(lines, "every listener would accept logins and TLS, and brokers would admit only each other")
	}
	lines = append(lines, "every port would require a login, and what no ACL allows would be denied")
	for _, door := range p.Doors {
		lines = append(lines, "now open: "+door)
	}
	return append(lines, p.lockouts()...)
}

func (p *closing) prepare(ctx context.Context, adm operations.Client) error {
	// The first request fails if the cluster cannot be closed at all, and then leaves no user behind.
	if err := adm.API().ChangeClosure(ctx, api.ClosureChange{Action: api.OfferLogins}); err != nil {
		return err
	}
	if p.created == nil {
		return nil
	}
	return p.created.create(ctx, adm)
}

func (p *closing) finish(ctx context.Context, c *cli.Context, adm operations.Client) (err error) {
	// The login has worked, so a user who only shares the administrator's name is not appointed. A new user has no
	// permission yet, so the caller does that.
	if p.Administrator != "" {
		err := withClosing(c, c.Duration("timeout"), func(ctx context.Context, caller operations.Client) error {
			appointment := api.ClosureChange{Action: api.OfferLogins, Administrator: p.Administrator}
			return caller.API().ChangeClosure(ctx, appointment)
		})
		if err != nil {
			return err
		}
	}
	if !c.Bool("prepare") {
		if err := adm.API().ChangeClosure(ctx, api.ClosureChange{Action: api.CloseCluster}); err != nil {
			return err
		}
	}

	if err := p.awaitBrokers(ctx, adm); err != nil || p.created == nil {
		return err
	}
	p.ClientConfig, err = p.created.writeClientConfig(ctx, adm)
	return err
}

// awaitBrokers waits until the brokers have secured their own ports, which takes them several steps.
func (p *closing) awaitBrokers(ctx context.Context, adm operations.Client) error {
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for {
		state, err := operations.ReadClosure(ctx, adm)
		if err == nil {
			p.Closure = state
			open := slices.Concat(state.OpenPorts, state.Silent)
			if len(open) == 0 {
				return nil
			}
			err = fmt.Errorf("the cluster port is still open at %s", operations.BrokersText(open))
		}
		if backoff.Wait(ctx) != nil {
			return fmt.Errorf("%w; see balsa cluster status, and repeat this command", err)
		}
	}
}

func (p *closing) report(w io.Writer) error {
	text := "The cluster is closed.\n"
	if p.Logins != "required" {
		text = "Every listener accepts logins and TLS. When all clients log in, run the command without --prepare.\n"
	}
	if p.Administrator != "" {
		text += "The user " + p.Administrator + " is the administrator.\n"
	}
	if p.ClientConfig != "" {
		text += "To act as that user:\n\n  export BALSA_CLIENT_CONFIG=" + humanize.Shell(p.ClientConfig) + "\n"
	} else if p.created != nil {
		text += "To act as that user, add: " + p.created.flags() + "\n"
	}
	_, err := io.WriteString(w, text)
	return err
}
