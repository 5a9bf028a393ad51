//go:build integration

package integration

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/deliveries"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// oldest is the first compatibility baseline. Its clusters have the lowest feature level that LatestBaseline supports.
const oldest, lowestLevel = "49aa284", 3

// upgrade is a cluster of three brokers of an older commit, under load.
type upgrade struct {
	*testing.T
	*harness.Cluster
	load     *harness.Load
	old, new string // binaries
}

const upgraded, upgradedPartitions = "upgraded", 3

// newUpgrade starts the brokers with the binary of the commit first.
func newUpgrade(t *testing.T, first string, settings ...string) *upgrade {
	t.Helper()
	u := &upgrade{T: t, old: harness.BuildForTest(t, upgradeFrom())}
	var err error
	u.new, err = harness.Build()
	testkit.Must(t, err)
	options := harness.Options{Nodes: 3, Binary: harness.BuildForTest(t, first), Set: settings}
	u.Cluster = harness.StartForTest(t, options)
	return u
}

// upgradeFrom returns the version from which rolling upgrades start: a commit, a tag or the path of a binary.
func upgradeFrom() string { return cmp.Or(os.Getenv("BALSA_UPGRADE_FROM"), harness.LatestBaseline) }

func (u *upgrade) startLoad() {
	u.Helper()
	t := u.T
	testkit.Must(t, u.CreateTopic(deadline(t, 30*time.Second), upgraded, upgradedPartitions, 3, map[string]*string{
		"segment.bytes": new("1048576"), // rolls, so that checkpoints are written and read
	}))
	var err error
	u.load, err = u.StartLoad(upgraded, upgradedPartitions, harness.LoadOptions{Readers: 1, Pace: time.Millisecond, RecordSize: 2000})
	testkit.Must(t, err)
	testkit.Must(t, u.load.WaitAcks(deadline(t, 30*time.Second)))
}

// roll takes every broker to a binary, one after the other, each once the cluster is whole again.
func (u *upgrade) roll(to string) {
	u.Helper()
	for _, n := range u.Nodes {
		u.restart(n, to)
	}
}

func (u *upgrade) restart(n *harness.Node, to string) {
	u.Helper()
	u.load.ResetGaps()
	if n.Running() {
		testkit.Must(u.T, n.Stop())
	}
	n.Binary = to
	testkit.Must(u.T, n.Start())
	testkit.Must(u.T, n.WaitReady(deadline(u.T, 30*time.Second)))
	testkit.Must(u.T, u.load.WaitAcks(deadline(u.T, 30*time.Second)))
	testkit.Must(u.T, u.WaitCaughtUp(deadline(u.T, 60*time.Second), upgraded, upgradedPartitions))
	var gap time.Duration
	for p := range int32(upgradedPartitions) {
		gap = max(gap, u.load.Gap(p))
	}
	version := "the new version"
	if to == u.old {
		version = "the old version"
	}
	u.Logf("broker %d runs %s; longest pause of writes %v", n.ID, version, gap.Round(time.Millisecond))
}

// finish checks the whole history, and every replica against the others.
func (u *upgrade) finish() {
	u.Helper()
	verifyHistory(u.T, u.Cluster, u.load)
}

// A cluster of the latest baseline is upgraded, downgraded and upgraded again, under load. Its records, committed
// offsets and messages stay, whichever feature level it had.
func TestUpgradeAndDowngrade(t *testing.T) {
	t.Parallel()
	t.Run("lowest level", func(t *testing.T) {
		t.Parallel()
		u := newUpgrade(t, oldest)
		u.startLoad()
		u.roll(u.old)
		u.wantLevel(lowestLevel)

		// The first upgraded broker raises the level, so the older brokers begin to serve queues.
		u.restart(u.Nodes[0], u.new)
		u.wantLevel(meta.OldestLevel)
		u.upgradeAndDowngrade()
	})
	t.Run("highest level", func(t *testing.T) {
		t.Parallel()
		u := newUpgrade(t, upgradeFrom())
		u.startLoad()
		u.upgradeAndDowngrade()
	})
}

func (u *upgrade) upgradeAndDowngrade() {
	ctx := deadline(u.T, 10*time.Minute)
	adm := kadm.NewClient(u.newClient())
	u.commitOffset(adm, 7)
	u.fillBacklog()
	queues, err := u.StartQueueLoad(ctx, harness.QueueLoadOptions{
		Prefix: "jobs", Queues: int(deliveries.Styles), Styles: deliveries.Styles, Pace: 10 * time.Millisecond,
	})
	testkit.Must(u.T, err)
	defer queues.Stop()

	for i, binary := range []string{u.new, u.old, u.new} {
		for _, n := range u.Nodes {
			u.restart(n, binary)
			testkit.Must(u.T, queues.WaitProgress(ctx))
		}
		u.committed(adm, int64(7+i))
		u.commitOffset(adm, int64(8+i))
	}

	u.run("balsa feature upgrade")
	u.wantLevel(meta.BalsaLevel)
	testkit.Must(u.T, queues.WaitProgress(ctx))
	u.readBacklog()
	_, err = queues.Finish(ctx)
	testkit.Must(u.T, err)
	u.downgradeTooLate()
	u.finish()
}

