// Package serve implements the commands that run a broker or prepare its files: serve, dev, cert, config check and
// config show.
package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	_ "net/http/pprof" // for --pprof; no port serves http.DefaultServeMux itself
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/units"
	"github.com/balsa-broker/balsa/server"
)

func serveFlags() []cli.Flag {
	var flags []cli.Flag
	for _, f := range settingFlags {
		defaultText := strings.TrimPrefix(defaultValues()[f.setting], defaultListener+"://")
		if f.flag == "bootstrap-expect" {
			defaultText = "1; 0 with --join"
		}
		flags = append(flags, &cli.StringFlag{Name: f.flag, Usage: f.usage, DefaultText: defaultText})
	}
	return append(append(flags, secureFlag(), insecureFlag(), previousSecurityFlag()), configFlags()...)
}

// defaultValues maps each broker setting to its default. Every command builds the flags of serve several times.
var defaultValues = sync.OnceValue(func() map[string]string {
	values := map[string]string{}
	for _, e := range config.DescribeBroker(config.Default()) {
		values[e.Name] = e.Value
	}
	return values
})

func Command() *cli.Command {
	return &cli.Command{
		Name: "serve", Usage: "run a broker",
		Description: `Without flags, runs a single broker on 127.0.0.1 with its data in ./balsa-data. It uses port
9092 for Kafka and AMQP clients, 9192 for traffic between brokers, 9193 for gossip, and 9644 for HTTP. If they are
free, it also uses 5672 for AMQP clients, and 8081, 9876, 10909 and 10911 for RocketMQ clients. SIGTERM or Ctrl-C
stops the broker gracefully, and a second signal stops it immediately.

Examples:
  balsa serve
  balsa serve --node-id 2 --data-dir /var/lib/balsa --secure /etc/balsa/secret \
    --kafka-listen 0.0.0.0:9092 --kafka-advertise broker-2:9092 \
    --cluster-listen broker-2:9192 --gossip-listen broker-2:9193 \
    --join broker-1:9193,broker-3:9193 --bootstrap-expect 3
  balsa serve --config-file balsa.yaml --set num.partitions=3
  openssl rand -base64 32 > secret && balsa serve --secure secret`,
		Flags: append(append(serveFlags(), orchestratorFlags()...),
			&cli.BoolFlag{Name: "pprof", Usage: "serve Go's profiles under /debug/pprof/ (balsa.http.pprof.enable)"},
			memoryLimitFlag(),
		),
		Action: withLoggedError(withExitLimit(serve)),
	}
}

// loadServe is like loadSettings, but also checks that the addresses can be connected to.
func loadServe(c *cli.Context) (settings, error) {
	s, err := loadSettings(c)
	if err != nil {
		return s, err
	}
	if _, err := server.AddressesOf(s.Broker); err != nil {
		return s, s.explain(err)
	}
	return s, s.explain(checkOpenness(c, s.Broker))
}

func serverOptions(b *config.Broker) server.Options {
	return server.Options{Config: b, Pprof: b.Pprof(), Version: base.Version, Commit: base.Commit}
}

func serve(c *cli.Context) error {
	useLogFormat(c, givenLogFormat(c))
	if err := checkPlatform(runtime.GOOS); err != nil {
		return err
	}
	s, err := loadServe(c)
	if err != nil {
		return err
	}
	defer surviveHangup(c)()
	o := serverOptions(s.Broker)
	o.Account = server.Account(s.image.Account)
	o.Pprof = o.Pprof || c.Bool("pprof")
	o.DropSecurity = c.String("previous-security") == "drop"
	o.DNSCache = c.Duration(dnsCacheFlag)
	o.Logger, o.Tail = server.NewLogger(o.Config, logStream(c.App.ErrWriter))
	s.image.Notes.Log(c.Context, o.Logger)
	for {
		err := runBroker(c, o, &s.image)
		if !errors.Is(err, datadir.ErrRestart) || c.Err() != nil {
			return s.explain(err)
		}
	}
}

// runBroker runs a broker until it fails or the process receives a signal.
func runBroker(c *cli.Context, o server.Options, image *container.Container) (err error) {
	// The broker may run long after a signal, and needs the tuning of the process until it stops.
	running, cancel := context.WithCancel(context.WithoutCancel(c.Context))
	defer cancel()
	if o.Memory, err = prepareProcess(running, c, o.Logger, 1); err != nil {
		return err
	}
	// Start has the better explanation for an unusable directory.
	recordErr := errors.Join(image.RecordChoice(), image.RecordAccount(o.Config.DataDir(), o.Config.Secured()))
	s, err := server.Start(c.Context, o)
	if err != nil {
		return err
	}
	if recordErr != nil {
		return errors.Join(recordErr, s.Stop())
	}
	if image.Opened || c.String("previous-security") != "" {
		if err := recordUnsecured(o.Config); err != nil {
			o.Logger.Warn("the data directory stays private, so the next start treats it as secured", "err", err)
		}
	}
	switch err := s.WaitReady(c.Context); {
	case err != nil && c.Err() != nil: // Others may rely on a broker that is not ready.
		return stopInTurn(s, c.Duration(stopWaitFlag), o.Logger)
	case err != nil:
		return orInterrupted(c.Context, awaitExit(s.Done(), server.ExitLimit, s.Stop), err)
	}
	properties, err := writeAdminFiles(s, o.Config)
	if err != nil {
		o.Logger.Warn("the administrator's client configuration was not written", "err", err)
	}
	if dir := c.String("secure"); dir != "" && o.Config.ClusterSecret() == "" {
		properties = filepath.Join(dir, ClientProperties)
	}
	printReady(c.App.Writer, o.Config, s.HTTPAddress(), properties)
	select {
	case <-c.Context.Done():
		o.Logger.Info("stopping; a second signal stops the broker immediately")
		return stopInTurn(s, c.Duration(stopWaitFlag), o.Logger)
	case err := <-s.Failed():
		_ = awaitExit(s.Done(), server.ExitLimit, s.Stop)
		return err
	}
}

