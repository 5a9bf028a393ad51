// Package cli assembles the command line from the command packages below it. It parses the arguments, and prints help
// texts, the manual page and shell completions.
package cli

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/access"
	"github.com/balsa-broker/balsa/cli/backup"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/bench"
	"github.com/balsa-broker/balsa/cli/cluster"
	"github.com/balsa-broker/balsa/cli/mirror"
	"github.com/balsa-broker/balsa/cli/profile"
	"github.com/balsa-broker/balsa/cli/queue"
	"github.com/balsa-broker/balsa/cli/records"
	"github.com/balsa-broker/balsa/cli/schema"
	"github.com/balsa-broker/balsa/cli/serve"
	"github.com/balsa-broker/balsa/cli/topic"
	"github.com/balsa-broker/balsa/cli/zeromq"
	"github.com/balsa-broker/balsa/client/operations"
)

// Version and Commit are set by the linker (-X). If they are not set, buildVersion reads them from the binary's build
// information.
var (
	Version = base.NoVersion
	Commit  = ""
)

func init() { // The linker sets its values before init runs.
	if info, ok := debug.ReadBuildInfo(); ok && Version == base.NoVersion {
		Version, Commit = buildVersion(info)
	}
	base.Version, base.Commit = Version, Commit
	cli.HelpFlag = &helpFlag{cli.HelpFlag.(*cli.BoolFlag)}
}

// helpFlag wraps urfave's --help flag, which all commands share. The library modifies the flag whenever a command runs,
// so Apply works on a copy. This lets commands run concurrently in one process.
type helpFlag struct{ *cli.BoolFlag }

func (f *helpFlag) Apply(set *flag.FlagSet) error {
	own := *f.BoolFlag
	return own.Apply(set)
}

// Main runs the command line and returns the exit code of the process.
func Main(args []string) int {
	return Run(context.Background(), args, os.Stdin, os.Stdout, os.Stderr)
}

// Run is Main with its context and streams as arguments. It is exported for package clitest, and is not public API.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	out, errOut := base.NewEscaper(stdout), base.NewEscaper(stderr)
	defer out.Flush()
	defer errOut.Flush()
	app := NewApp(stdin, out, errOut)
	args, err := normalizeArgs(app, args)
	if err == nil {
		ctx, stop := signalContext(ctx)
		err = app.RunContext(ctx, args)
		stop()
	}
	if err == nil {
		return base.ExitOK
	}
	if msg := operations.ErrorText(err); msg != "" {
		fmt.Fprintf(errOut, "balsa: %s\n", msg)
	}
	if hint := base.AdvertisedAddressHint(app, err); hint != "" {
		fmt.Fprintf(errOut, "balsa: %s\n", hint)
	}
	return base.ExitCode(err)
}

