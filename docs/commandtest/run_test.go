// Package commandtest runs the commands that README.md and the user manual show.
//
// Each page gets its own brokers and working directory, and its commands run in order. Every command must exit with 0.
// If the page shows it after a "$ " prompt, it must also print the lines that follow. A command that cannot run here
// (see whyNotRun) must at least use commands and flags that exist. In a page, write an address other than
// 127.0.0.1:9092 or tcp://127.0.0.1:PORT as a placeholder, such as HOST:PORT, so that the test does not connect to it.
//
// TestManualOnOneCluster (`make manual`) also runs the README, the tutorial and the user pages in order on one cluster,
// with their programs. These pages must therefore not use one name for different things.
package commandtest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

const repository = "../.."

// followTime is how long a command with --follow runs before the test stops it.
const followTime = time.Second

// TestMain makes the test binary act as balsa when it is called by that name, which saves building the real binary.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "balsa" {
		os.Exit(cli.Main(os.Args))
	}
	os.Exit(m.Run())
}

func TestCommandsOfThePages(t *testing.T) {
	if testing.Short() {
		t.Skip("starts several hundred processes")
	}
	pages, err := filepath.Glob(filepath.Join(repository, "docs", "*.md"))
	testkit.Must(t, err)
	for name := range fixtures {
		if !slices.Contains(pages, filepath.Join(repository, "docs", name)) {
			t.Errorf("there is a fixture for %s, but no such page", name)
		}
	}
	for _, path := range append(pages, filepath.Join(repository, "README.md")) {
		source, err := os.ReadFile(path)
		testkit.Must(t, err)
		if commands := extract(source); len(commands) > 0 {
			t.Run(filepath.Base(path), func(t *testing.T) {
				t.Parallel()
				runPage(t, filepath.Base(path), source, commands)
			})
		}
	}
}

// The quick start shows what its commands print, so that TestCommandsOfThePages compares the output.
func TestReadmeShowsOutput(t *testing.T) {
	source, err := os.ReadFile(filepath.Join(repository, "README.md"))
	testkit.Must(t, err)
	compared := slices.DeleteFunc(extract(source), func(c command) bool {
		return c.output == "" || whyNotRun("README.md", c) != ""
	})
	if len(compared) < 8 {
		t.Errorf("README.md shows the output of only %d commands", len(compared))
	}
}

func runPage(t *testing.T, page string, source []byte, commands []command) {
	f := fixtures[page]
	s := newShell(t, f)
	if f.other != "" {
		other := startCluster(t, 1, false)
		host, _, _ := strings.Cut(f.other, ":")
		s.other = []string{f.other, other.Address, host + ":9644", other.HTTPAddress()}
	}
	for _, line := range f.setup {
		s.run(line)
	}
	for _, c := range commands {
		if reason := whyNotRun(page, c); reason != "" {
			t.Logf("checked (%s): %s", reason, c.line)
			for _, args := range c.balsaCalls() {
				// balsa rejects an unknown command or flag before it prints the help. A trailing flag that takes a
				// value consumes the first --help.
				s.run("balsa " + strings.Join(args, " ") + " --help --help")
			}
			continue
		}
		if _, err := exec.LookPath("kcat"); c.usesKcat() && err != nil {
			t.Logf("skipped (kcat is not installed): %s", c.line)
			continue
		}
		for part, line := range f.before {
			if strings.Contains(c.line, part) {
				s.run(line)
			}
		}
		began := time.Now()
		got := s.run(c.line)
		t.Logf("ran in %.1f s: %s", time.Since(began).Seconds(), c.line)
		s.compare(c, got)
	}
	for _, line := range f.after {
		s.run(line)
	}
	if f.python != "" {
		s.runPython(source, f.python)
	}
}

// A shell runs command lines in one working directory, against one cluster.
type shell struct {
	t     *testing.T
	dir   string
	env   []string
	adapt *strings.Replacer // It replaces the default addresses and paths with those of the test.
	other []string          // It has the page's addresses of a second cluster, each followed by the real one.
}

func newShell(t *testing.T, f fixture) *shell {
	self, err := os.Executable()
	testkit.Must(t, err)
	bin := t.TempDir()
	testkit.Must(t, os.Symlink(self, filepath.Join(bin, "balsa")))
	packagedConfig, err := filepath.Abs(filepath.Join(repository, "deploy", "package", "balsa.yaml"))
	testkit.Must(t, err)

	first := startCluster(t, max(f.brokers, 1), f.store)
	address := first.Address
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "BALSA_") })
	env = append(env, "XDG_CONFIG_HOME="+t.TempDir()) // for profiles
	return &shell{
		t:   t,
		dir: t.TempDir(),
		env: append(env, "PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"), "BALSA_BROKERS="+address),
		adapt: strings.NewReplacer(
			"127.0.0.1:9092", address,
			"127.0.0.1:5672", address, // The Kafka port serves AMQP too.
			"tcp://127.0.0.1:", "tcp://"+zeroMQHost(t)+":",
			"/var/lib/balsa", first.Config.DataDir(),
			"/etc/balsa/balsa.yaml", packagedConfig,
			"balsa health", "balsa health --http "+first.HTTPAddress(),
			"balsa bench latency", "balsa bench latency --duration 200ms --partitions 1",
		),
	}
}

// run returns what a command line prints. It fails the test unless the command succeeds.
func (s *shell) run(line string) string {
	s.t.Helper()
	out, err := s.try(line)
	if err != nil {
		s.t.Errorf("$ %s\n%sfailed: %v", line, out, err)
	}
	return out
}

// compare fails the test if the page shows other output for a command.
func (s *shell) compare(c command, got string) {
	s.t.Helper()
	if c.output != "" && !matches(c.output, got) {
		s.t.Errorf("$ %s\nprints\n%s\nbut the page shows\n%s", c.line, got, c.output)
	}
}

// try returns what a command line prints, and whether it has failed.
func (s *shell) try(line string) (string, error) {
	follows := slices.Contains(words(line), "--follow") && !slices.Contains(words(line), "--count")
	timeout := testkit.Timeout
	if follows {
		timeout = followTime
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	adapted := s.adapt.Replace(strings.NewReplacer(s.other...).Replace(line))
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", adapted)
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.dir, s.env, 10*time.Second
	out, err := cmd.CombinedOutput()
	if follows && ctx.Err() != nil {
		err = nil
	}
	return string(out), err
}

// zeroMQHost returns the test's own loopback address, on which a page can use the ports that it shows.
func zeroMQHost(t *testing.T) string { return strings.TrimSuffix(loopback.Any(t), ":0") }

// startCluster starts n brokers, and returns the first.
func startCluster(t *testing.T, n int, withStore bool) *servertest.Broker {
	data, store := t.TempDir(), t.TempDir()
	return servertest.StartCluster(t, n, func(id int) map[string]string {
		settings := map[string]string{
			"log.dirs":          filepath.Join(data, strconv.Itoa(id)),
			"balsa.http.listen": loopback.Any(t),
			"balsa.mirror.dir":  filepath.Join(data, "mirrors"),
			// ZeroMQ endpoints are allowed as in `balsa dev`, but on the test's own address.
			"balsa.zeromq.listen":        zeroMQHost(t) + ":1024-9999",
			"balsa.zeromq.port.offset":   strconv.Itoa(100 * (id - 1)),
			"balsa.zeromq.connect.hosts": zeroMQHost(t),
			// These settings only save time.
			"offsets.topic.num.partitions":     "1",
			"group.initial.rebalance.delay.ms": "0",
		}
		if withStore {
			settings["balsa.remote.url"] = "file://" + store
		}
		return settings
	})[0]
}
