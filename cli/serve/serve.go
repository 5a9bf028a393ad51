// Package serve implements the commands that run a broker or prepare its files: serve, dev, cert, config check and
// config show.
package serve

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/units"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/server"
)

func serveFlags() []cli.Flag {
	var flags []cli.Flag
	for _, f := range settingFlags {
		defaultText := ""
		for _, e := range config.DescribeBroker(config.Default()) {
			if e.Name == f.setting && !e.Null {
				defaultText = strings.TrimPrefix(e.Value, defaultListener+"://")
			}
		}
		if f.flag == "bootstrap-expect" {
			defaultText = "1; 0 with --join"
		}
		flags = append(flags, &cli.StringFlag{Name: f.flag, Usage: f.usage, DefaultText: defaultText})
	}
	return append(append(flags, secureFlag()), configFlags()...)
}

func Command() *cli.Command {
	return &cli.Command{
		Name: "serve", Usage: "run a broker",
		Description: "Without flags: a complete single broker on 127.0.0.1 (Kafka 9092, cluster 9192, gossip 9193, HTTP 9644) with its\n" +
			"data in ./balsa-data. SIGTERM or Ctrl-C stops it gracefully; a second one at once.\n\n" +
			"Examples:\n" +
			"  balsa serve\n" +
			"  balsa serve --node-id 2 --data-dir /var/lib/balsa --kafka-listen 0.0.0.0:9092 --kafka-advertise broker-2:9092 \\\n" +
			"    --cluster-listen broker-2:9192 --gossip-listen broker-2:9193 --join broker-1:9193,broker-3:9193 --bootstrap-expect 3\n" +
			"  balsa serve --config-file balsa.yaml --set num.partitions=3\n" +
			"  balsa cert create secure/ --hosts localhost && balsa serve --secure secure/",
		Flags: append(serveFlags(),
			&cli.BoolFlag{Name: "pprof", Usage: "serve Go's profiles under /debug/pprof/ (balsa.http.pprof.enable)"},
			&cli.StringFlag{
				Name: "memory-limit", Usage: "`SIZE` that the broker's memory stays under, such as 1GiB", DefaultText: words.Bytes(server.MemoryLimit),
				EnvVars: []string{"BALSA_MEMORY_LIMIT"},
			},
		),
		Action: serve,
	}
}

// loadServe turns flags, environment and file into the checked options of a broker that does not log yet.
func loadServe(c *cli.Context) (server.Options, error) {
	b, err := loadSettings(c)
	if err != nil {
		return server.Options{}, err
	}
	o := serverOptions(b)
	o.Pprof = o.Pprof || c.Bool("pprof")
	_, err = server.AddressesOf(b)
	return o, err
}

func serverOptions(b *config.Broker) server.Options {
	return server.Options{Config: b, Pprof: b.Pprof(), Version: base.Version, Commit: base.Commit}
}

func serve(c *cli.Context) error {
	if err := checkPlatform(runtime.GOOS); err != nil {
		return err
	}
	o, err := loadServe(c)
	if err != nil {
		return err
	}
	o.Logger, o.Tail = server.NewLogger(o.Config, c.App.ErrWriter)
	if err := prepareProcess(c, o.Logger, 1); err != nil {
		return err
	}
	s, err := server.Start(c.Context, o)
	if err != nil {
		return err
	}
	if err := s.WaitReady(c.Context); err != nil {
		return orInterrupted(c.Context, s.Stop(), err)
	}
	printReady(c.App.Writer, o.Config, s.HTTPAddress(), c.String("secure"))
	select {
	case <-c.Context.Done():
		o.Logger.Info("stopping; once more stops at once")
		return s.Stop()
	case err := <-s.Failed():
		_ = s.Stop()
		return err
	}
}

// checkPlatform says whether a broker keeps its promises on a system. On Windows the name of a new file cannot be made durable, so
// what was acknowledged could be gone after a loss of power.
func checkPlatform(system string) error {
	if system == "windows" {
		return base.Usagef("balsa serve runs on Linux and macOS: on Windows an acknowledged record may not outlive a loss of power. Here, balsa dev runs a cluster to try things out, and all commands work against brokers elsewhere")
	}
	return nil
}

// orInterrupted is what ended a start: a signal is not a failure.
func orInterrupted(ctx context.Context, stopErr, err error) error {
	if ctx.Err() != nil {
		return stopErr
	}
	return err
}

// clientAddress is the first address that clients are told.
func clientAddress(b *config.Broker) string {
	a, err := server.AddressesOf(b)
	if err != nil {
		return ""
	}
	return a.Kafka[0].Advertise
}

// printReady says that the broker serves clients, and shows a person at a terminal what to try first. Journals and container logs get one
// line. secured is the folder of --secure.
func printReady(w io.Writer, b *config.Broker, httpAddress, secured string) {
	first := clientAddress(b)
	brokers := ""
	if first != base.DefaultBrokers {
		brokers = " --brokers " + first
	}
	if secured != "" {
		brokers += " --client-config " + filepath.Join(secured, ClientProperties)
	}
	fmt.Fprintf(w, "%s is ready: broker %d at %s, data in %s%s\n", nameAndVersion(), b.NodeID(), first, b.DataDir(), consoleText(b, httpAddress))
	if !base.IsTerminal(w) {
		return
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

// consoleURL is where a browser on this host finds the console. Other clients find health, metrics and status there.
func consoleURL(b *config.Broker, httpAddress string) string {
	scheme := "http"
	if encrypted, _ := b.HTTPSecurity(); encrypted {
		scheme = "https"
	}
	return scheme + "://" + localAddress(httpAddress) + "/"
}

// consoleText ends the line that says that a broker is ready.
func consoleText(b *config.Broker, httpAddress string) string {
	if httpAddress == "" {
		return ""
	}
	return ", console at " + consoleURL(b, httpAddress)
}

// localAddress is a listening address as a client on this host writes it: a wildcard becomes loopback.
func localAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if ip := net.ParseIP(host); err == nil && ip != nil && ip.IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return address
}

// prepareProcess sets up what belongs to the process, for this many brokers in it.
func prepareProcess(c *cli.Context, logger *slog.Logger, brokers int) error {
	limit := int64(server.MemoryLimit) * int64(brokers)
	if given := c.String("memory-limit"); given != "" {
		var err error
		if limit, err = parseSize(given); err != nil {
			return base.Usagef("--memory-limit: %v", err)
		}
	} else if os.Getenv("GOMEMLIMIT") != "" {
		limit = 0 // the runtime has read it
	}
	return server.PrepareProcess(c.Context, logger, limit)
}

// parseSize reads a size of memory: 512MiB, 1GiB, 400M or a number of bytes.
func parseSize(s string) (int64, error) {
	n, err := units.Size(s)
	if err != nil || n < 64<<20 || n > 1<<50 {
		return 0, fmt.Errorf("%q is not a size of at least 64MiB", s)
	}
	return n, nil
}

// nameAndVersion is the program with its version. A build without one is just balsa: "balsa dev" would be the command.
func nameAndVersion() string {
	if base.Version == base.NoVersion {
		return "balsa"
	}
	return "balsa " + base.Version
}
