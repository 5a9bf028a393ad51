package stored

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	"github.com/balsa-broker/balsa/server/servertest"
)

// nodes is how many brokers wrote an archive.
const nodes = 3

// beforeQueues are the baselines that had neither queues nor users.
var beforeQueues = []string{"2ca8832", "319b9a6", "49aa284"}

// beforeAMQP10 are the later baselines that had neither AMQP 1.0 nor ZeroMQ.
var beforeAMQP10 = []string{"1993ab0", "f1ea8f36", "df48c05c", "2a235658"}

var (
	binary  = flag.String("binary", "", "the binary of a baseline: TestMake stores its data folders in testdata")
	release = flag.String("release", "", "the name of that baseline")
)

// TestStoredFolders opens the data folders of each baseline with this version: the brokers find each other again, and everything is there.
func TestStoredFolders(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("without -short it runs in make test-all")
	}
	archives, err := filepath.Glob(filepath.Join("testdata", "*.tar.zst"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}

	// Each cluster wakes hundreds of replicas at once. Eight such clusters would starve each other's elections.
	const concurrentClusters = 2
	running := make(chan struct{}, concurrentClusters)
	for _, archive := range archives {
		t.Run(strings.TrimSuffix(filepath.Base(archive), ".tar.zst"), func(t *testing.T) {
			t.Parallel()
			running <- struct{}{}
			t.Cleanup(func() { <-running })
			dir := t.TempDir()
			if err := unpack(archive, dir); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			first, brokers, zeroMQAddress := open(t, dir)
			if level := first.Services().Node.Image().Feature(meta.FeatureBalsa); level != meta.OldestLevel {
				t.Errorf("the brokers serve at balsa.version %d, want %d", level, meta.OldestLevel)
			}
			if err := verify(ctx, brokers); err != nil {
				t.Error(err)
			}

			release, _, _ := strings.Cut(filepath.Base(archive), "-")
			if slices.Contains(beforeQueues, release) {
				return
			}
			if err := verifyQueues(ctx, brokers[0]); err != nil {
				t.Error(err)
			}
			verifyWithAMQP10(t, first)

			if !slices.Contains(beforeAMQP10, release) {
				verifyAnnotations(t, first.Address)
				verifyZeroMQ(t, first, zeroMQAddress)
			}
		})
	}
}

// verifyWithAMQP10 reads what verifyQueues has left.
func verifyWithAMQP10(t *testing.T, b *servertest.Broker) {
	c, err := amqp10test.Dial(b.Address, amqp10test.Options{VHost: vhost})
	testkit.Must(t, err)
	defer c.Close()
	for queue, want := range queueContents() {
		link, err := c.Receiver(queue)
		testkit.Must(t, err)
		list, err := link.Drain(100)
		var got []string
		for _, d := range list {
			got = append(got, d.Value().Text())
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("queue %s has %v, want %v: %v", queue, got, want, err)
		}
	}
}

// open starts a broker of this version on each data directory, and returns the first one, all addresses, and the
// address at which the first one serves the stored ZeroMQ port.
func open(t *testing.T, dir string) (first *servertest.Broker, addresses []string, zeroMQAddress string) {
	t.Helper()
	brokers := servertest.StartCluster(t, nodes, func(id int) map[string]string {
		settings := map[string]string{
			"log.dirs": filepath.Join(dir, fmt.Sprint("broker-", id)), "balsa.bootstrap.expect": "0",
			"balsa.log.level": "warn", "offsets.retention.minutes": "2147483647",
		}
		if id == 1 {
			zeroMQAddress = allowTasksPort(t, settings)
		}
		return settings
	})
	for _, b := range brokers {
		addresses = append(addresses, b.Address)
	}
	return brokers[0], addresses, zeroMQAddress
}

// TestMake stores the data folders of a baseline: once after a clean stop, once after a kill.
//
//	go test ./integration/stored -run TestMake -binary /path/to/balsa -release v1.2.3
func TestMake(t *testing.T) {
	if *binary == "" {
		t.Skip("only to add a baseline: -binary and -release")
	}
	for _, stop := range []struct {
		name string
		f    func(*harness.Node) error
	}{{"stopped", (*harness.Node).Stop}, {"killed", (*harness.Node).Kill}} {
		dir := t.TempDir()
		c, err := harness.New(harness.Options{Nodes: nodes, Dir: dir, Binary: *binary, Set: []string{"balsa.journal.bytes=1048576"}})
		if err != nil {
			t.Fatal(err)
		}
		c.AllowZeroMQ()
		if err := c.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		var brokers []string
		for _, n := range c.Nodes {
			brokers = append(brokers, n.KafkaAddr)
		}
		if err := errors.Join(fillQueues(t.Context(), brokers[0], c.Nodes[0].HTTPAddr), fill(t.Context(), brokers)); err != nil {
			t.Fatal(err)
		}
		fillAnnotations(t, brokers[0])
		fillZeroMQ(t, c)
		for _, n := range c.Nodes {
			if err := errors.Join(stop.f(n), os.Remove(n.Log)); err != nil {
				t.Fatal(err)
			}
		}
		if err := pack(filepath.Join("testdata", *release+"-"+stop.name+".tar.zst"), dir); err != nil {
			t.Fatal(err)
		}
	}
}
