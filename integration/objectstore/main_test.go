//go:build integration

package objectstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestMain(m *testing.M) {
	if _, err := harness.Build(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// deadline returns a context that ends a step that hangs. A step may download a client, or read half a gigabyte.
func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func until(t *testing.T, what string, f func(ctx context.Context) error) {
	t.Helper()
	ctx := deadline(t)
	testkit.Must(t, harness.Until(ctx, 200*time.Millisecond, what, func() error { return f(ctx) }))
}

// store tells brokers how to reach an object store.
type store struct {
	setting string
	env     []string
	dir     string // empty unless the store is a directory
}

func directoryStore(t *testing.T) store {
	dir := t.TempDir()
	return store{setting: "balsa.remote.url=" + (&url.URL{Scheme: "file", Path: dir}).String(), dir: dir}
}

// s3Store starts SeaweedFS. Where that cannot be installed, it says so and returns a directory.
func s3Store(t *testing.T) store {
	t.Helper()
	s, err := peers.StartS3(deadline(t), t.TempDir())
	if errors.Is(err, peers.ErrUnavailable) {
		t.Logf("SKIP: S3, which a directory replaces: %v", err)
		return directoryStore(t)
	}
	testkit.Must(t, err)
	t.Cleanup(s.Close)
	return store{setting: "balsa.remote.url=" + s.URL("test"), env: s.Env()}
}

// cluster is a running cluster with an object store. It makes backups only on request.
type cluster struct {
	*harness.Cluster
	t *testing.T
}

func (s store) options(brokers int, settings ...string) harness.Options {
	return harness.Options{Nodes: brokers, Env: s.env, Set: append([]string{
		s.setting, "balsa.backup.interval.ms=-1", "balsa.journal.bytes=1048576",
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
	}, settings...)}
}

// start starts the brokers, and waits until all of them can use the store.
func start(t *testing.T, o harness.Options, prepare ...func(*harness.Cluster)) cluster {
	t.Helper()
	c := cluster{harness.StartForTest(t, o, prepare...), t}
	until(t, "every broker can use the store", func(ctx context.Context) error {
		brokers, err := c.Brokers(ctx)
		if err != nil || len(brokers) != o.Nodes {
			return errors.Join(err, fmt.Errorf("the brokers are %v", brokers))
		}
		_, err = c.try(ctx, "remote", "check")
		return err
	})
	return c
}

// try runs a command, and returns its standard output.
func (c cluster) try(ctx context.Context, args ...string) (string, error) {
	all := slices.Concat(args, []string{"--brokers", strings.Join(c.Bootstrap(), ",")})
	cmd := exec.CommandContext(ctx, c.Binary(), all...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("balsa %s: %w\n%s%s", strings.Join(args, " "), err, out, stderr.String())
	}
	return string(out), err
}

// run runs a command that must succeed.
func (c cluster) run(args ...string) string {
	c.t.Helper()
	out, err := c.try(deadline(c.t), args...)
	testkit.Must(c.t, err)
	return out
}

// backUp makes backups until one is complete. A backup may fail or be partial while brokers are down or overloaded.
func (c cluster) backUp() api.Backup {
	c.t.Helper()
	var job api.BackupJob
	until(c.t, "a backup is complete", func(ctx context.Context) error {
		out, err := c.try(ctx, "backup", "create", "--wait", "-o", "json")
		job = api.BackupJob{}
		if err == nil {
			err = json.Unmarshal([]byte(out), &job)
		}
		if err == nil && (job.Backup == nil || !job.Backup.Complete()) {
			err = fmt.Errorf("the backup is not complete: %s", out)
		}
		if err != nil {
			c.t.Log(err)
		}
		return err
	})
	return *job.Backup
}

// statusSays returns an error unless the output of `balsa cluster status` contains a text.
func (c cluster) statusSays(ctx context.Context, text string) error {
	out, err := c.try(ctx, "cluster", "status")
	if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
		return errors.Join(err, fmt.Errorf("%q is not in\n%s", text, out))
	}
	return nil
}
