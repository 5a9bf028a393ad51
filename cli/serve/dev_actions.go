package serve

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/server"
)

// devActionFlags maps the flags that belong to one action to that action. All others, except --data-dir, belong to the
// start of the cluster.
var devActionFlags = map[string]string{"output": "status", "yes": "purge", "dry-run": "purge"}

// devAction runs the form of balsa dev that the arguments select.
func devAction(c *cli.Context) error {
	action := c.Args().First()
	for _, f := range c.Command.Flags {
		fromEnvironment := f.IsSet()
		switch name := f.Names()[0]; {
		case name == "data-dir" || !c.IsSet(name) || fromEnvironment || devActionFlags[name] == action:
		case devActionFlags[name] != "":
			return base.Usagef("--%s applies only to dev %s", name, devActionFlags[name])
		default:
			return base.Usagef("dev %s: --%s applies only when the whole cluster starts", action, name)
		}
	}
	switch strings.Join(c.Args().Slice(), " ") {
	case "":
		if err := refuseSecondDev(c); err != nil {
			return err
		}
		if c.Bool("detach") {
			return detachDev(c)
		}
		return dev(c)
	case "status":
		return showDevStatus(c)
	case "purge":
		return purgeDev(c)
	case devStopAll:
		_, err := askDev(c.Context, devDir(c), devRequest{Action: devStopAll})
		if err == nil {
			fmt.Fprintln(c.App.Writer, "all brokers: stopped")
		}
		return err
	}
	return actOnDevBroker(c)
}

// refuseSecondDev returns an error if a cluster already runs in the directory. It only connects, because a suspended
// process would not answer.
func refuseSecondDev(c *cli.Context) error {
	dir := devDir(c)
	conn, err := server.DialLocal(c.Context, devSocket(dir))
	if errors.Is(err, fs.ErrPermission) {
		return base.Errorf(base.ExitFailed, "%s: permission denied; another user's balsa dev has this directory", dir)
	}
	if err == nil {
		_ = conn.Close()
		in := ""
		if c.IsSet("data-dir") {
			in = " --data-dir " + humanize.Shell(dir)
		}
		return base.Errorf(base.ExitFailed, "another balsa dev is already running in %s; see `%s dev status%s`, or "+
			"end it with `%[2]s dev stop all%[3]s`. A second cluster needs its own --data-dir and --port-offset",
			dir, base.ProgramName(), in)
	}
	return nil
}

// actOnDevBroker implements balsa dev ACTION BROKER.
func actOnDevBroker(c *cli.Context) error {
	request := devRequest{Action: c.Args().First()}
	request.Broker, _ = strconv.Atoi(c.Args().Get(1)) // check rejects the result of an error
	if err := request.check(); err != nil {
		return err
	}
	response, err := askDev(c.Context, devDir(c), request)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.App.Writer, "broker %d: %s\n", request.Broker, response.Text)
	var running []string
	for _, b := range response.Brokers {
		if b.Address != "" {
			running = append(running, b.Address)
		}
	}
	if len(running) > 0 && response.Brokers[0].Address == "" { // Commands know only the first address by default.
		base.Notef(c, "while broker 1 is down, commands need --brokers %s", humanize.Shell(strings.Join(running, ",")))
	}
	return nil
}

func showDevStatus(c *cli.Context) error {
	response, err := askDev(c.Context, devDir(c), devRequest{Action: "status"})
	if err != nil {
		return err
	}
	var rows [][]string
	for _, b := range response.Brokers {
		rows = append(rows, []string{strconv.Itoa(b.ID), b.State, cmp.Or(b.Address, "-"), cmp.Or(b.Console, "-")})
	}
	return base.Show(c, response.Brokers, []string{"BROKER", "STATE", "ADDRESS", "CONSOLE"}, rows)
}

// purgeDev stops the cluster, and deletes only what balsa dev creates, because --data-dir may name any directory.
func purgeDev(c *cli.Context) error {
	plan := &devPlan{dir: devDir(c)}
	in := func(name string) string { return filepath.Join(plan.dir, name) }
	var brokers []string
	for id := 1; id <= maxDevNodes; id++ {
		if dir := plan.brokerDir(id); exists(filepath.Join(dir, datadir.MetaFile)) {
			brokers = append(brokers, dir)
		}
	}
	if len(brokers) == 0 {
		fmt.Fprintf(c.App.Writer, "%s has no data of balsa dev\n", plan.dir)
		return nil
	}
	all := slices.Clone(brokers)
	if exists(filepath.Join(in("secure"), ClientProperties)) {
		all = append(all, in("secure"))
	}
	effect := "this stops the cluster and deletes " + strings.Join(all, ", ")
	if c.Bool("dry-run") {
		fmt.Fprintln(c.App.Writer, "without --dry-run,", effect)
		return nil
	}
	if ok, err := base.ConfirmEffects(c, effect); !ok {
		return err
	}
	_, err := askDev(c.Context, plan.dir, devRequest{Action: devStopAll})
	if err != nil && base.ExitCode(err) != base.ExitUnreachable {
		return err
	}
	for _, dir := range brokers { // A cluster that is still starting has no socket yet.
		lock, err := datadir.Lock(dir)
		if err != nil {
			return fmt.Errorf("nothing was deleted: %w", err)
		}
		lock.Release()
	}
	var failures []error
	for _, path := range append(all, in(devLog), devSocket(plan.dir)) {
		failures = append(failures, os.RemoveAll(path))
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	_ = os.Remove(in(devControlDir)) // These two stay if they have other files.
	_ = os.Remove(plan.dir + string(filepath.Separator))
	fmt.Fprintf(c.App.Writer, "deleted the data of %s in %s\n", humanize.Plural(len(brokers), "broker"), plan.dir)
	return nil
}
