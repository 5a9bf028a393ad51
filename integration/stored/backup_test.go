package stored

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// tieredPayments is like payments, but its ended transactions are only in tiered objects. In a stored backup, the topic
// orders is tiered too.
const tieredPayments = "tiered-payments"

func directoryURL(dir string) string {
	return (&url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(dir), "/")}).String()
}

// TestStoredBackups restores the backup of each baseline with this version, and finds everything in it.
func TestStoredBackups(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("without -short it runs in make test-all")
	}
	archives, err := filepath.Glob(filepath.Join("testdata", "backups", "*.tar.zst"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, archive := range archives {
		release := strings.TrimSuffix(filepath.Base(archive), ".tar.zst")
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
			defer cancel()
			store := t.TempDir()
			testkit.Must(t, unpack(archive, store))
			broker, client := startEmpty(t, store)
			testkit.UntilOK(t, "the restore is done", func() error {
				status, err := client.BackupStatus(ctx)
				if err == nil && status.Restore == nil {
					// The oldest backups have ACLs, and do not record that their cluster did not enforce them.
					_, err = client.Restore(ctx, api.RestoreRequest{AllowWeakerSecurity: true})
					return errors.Join(err, errors.New("it has not begun"))
				}
				if err == nil && status.Restore.State != api.JobDone {
					err = fmt.Errorf("%+v", *status.Restore)
				}
				return err
			})
			brokers := []string{broker}
			testkit.Must(t, errors.Join(verify(ctx, brokers), verifyQueues(ctx, broker),
				verifyPayments(ctx, brokers, tieredPayments)))

			// A restore does not copy ZeroMQ endpoints.
			if !slices.Contains(beforeAMQP10, release) {
				verifyAnnotations(t, broker)
			}
		})
	}
}

// startEmpty starts a new cluster of one broker of this version, and returns its address and a client of its HTTP API.
func startEmpty(t *testing.T, store string) (string, api.Client) {
	t.Helper()
	b := servertest.Start(t, map[string]string{
		"balsa.remote.url": directoryURL(store), "balsa.http.listen": loopback.Any(t),
		"balsa.log.level": "warn", "offsets.retention.minutes": "2147483647",
	})
	return b.Address, api.Client{Root: "http://" + b.HTTPAddress()}
}

// TestMakeBackup stores the object store of a baseline, with one backup and the tiered objects that it refers to.
//
//	go test ./integration/stored -run TestMakeBackup -binary /path/to/balsa -release v1.2.3
func TestMakeBackup(t *testing.T) {
	if *binary == "" {
		t.Skip("only to add a baseline: -binary and -release")
	}
	ctx, store := t.Context(), t.TempDir()
	c := harness.StartForTest(t, harness.Options{Nodes: nodes, Binary: *binary, Set: []string{
		"balsa.remote.url=" + directoryURL(store), "balsa.backup.interval.ms=-1",
		"log.retention.check.interval.ms=1000",
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
	}})
	brokers := c.Bootstrap()
	testkit.Must(t, c.CreateTopic(ctx, tieredPayments, 1, 3, map[string]*string{
		"retention.ms": new("-1"), "segment.ms": new("1"), "remote.storage.enable": new("true"),
		"local.retention.bytes": new("1"),
	}))
	testkit.Must(t, errors.Join(fillQueues(ctx, brokers[0], c.Nodes[0].HTTPAddr), fill(ctx, brokers),
		pay(ctx, brokers, tieredPayments, "tiered-"+txID)))
	fillAnnotations(t, brokers[0])
	cl, err := c.Client()
	testkit.Must(t, err)
	defer cl.Close()
	adm := kadm.NewClient(cl)
	_, err = adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{
		{Name: "remote.storage.enable", Value: new("true")}, {Name: "local.retention.ms", Value: new("1")},
	}, orders)
	testkit.Must(t, err)
	// The aborted transaction ends at offset 41.
	testkit.UntilOK(t, "the records are only in the object store", func() error {
		starts, err := adm.ListLocalLogStartOffsets(ctx, orders, tieredPayments)
		starts.Each(func(o kadm.ListedOffset) {
			if o.Offset <= 41 {
				err = fmt.Errorf("%+v", o)
			}
		})
		return err
	})

	client := api.Client{Root: "http://" + c.Nodes[0].HTTPAddr}
	_, err = client.CreateBackup(ctx)
	testkit.Must(t, err)
	testkit.UntilOK(t, "the backup is complete", func() error {
		status, err := client.BackupStatus(ctx)
		if err == nil && status.LastComplete == nil {
			err = fmt.Errorf("%+v", *status)
		}
		return err
	})
	c.Close()
	archives := filepath.Join("testdata", "backups")
	testkit.Must(t, os.MkdirAll(archives, 0o755))
	testkit.Must(t, pack(filepath.Join(archives, *release+".tar.zst"), store))
}