// checkPlatform returns an error if a broker cannot guarantee durability on this operating system. Windows cannot make
// the name of a new file durable, so acknowledged records could be lost in a power failure.
func checkPlatform(system string) error {
	if system == "windows" {
		return base.Usagef("balsa serve runs only on Linux and macOS, because on Windows an acknowledged record " +
			"could be lost in a power failure. Use balsa dev for a test cluster; other commands work with remote " +
			"brokers")
	}
	return nil
}

// orInterrupted chooses the error to report after a failed start. It returns stopErr if a signal interrupted the start,
// and err otherwise.
func orInterrupted(ctx context.Context, stopErr, err error) error {
	if ctx.Err() != nil {
		return stopErr
	}
	return err
}

// clientAddress returns the first advertised Kafka address.
func clientAddress(b *config.Broker) string {
	a, err := server.AddressesOf(b)
	if err != nil {
		return ""
	}
	return a.Kafka[0].Advertise
}

// printReady announces that the broker serves clients. It prints one line, and also some example commands if w is a
// terminal. The argument properties is the administrator's client configuration, or empty.
func printReady(w io.Writer, b *config.Broker, httpAddress, properties string) {
	first := clientAddress(b)
	fmt.Fprintf(w, "%s is ready: broker %d at %s, data in %s%s\n", nameAndVersion(), b.NodeID(), first, b.DataDir(), consoleText(b, httpAddress))
	if properties != "" && b.ClusterSecret() != "" {
		fmt.Fprintf(w, "The client configuration of the user %s is %s\n", firstUser, properties)
	}
	if !base.IsTerminal(w) {
		return
	}
	brokers := ""
	if !base.ReachedByDefault(first) {
		brokers = " --brokers " + humanize.Shell(first)
	}
	if properties != "" {
		brokers += " --client-config " + humanize.Shell(properties)
	}
	program := base.ProgramName()
	fmt.Fprintf(w, "\n  %s topic create greetings%s\n", program, brokers)
	fmt.Fprintf(w, "  echo hello | %s produce greetings%s\n", program, brokers)
	fmt.Fprintf(w, "  %s consume greetings%s\n", program, brokers)
	if httpAddress != "" {
		fmt.Fprintf(w, "\nOr do the same in a browser: %s\n", consoleURL(b, httpAddress))
	}
	fmt.Fprintln(w, "\nCtrl-C stops it.")
}

// consoleURL returns the URL of the console for a browser on this host.
func consoleURL(b *config.Broker, httpAddress string) string {
	scheme := "http"
	if encrypted, _ := b.HTTPSecurity(); encrypted {
		scheme = "https"
	}
	return scheme + "://" + localAddress(httpAddress) + "/"
}

// consoleText returns the part of the ready message that names the console.
func consoleText(b *config.Broker, httpAddress string) string {
	if httpAddress == "" {
		return ""
	}
	return ", console at " + consoleURL(b, httpAddress)
}

// localAddress converts a listen address to one that a local client can dial: a wildcard becomes loopback.
func localAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if ip := net.ParseIP(host); err == nil && ip != nil && ip.IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return address
}

// prepareProcess applies process-wide limits for the given number of brokers.
func prepareProcess(
	ctx context.Context, c *cli.Context, logger *slog.Logger, brokers int,
) (*server.ProcessMemory, error) {
	limit, err := memoryLimit(c)
	if err != nil {
		return nil, err
	}
	return server.PrepareProcess(ctx, logger, limit, brokers)
}

func memoryLimitFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "memory-limit", Usage: "memory limit `SIZE` of the broker, such as 1GiB",
		DefaultText: "that of the container or machine",
		EnvVars:     []string{"BALSA_MEMORY_LIMIT"},
	}
}

// memoryLimit returns the value of --memory-limit in bytes, or 0 if it is not set.
func memoryLimit(c *cli.Context) (int64, error) {
	given := c.String("memory-limit")
	if given == "" {
		return 0, nil
	}
	limit, err := parseSize(given)
	if err != nil {
		return 0, base.Usagef("%s: %v", flagOrVariable("memory-limit", given), err)
	}
	return limit, nil
}

// parseSize parses a memory limit between 64 MiB and 1 PiB, such as 512MiB, 1GiB, 400M or a number of bytes.
func parseSize(s string) (int64, error) {
	n, err := units.Size(s)
	if err != nil || n < 64<<20 || n > 1<<50 {
		return 0, fmt.Errorf("%q is not a size of at least 64MiB", s)
	}
	return n, nil
}

// nameAndVersion returns "balsa VERSION". A build without a version has the placeholder "dev", which is omitted because
// "balsa dev" would look like the command of that name.
func nameAndVersion() string {
	if base.Version == base.NoVersion {
		return "balsa"
	}
	return "balsa " + base.Version
}