// signalContext ends the context at the first SIGINT or SIGTERM; a second one ends the process at once.
func signalContext(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	done := make(chan struct{})
	go func() {
		select {
		case <-signals:
			cancel(base.ErrInterrupted)
		case <-done:
			return
		}
		// timeout(1) signals both its child and the process group, which must count as one signal.
		const echo = 100 * time.Millisecond
		for first := time.Now(); ; {
			select {
			case <-signals:
				if time.Since(first) > echo {
					os.Exit(base.ExitInterrupted)
				}
			case <-done:
				return
			}
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(done)
		cancel(nil)
	}
}

// NewApp returns the tree of all commands. It is exported for package clitest, and is not public API.
func NewApp(stdin io.Reader, stdout, stderr io.Writer) *cli.App {
	app := &cli.App{
		Name:      "balsa",
		Usage:     "a replicated message broker for Kafka, AMQP, RocketMQ and ZeroMQ clients",
		UsageText: "balsa COMMAND [FLAGS] [ARGUMENTS]",
		Version:   base.VersionString(),
		Reader:    stdin,
		Writer:    stdout,
		ErrWriter: stderr,
		Commands: []*cli.Command{
			serve.Command(), serve.DevCommand(),
			topic.Command(), records.ProduceCommand(), records.ConsumeCommand(), schema.Command(),
			queue.Command(), queue.ExchangeCommand(), queue.VHostCommand(), queue.PolicyCommand(),
			queue.PublishCommand(), queue.GetCommand(), queue.RequestCommand(), queue.DefinitionsCommand(),
			queue.LinkCommand(),
			zeromq.Command(), cluster.ConnectionCommand(), records.GroupCommand(), records.TxnCommand(),
			cluster.Command(), cluster.PartitionCommand(), cluster.ConfigCommand(serve.ConfigCommands()...),
			backup.Command(), backup.RemoteCommand(),
			mirror.Command(),
			access.QuotaCommand(), access.UsageCommand(), access.UserCommand(), access.RoleCommand(),
			access.ACLCommand(),
			cluster.FeatureCommand(), cluster.LogLevelCommand(), bench.Command(), cluster.SegmentCommand(),
			serve.CertCommand(access.RevocationCommands()...),
			cluster.TopCommand(), cluster.HealthCommand(), cluster.DebugCommand(),
			serve.StopCommand(), profile.Command(),
			versionCommand(), completionCommand(), completeCommand(), manCommand(),
		},
		Metadata:        base.NewMetadata(),
		HideHelpCommand: true,
		HideVersion:     true,
		// A comma inside -c cleanup.policy=compact,delete belongs to the value.
		DisableSliceFlagSeparator: true,
		// Errors are printed once, by Run; urfave must neither print nor exit.
		ExitErrHandler: func(*cli.Context, error) {},
		OnUsageError:   onUsageError,
	}
	prepareCommands(app.Commands)
	acceptVHosts(app.Commands)
	return app
}

// prepareCommands makes every command check its arguments and report flag errors as usage errors. It also hides
// urfave's help subcommand, which would swallow an argument called "help".
func prepareCommands(commands []*cli.Command) {
	for _, command := range commands {
		command.HideHelpCommand, command.OnUsageError = true, onUsageError
		prepareCommands(command.Subcommands)
		if action := command.Action; action != nil && !command.Hidden {
			command.Action = func(c *cli.Context) error {
				if err := checkArguments(c); err != nil {
					return err
				}
				return action(c)
			}
		}
	}
}

func onUsageError(_ *cli.Context, err error, _ bool) error { return base.Usagef("%v", err) }

// checkArguments checks the positional arguments against the command's ArgsUsage. In ArgsUsage, the first word in
// square brackets and all later words are optional, and "..." allows any number of further arguments.
func checkArguments(c *cli.Context) error {
	args, path, usage := c.Args().Slice(), base.CommandPath(c), strings.Fields(c.Command.ArgsUsage)
	required := slices.IndexFunc(usage, func(word string) bool { return word[0] == '[' && !strings.Contains(word, "=]") })
	if required < 0 {
		required = len(usage)
	}
	switch {
	case len(args) < required:
		missing := strings.TrimSuffix(usage[len(args)], "...")
		return base.Usagef("%s: %s is missing; see balsa %[1]s --help", path, missing)
	case len(usage) == 0 && len(args) > 0:
		return base.Usagef("%s takes no arguments, got %q", path, strings.Join(args, " "))
	case len(args) > len(usage) && !strings.Contains(c.Command.ArgsUsage, "..."):
		return base.Usagef("%s: too many arguments: %q", path, strings.Join(args[len(usage):], " "))
	case slices.Contains(args, ""):
		return base.Usagef("%s: an argument is empty; check whether a shell variable is unset", path)
	}
	return nil
}

// buildVersion returns the module version and the commit that the Go command recorded in the binary. They are present
// after `go install MODULE@VERSION` and after a build in a git checkout. `make build` sets them through the linker
// instead.
func buildVersion(info *debug.BuildInfo) (version, commit string) {
	version = info.Main.Version
	if version == "" || version == "(devel)" {
		version = base.NoVersion
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			commit = s.Value[:min(len(s.Value), 12)]
		}
	}
	return version, commit
}

func versionCommand() *cli.Command {
	return &cli.Command{
		Name: "version", Usage: "print the version",
		Flags: []cli.Flag{base.OutputFlag()},
		Action: func(c *cli.Context) error {
			build := map[string]string{
				"version": Version, "commit": Commit, "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH,
			}
			return base.ShowText(c, build, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "balsa %s %s %s/%s\n", base.VersionString(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
				return err
			})
		},
	}
}
