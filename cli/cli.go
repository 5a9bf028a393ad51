// Package cli holds Balsa's commands and turns configuration into wiring. Nothing else reads flags or files.
package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

// Version and Commit are set by the linker (-X). Without that, buildVersion reads them from the binary.
var (
	Version = noVersion
	Commit  = ""
)

func init() { // The linker's values are there before it runs.
	if info, ok := debug.ReadBuildInfo(); ok && Version == noVersion {
		Version, Commit = buildVersion(info)
	}
	cli.HelpFlag = &helpFlag{cli.HelpFlag.(*cli.BoolFlag)}
}

// helpFlag is the library's --help, which all commands share. The library writes into it whenever a command runs; a copy of its own keeps commands
// apart that run at the same time in one process.
type helpFlag struct{ *cli.BoolFlag }

// Apply implements cli.Flag.
func (f *helpFlag) Apply(set *flag.FlagSet) error {
	own := *f.BoolFlag
	return own.Apply(set)
}

// Main runs the command line and returns the process's exit code (see exit.go).
func Main(args []string) int {
	return run(context.Background(), args, os.Stdin, os.Stdout, os.Stderr)
}

// run is Main with its context and streams as arguments, for tests.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	out, errOut := &escaper{w: stdout}, &escaper{w: stderr}
	defer out.flush()
	defer errOut.flush()
	app := newApp(stdin, out, errOut)
	args, err := normalizeArgs(app, args)
	if err == nil {
		ctx, stop := signalContext(ctx, args)
		err = app.RunContext(ctx, args)
		stop()
	}
	if err == nil {
		return exitOK
	}
	if msg := operations.Explained(err); msg != "" {
		fmt.Fprintf(errOut, "balsa: %s\n", msg)
	}
	return exitCode(err)
}

// signalContext ends the context at the first SIGINT or SIGTERM; a second one ends the process at once.
func signalContext(ctx context.Context, _ []string) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	done := make(chan struct{})
	go func() {
		select {
		case <-signals:
			cancel(errInterrupted)
		case <-done:
			return
		}
		select {
		case <-signals:
			os.Exit(exitInterrupted)
		case <-done:
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(done)
		cancel(nil)
	}
}

func newApp(stdin io.Reader, stdout, stderr io.Writer) *cli.App {
	app := &cli.App{
		Name:      "balsa",
		Usage:     "a replicated log broker that speaks the Kafka protocol",
		UsageText: "balsa COMMAND [FLAGS] [ARGUMENTS]     flags may stand anywhere",
		Version:   versionString(),
		Reader:    stdin,
		Writer:    stdout,
		ErrWriter: stderr,
		Commands: []*cli.Command{
			serveCommand(), devCommand(),
			topicCommand(), produceCommand(), consumeCommand(),
			queueCommand(), exchangeCommand(), vhostCommand(), policyCommand(), publishCommand(), getCommand(), requestCommand(), definitionsCommand(),
			connectionCommand(), groupCommand(), txnCommand(), clusterCommand(), partitionCommand(),
			configCommand(), quotaCommand(), userCommand(), aclCommand(), featureCommand(), logLevelCommand(), benchCommand(), segmentCommand(),
			certCommand(), topCommand(), healthCommand(), debugCommand(), versionCommand(), completionCommand(), completeCommand(), manCommand(),
		},
		Metadata:        map[string]any{connectorKey: &connectorCache{}},
		HideHelpCommand: true,
		HideVersion:     true,
		// A comma inside -c cleanup.policy=compact,delete belongs to the value.
		DisableSliceFlagSeparator: true,
		// Errors are printed once, by run; urfave must neither print nor exit.
		ExitErrHandler: func(*cli.Context, error) {},
		OnUsageError: func(_ *cli.Context, err error, _ bool) error {
			return usagef("%v", err)
		},
	}
	setUsageHandlers(app.Commands)
	acceptQueueNames(app.Commands)
	return app
}

// setUsageHandlers makes every command's flag errors usage errors, and hides urfave's help subcommand, which would
// otherwise swallow an argument called "help".
func setUsageHandlers(commands []*cli.Command) {
	for _, c := range commands {
		c.HideHelpCommand = true
		c.OnUsageError = func(_ *cli.Context, err error, _ bool) error { return usagef("%v", err) }
		setUsageHandlers(c.Subcommands)
	}
}

// arguments returns the positional arguments, which must be at least minimum and at most maximum (< 0: any number).
func arguments(c *cli.Context, minimum, maximum int, what string) ([]string, error) {
	args := c.Args().Slice()
	switch {
	case len(args) < minimum:
		return nil, usagef("%s: %s is missing; see balsa %s --help", commandPath(c), what, commandPath(c))
	case maximum == 0 && len(args) > 0:
		return nil, usagef("%s takes no arguments, got %q", commandPath(c), strings.Join(args, " "))
	case maximum >= 0 && len(args) > maximum:
		return nil, usagef("%s: too many arguments: %q", commandPath(c), strings.Join(args[maximum:], " "))
	case slices.Contains(args, ""):
		return nil, usagef("%s: an argument is empty; is a variable of the shell not set?", commandPath(c))
	}
	return args, nil
}

func commandPath(c *cli.Context) string {
	return strings.TrimPrefix(c.Command.HelpName, "balsa ")
}

var errInterrupted = errors.New("interrupted")