// downgradeTooLate starts the older version after the feature level was raised, and then undoes that mistake.
func (u *upgrade) downgradeTooLate() {
	n := u.Nodes[2]
	testkit.Must(u.T, n.Stop())
	n.Binary = u.old
	testkit.Must(u.T, n.Start())

	const cause = "does not support the cluster's balsa.version"
	until(u.T, "the others refuse the broker, and both sides name the cause", func(ctx context.Context) error {
		safety, err := api.Client{Root: "http://" + u.Nodes[0].HTTPAddr}.Safety(ctx)
		if err == nil && (!strings.Contains(safety.Of(int32(n.ID)).Fault, cause) || !n.Printed(cause)) {
			err = fmt.Errorf("the others report %+v, and the broker logs\n%s", safety.Of(int32(n.ID)), n.Tail(1000))
		}
		return err
	})
	u.restart(n, u.new)
}

// A broker does not serve beside brokers that are older than the latest baseline, and names the remedy. Once they are
// stopped, the upgrade succeeds, even while one of them stays down.
func TestUpgradeFromAnOlderBaselineNeedsAStop(t *testing.T) {
	t.Parallel()
	u := newUpgrade(t, oldest)
	u.startLoad()
	ctx := deadline(t, 5*time.Minute)
	startNew := func(n *harness.Node) {
		testkit.Must(t, n.Stop())
		n.Binary = u.new
		testkit.Must(t, n.Start())
	}

	first, second, last := u.Nodes[0], u.Nodes[1], u.Nodes[2]
	startNew(first)
	const remedy = "upgrade every broker to 496b4d79 first, or stop all brokers"
	until(t, "the upgraded broker names the remedy", func(ctx context.Context) error {
		err := api.Client{Root: "http://" + first.HTTPAddr}.Get(ctx, "/readyz", nil)
		if err == nil {
			t.Fatal("a broker became ready beside older ones, want it to wait")
		}
		if !strings.Contains(err.Error(), remedy) {
			return err
		}
		return nil
	})
	if !first.Printed(remedy) {
		t.Errorf("the broker's log ends with\n%s\nwant the text %q", first.Tail(2000), remedy)
	}
	testkit.Must(t, u.load.WaitAcks(ctx))

	testkit.Must(t, last.Stop())
	startNew(second)
	testkit.Must(t, u.WaitReady(ctx))
	u.wantLevel(meta.OldestLevel)
	testkit.Must(t, u.load.WaitAcks(ctx))
	u.restart(last, u.new)
	u.finish()
}

// wantLevel waits until every running broker reports a balsa.version.
func (u *upgrade) wantLevel(want int16) {
	u.Helper()
	cl := u.newClient()
	for _, n := range u.Nodes {
		if !n.Running() {
			continue
		}
		until(u.T, "the broker has the feature level", func(ctx context.Context) error {
			request := kmsg.NewPtrApiVersionsRequest()
			request.ClientSoftwareName, request.ClientSoftwareVersion = "test", "1"
			response, err := request.RequestWith(ctx, cl.Broker(n.ID))
			if err != nil {
				return err
			}
			for _, f := range response.FinalizedFeatures {
				if f.Name == meta.FeatureBalsa && f.MaxVersionLevel == want {
					return nil
				}
			}
			return fmt.Errorf("broker %d has %+v, want balsa.version %d", n.ID, response.FinalizedFeatures, want)
		})
	}
}

// newClient returns a client that has not yet learned which requests the brokers support.
func (u *upgrade) newClient() *kgo.Client {
	cl, err := u.Client()
	testkit.Must(u.T, err)
	u.Cleanup(cl.Close)
	return cl
}

// try runs a command with the new version, and returns its output.
func (u *upgrade) try(command string) (string, error) {
	args := append(strings.Fields(command)[1:], "--brokers", u.Nodes[0].KafkaAddr)
	out, err := exec.CommandContext(deadline(u.T, time.Minute), u.new, args...).CombinedOutput()
	return string(out), err
}

// run is try for a command that must succeed.
func (u *upgrade) run(command string) {
	u.Helper()
	u.Logf("running `%s`", command)
	if out, err := u.try(command); err != nil {
		u.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// commitOffset commits an offset of a group, and committed looks for it.
func (u *upgrade) commitOffset(adm *kadm.Client, at int64) {
	u.Helper()
	offsets := kadm.Offsets{}
	offsets.AddOffset(upgraded, 0, at, -1)
	u.again(func() error { return adm.CommitAllOffsets(deadline(u.T, 30*time.Second), "readers", offsets) })
}

func (u *upgrade) committed(adm *kadm.Client, want int64) {
	u.Helper()
	var got kadm.OffsetResponses
	u.again(func() (err error) {
		got, err = adm.FetchOffsetsForTopics(deadline(u.T, 30*time.Second), "readers", upgraded)
		return err
	})
	if o, ok := got.Lookup(upgraded, 0); !ok || o.Err != nil || o.At != want {
		u.Errorf("committed %+v, want %d", o, want)
	}
}

// again: a client whose connections all ended gives up sooner than a user does.
func (u *upgrade) again(f func() error) {
	u.Helper()
	var err error
	for range 5 {
		if err = f(); err == nil {
			return
		}
		u.Log(err)
	}
	u.Fatal(err)
}
