//go:build integration

package integration

import (
	"cmp"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// oldest is the first compatibility baseline. Its brokers are upgraded and downgraded under load (docs/upgrade.md).
const oldest = "49aa284"

// upgrade is a cluster of three brokers of an older commit, under load.
type upgrade struct {
	*testing.T
	*harness.Cluster
	load     *harness.Load
	old, new string // binaries
}

const upgraded, upgradedPartitions = "upgraded", 3

func startUpgrade(t *testing.T, commit string) *upgrade {
	t.Helper()
	u := &upgrade{T: t, old: harness.BuildForTest(t, commit)}
	var err error
	u.new, err = harness.Build()
	testkit.Must(t, err)
	u.Cluster = harness.StartForTest(t, harness.Options{Nodes: 3, Binary: u.old})
	testkit.Must(t, u.CreateTopic(deadline(t, 30*time.Second), upgraded, upgradedPartitions, 3, map[string]*string{
		"segment.bytes": new("1048576"), // rolls, so that checkpoints are written and read
	}))
	u.load, err = u.StartLoad(upgraded, upgradedPartitions, harness.LoadOptions{Readers: 1, Pace: time.Millisecond, RecordSize: 2000})
	testkit.Must(t, err)
	testkit.Must(t, u.load.WaitAcks(deadline(t, 30*time.Second)))
	return u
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

// The cluster goes to this version, back, and there again, under load, and committed offsets stay. BALSA_UPGRADE_FROM is another commit, tag
// or binary to begin with. If that version has queues, an AMQP 1.0 client reads one after the feature level is raised.
func TestUpgradeAndDowngrade(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, cmp.Or(os.Getenv("BALSA_UPGRADE_FROM"), oldest))
	cl, err := u.Client()
	testkit.Must(t, err)
	defer cl.Close()
	adm := kadm.NewClient(cl)
	u.commitOffset(adm, 7)
	level := u.level(cl)
	u.Logf("the old version has %s %d", meta.FeatureBalsa, level)
	if level >= meta.QueuesLevel {
		u.fillBacklog()
	}
	u.roll(u.new)
	if level < meta.LinkLevel {
		u.refusesAMQP10()
	}
	u.committed(adm, 7)
	u.commitOffset(adm, 8)
	u.roll(u.old)
	u.committed(adm, 8)
	u.roll(u.new)
	u.committed(adm, 8)
	if level >= meta.QueuesLevel {
		u.run("balsa feature upgrade")
		u.readBacklog()
	}
	u.finish()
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
