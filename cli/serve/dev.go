package serve

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server"
)

// maxDevNodes limits the number of brokers in balsa dev, so that their default port ranges do not overlap.
const maxDevNodes = 9

func DevCommand() *cli.Command {
	flags := []cli.Flag{
		&cli.IntFlag{
			Name: "nodes", Aliases: []string{"n"}, Value: 3, DefaultText: "those in DIR, or 3",
			Usage: fmt.Sprintf("number of brokers `N`, from 1 to %d", maxDevNodes),
		},
		&cli.StringFlag{Name: "data-dir", Value: "./balsa-dev", Usage: "`DIR` for the data of all brokers"},
		&cli.IntFlag{Name: "port-offset", Usage: "add `N` to every default port"},
		&cli.BoolFlag{Name: "detach", Aliases: []string{"d"}, Usage: "run in the background, and return when ready"},
		&cli.BoolFlag{Name: "secure", Usage: "enable TLS, authentication and ACLs, until a run with --secure=false"},
		&cli.StringFlag{Name: "log-level", Value: "warn", Usage: "debug, info, warn or error"},
		&cli.StringFlag{
			Name: "memory-limit", Usage: "memory limit `SIZE` for all brokers together",
			DefaultText: "that of the container or machine",
			EnvVars:     []string{"BALSA_MEMORY_LIMIT"},
		},
	}
	for _, f := range settingFlags {
		if _, isAddress := devPortSteps[f.setting]; isAddress || f.setting == config.ZeroMQListen {
			flags = append(flags, &cli.StringFlag{Name: f.flag, Usage: f.usage})
		}
	}
	return &cli.Command{
		Name: "dev", Usage: "run a test cluster in one process",
		ArgsUsage: "[status|stop|kill|start|restart|purge] [BROKER]",
		Description: `The brokers listen for Kafka and AMQP clients on 127.0.0.1:9092, 9093 and so on, for RocketMQ
clients on 9876, 9877 and so on (gRPC: 8081, 8082), and for HTTP on 9644, 9645 and so on. They share one process and
fail together. For data that must survive, run balsa serve on several machines.

An address that you set belongs to broker 1. Each further broker adds 1 to the Kafka and HTTP ports, and 2 to the
cluster and gossip ports. Only broker 1 uses an AMQP or RocketMQ address that you set.

With arguments, the command acts on the cluster in DIR. Unlike stop, kill does not transfer a broker's leadership
first. Starting the next unused ID adds a broker. "stop all" ends the cluster, and purge also deletes its data.

Examples:
  balsa dev
  balsa dev --secure  # writes client configurations to DIR/secure
  balsa dev --nodes 5 --data-dir /tmp/five --set num.partitions=6
  balsa dev --port-offset 1000  # Kafka on 10092, the console on 10644
  balsa dev kill 2  # in a second terminal
  balsa dev start 2
  balsa dev --detach
  balsa dev status
  balsa dev stop all
  balsa dev purge`,
		Flags:  base.RemovalFlags(append(flags, configFlags()...)...),
		Action: withLoggedError(withExitLimit(devAction)),
	}
}

func dev(c *cli.Context) error {
	useLogFormat(c, givenLogFormat(c))
	plan, err := newDevPlan(c)
	if err != nil {
		return err
	}
	useLogFormat(c, plan.given[logFormat])
	plan.log = c.App.ErrWriter

	first, err := plan.options(1)
	if err != nil {
		return err
	}
	if plan.memory, err = prepareProcess(c.Context, c, first.Logger, plan.size); err != nil {
		return err
	}
	if plan.image != nil {
		if err := plan.image.RecordAccount(plan.dir, first.Config.Secured()); err != nil {
			return err
		}
	}
	d := newDevCluster(plan)
	err = spellingsOf(c, plan.given).explain(runDev(c, d))
	if !c.IsSet("log-level") {
		silenceWarnings(d.options())
	}
	stopErr := d.stopAll()
	if d.stopper != nil {
		answerDev(d.stopper, devResponse{}, stopErr)
	}
	return orInterrupted(c.Context, stopErr, err)
}

// runDev starts the brokers, and serves requests until a broker fails, or a signal or a request ends the cluster.
func runDev(c *cli.Context, d *devCluster) error {
	if err := d.startAll(c.Context); err != nil {
		return err
	}
	plan, all := d.plan, d.options()
	var adminProblem error
	if plan.secured != "" {
		adminProblem = EnsureDevAdmin(c.Context, plan.secured, all[0].Config.DataDir())
	}
	callers, closeSocket, err := listenDevRequests(c.Context, plan.dir)
	if err != nil {
		plan.warn("single brokers cannot be stopped or started: %v", err)
	} else {
		defer closeSocket()
	}
	printDevReady(c.App.Writer, all, plan.dir, plan.secured)
	if adminProblem != nil && c.Context.Err() == nil {
		plan.warn("%v", adminProblem)
	}
	for d.stopper == nil {
		select {
		case <-c.Context.Done():
			return nil
		case err := <-d.failed:
			return err
		case caller := <-callers:
			serveDevRequest(c.Context, d, caller)
		}
	}
	return nil
}

// silenceWarnings suppresses warnings while all brokers stop, since each would warn that the others are down.
func silenceWarnings(all []server.Options) {
	for _, o := range all {
		loglevel.Of(o.Logger).Set(loglevel.Root, "ERROR")
	}
}

// printDevReady prints the brokers' addresses. The argument `secured` is the directory with the client configurations;
// it is empty without --secure.
func printDevReady(w io.Writer, all []server.Options, dir, secured string) {
	var kafka []string
	console := "" // the first broker's console
	for _, o := range all {
		kafka = append(kafka, clientAddress(o.Config))
		console = cmp.Or(console, consoleText(o.Config, o.Config.HTTPListen()))
	}
	fmt.Fprintf(w, "%s is ready: %s at %s, data in %s%s\n", nameAndVersion(), humanize.Plural(len(all), "broker"), strings.Join(kafka, ","), dir, console)
	if secured != "" {
		printClientFiles(w, secured, all[0].Config.HTTPListen())
	}
	if !base.IsTerminal(w) {
		return
	}
	program := base.ProgramName()
	// The suggested commands must not reach the cluster of a profile.
	if os.Getenv("BALSA_PROFILE") != "" {
		fmt.Fprint(w, "\n  unset BALSA_PROFILE")
	}
	if secured != "" {
		fmt.Fprintf(w, "\n  export BALSA_CLIENT_CONFIG=%s", filepath.Join(secured, ClientProperties))
	} else if !base.ReachedByDefault(kafka[0]) {
		fmt.Fprintf(w, "\n  export BALSA_BROKERS=%s", humanize.Shell(strings.Join(kafka, ",")))
	}
	fmt.Fprintf(w, "\n  %s cluster status\n", program)
	fmt.Fprintf(w, "  %s topic create orders --partitions 6\n", program)
	fmt.Fprintf(w, "  %s bench produce --create --delete\n", program)
	fmt.Fprintln(w, "\nCtrl-C stops them.")
}
