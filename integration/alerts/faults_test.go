package alerts

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func kafka(t *testing.T, c *harness.Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner())}, opts...)...)
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func create(t *testing.T, cl *kgo.Client, topic string, partitions int32, replicas int16, configs map[string]*string) {
	t.Helper()
	r, err := kadm.NewClient(cl).CreateTopic(t.Context(), partitions, replicas, configs, topic)
	if err == nil {
		err = r.Err
	}
	testkit.Must(t, err)
}

func produce(t *testing.T, cl *kgo.Client, topic string, part int32, n int) {
	t.Helper()
	records := make([]*kgo.Record, n)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: part, Key: []byte(strconv.Itoa(i % 10)), Value: []byte("v")}
	}
	testkit.Must(t, cl.ProduceSync(t.Context(), records...).FirstErr())
}

// leader of a partition.
func leader(t *testing.T, c *harness.Cluster, cl *kgo.Client, topic string, part int32) *harness.Node {
	t.Helper()
	m, err := kadm.NewClient(cl).Metadata(t.Context(), topic)
	testkit.Must(t, err)
	n := c.Node(m.Topics[topic].Partitions[part].Leader)
	if n == nil {
		t.Fatalf("%s-%d has no leader", topic, part)
	}
	return n
}

func setBroker(t *testing.T, cl *kgo.Client, node int32, name, value string) {
	t.Helper()
	rs, err := kadm.NewClient(cl).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, node)
	testkit.Must(t, err)
	for _, r := range rs {
		testkit.Must(t, r.Err)
	}
}

// Nothing fires while all is well. Then brokers are killed: one, and then so many that no majority is left.
func TestBrokersAreGone(t *testing.T) {
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	cl := kafka(t, c)
	create(t, cl, "three", 6, 3, nil)
	create(t, cl, "one", 6, 1, nil)
	create(t, cl, "strict", 1, 3, map[string]*string{"min.insync.replicas": new("3")})
	w := watch(t, c)
	w.settle()
	machine := []string{"BalsaSlowSync", "BalsaSlowProduce", "BalsaDiskNearlyFull", "BalsaDiskFillsUp"} // what else runs here is not ours
	for i := range 60 {
		produce(t, cl, "three", int32(i%6), 3)
		w.tick()
		for _, name := range w.firing() {
			if !strings.Contains(fmt.Sprint(machine), name) {
				t.Errorf("%s fires in a healthy cluster", name)
			}
		}
	}

	testkit.Must(t, c.Node(3).Kill())
	w.expect(nil, "BalsaBrokerDown", "BalsaBrokerMissing", "BalsaUnderReplicated", "BalsaUnderMinISR", "BalsaLeaderlessPartitions", "BalsaOfflinePartitions")
	for _, name := range w.firing() {
		if name == "BalsaNoController" || name == "BalsaBrokerNotReady" {
			t.Errorf("%s fires though a majority is left", name)
		}
	}
	testkit.Must(t, c.Node(2).Kill())
	w.expect(nil, "BalsaNoController", "BalsaBrokerNotReady")

	testkit.Must(t, c.Node(2).Start())
	testkit.Must(t, c.Node(3).Start())
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	testkit.Must(t, c.WaitReady(ctx))
	w.calm("BalsaBrokerDown", "BalsaBrokerMissing", "BalsaUnderReplicated", "BalsaUnderMinISR", "BalsaLeaderlessPartitions", "BalsaOfflinePartitions",
		"BalsaNoController", "BalsaBrokerNotReady")
}

// A broker is told to stop while a majority needs it.
func TestBrokerWaitsToStop(t *testing.T) {
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	missing, signalled := c.Node(1), c.Node(3)
	testkit.Must(t, signalled.Stop())
	signalled.Wrap = []string{"env", "POD_STOP_WAIT=1h"}
	testkit.Must(t, signalled.Start())
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	testkit.Must(t, c.WaitReady(ctx))
	w := watch(t, c)

	testkit.Must(t, missing.Kill())
	stopped := make(chan error, 1)
	go func() { stopped <- signalled.Stop() }()
	w.expect(nil, "BalsaBrokerWaitsToStop")
	testkit.Must(t, missing.Start())
	testkit.Must(t, <-stopped)
}

// Disks that are slow, that fail, and a clock that is off.
func TestDiskAndClock(t *testing.T) {
	binary, err := harness.BuildFaulty(t.TempDir())
	testkit.Must(t, err)
	settings := []string{"log.cleaner.backoff.ms=50"}
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Binary: binary, Set: settings})
	cl := kafka(t, c)
	create(t, cl, "orders", 3, 3, nil)
	// The alert needs three failures, and a replica waits a minute before it tries again.
	const compacted = 3
	create(t, cl, "compacted", compacted, 3, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("100"), "min.cleanable.dirty.ratio": new("0.01"),
	})
	w := watch(t, c)

	w.tick()
	testkit.Must(t, c.Node(1).SetFaults(harness.Faults{SyncFails: ".cleaned"}))
	w.expect(func() {
		for partition := range int32(compacted) {
			produce(t, cl, "compacted", partition, 5)
		}
		time.Sleep(50 * time.Millisecond)
	}, "BalsaCompactionFails")
	testkit.Must(t, c.Node(1).SetFaults(harness.Faults{ClockOffset: time.Hour}))
	w.expect(nil, "BalsaClockOff")

	for _, n := range c.Nodes {
		testkit.Must(t, n.SetFaults(harness.Faults{SyncDelay: 1200 * time.Millisecond}))
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { // as long as the syncs are slow, appends wait for them
		defer close(done)
		for i := 0; ctx.Err() == nil; i++ {
			_ = cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: int32(i % 3), Value: []byte("v")}).FirstErr()
		}
	}()
	w.step = 10 * time.Second
	w.expect(func() { time.Sleep(300 * time.Millisecond) }, "BalsaSlowSync", "BalsaSlowProduce")
	cancel()
	<-done
	w.step = 30 * time.Second

	n := leader(t, c, cl, "orders", 0)
	for _, x := range c.Nodes {
		testkit.Must(t, x.SetFaults(harness.Faults{}))
	}
	testkit.Must(t, n.SetFaults(harness.Faults{SyncFails: "/topics/orders"}))
	w.expect(func() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_ = cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: 0, Value: []byte("v")}).FirstErr()
	}, "BalsaSyncFailed", "BalsaReplicasFailed")
}

// A disk fills, is nearly full, is full.
func TestDiskFills(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("a small disk needs root (mount)")
	}
	c := harness.StartForTest(t, harness.Options{Nodes: 1}, func(c *harness.Cluster) {
		unmount, err := harness.SmallDisk(c.Nodes[0].Dir, "tmpfs", 256)
		if err != nil {
			t.Skipf("no small disk can be made here: %v", err)
		}
		t.Cleanup(func() { _ = unmount() })
	})
	cl := kafka(t, c)
	create(t, cl, "orders", 1, 1, nil)
	setBroker(t, cl, 1, "balsa.disk.min.free.bytes", strconv.Itoa(32<<20))
	w := watch(t, c)
	n := c.Nodes[0]
	w.step = 10 * time.Minute
	file, err := os.Create(filepath.Join(n.Dir, "filler"))
	testkit.Must(t, err)
	defer file.Close()
	grow := func() {
		_, err := file.Write(make([]byte, 2<<20))
		testkit.Must(t, err)
		time.Sleep(1100 * time.Millisecond) // the broker looks at the disk every second
	}
	w.expect(grow, "BalsaDiskFillsUp")
	w.step = 30 * time.Second
	_, err = n.Fill(50 << 20)
	testkit.Must(t, err)
	w.expect(func() { time.Sleep(100 * time.Millisecond) }, "BalsaDiskNearlyFull")
	_, err = n.Fill(10 << 20)
	testkit.Must(t, err)
	w.expect(func() { time.Sleep(100 * time.Millisecond) }, "BalsaDiskFull")
}

// A bit flips in the only replica of a partition: there is nothing to rebuild it from.
func TestReplicaIsDamaged(t *testing.T) {
	c := harness.StartForTest(t, harness.Options{Nodes: 1})
	cl := kafka(t, c)
	create(t, cl, "orders", 1, 1, nil)
	for range 50 {
		produce(t, cl, "orders", 0, 10)
	}
	n := c.Nodes[0]
	testkit.Must(t, n.Kill())
	files, err := n.Files("active", "orders")
	testkit.Must(t, err)
	b, err := os.ReadFile(files[0])
	testkit.Must(t, err)
	at := len(bytes.TrimRight(b, "\x00")) / 2 // sound batches follow
	b[at] ^= 4
	testkit.Must(t, os.WriteFile(files[0], b, 0o644))
	testkit.Must(t, n.Start())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	testkit.Must(t, n.WaitReady(ctx))
	watch(t, c).expect(nil, "BalsaReplicasDamaged")
}

// All brokers lose power, and one does not come back: the replicas that may have lost something wait for it, until an operator
// decides to go on without.
func TestPowerIsLost(t *testing.T) {
	boot := filepath.Join(t.TempDir(), "boot_id")
	testkit.Must(t, os.WriteFile(boot, []byte("00000000-0000-4000-8000-000000000001\n"), 0o644))
	wrap := []string{"unshare", "--mount", "sh", "-c", "mount --bind " + boot + ` /proc/sys/kernel/random/boot_id && exec "$@"`, "sh"}
	if out, err := exec.Command(wrap[0], append(wrap[1:], "true")...).CombinedOutput(); err != nil {
		t.Skipf("another boot id needs root and unshare: %s", out)
	}
	c := harness.StartForTest(t, harness.Options{Nodes: 3}, func(c *harness.Cluster) {
		for _, n := range c.Nodes {
			n.Wrap = wrap
		}
	})
	cl := kafka(t, c)
	create(t, cl, "cached", 1, 3, map[string]*string{"flush.policy": new("replicated")})
	produce(t, cl, "cached", 0, 100)
	w := watch(t, c)
	w.tick()
	for _, n := range c.Nodes {
		testkit.Must(t, n.Kill())
	}
	w.tick()
	testkit.Must(t, os.WriteFile(boot, []byte("00000000-0000-4000-8000-000000000002\n"), 0o644))
	testkit.Must(t, c.Node(1).Start())
	testkit.Must(t, c.Node(2).Start())
	w.expect(nil, "BalsaReplicasNeedRecovery")
	binary, err := harness.Build()
	testkit.Must(t, err)
	out, err := exec.Command(binary, "partition", "recover", "cached:0", "--http", c.Node(1).HTTPAddr, "--accept-data-loss").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	w.expect(nil, "BalsaDataLoss")
}

// Leaders change again and again; a reassignment cannot end; a transaction's marker cannot be written.
func TestPartitionsInTrouble(t *testing.T) {
	c := harness.StartForTest(t, harness.Options{Nodes: 4, Set: []string{
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"balsa.replica.sleep.ms=0", // the leader of a sleeping partition changes without an election
	}})
	cl := kafka(t, c)
	adm := kadm.NewClient(cl)
	create(t, cl, "orders", 1, 3, nil)
	w := watch(t, c)
	w.tick()

	m, err := adm.Metadata(t.Context(), "orders")
	testkit.Must(t, err)
	replicas := m.Topics["orders"].Partitions[0].Replicas
	w.expect(func() {
		for range 6 {
			replicas = append(replicas[1:], replicas[0])
			var req kadm.AlterPartitionAssignmentsReq
			req.Assign("orders", 0, replicas)
			_, _ = adm.AlterPartitionAssignments(t.Context(), req)
			_, _ = adm.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{"orders": {0: {}}})
		}
	}, "BalsaManyElections")

	// The transaction's partition goes with its only broker; the coordinator stays.
	create(t, cl, "lost", 8, 1, nil)
	producer := kafka(t, c, kgo.TransactionalID("t"))
	testkit.Must(t, producer.BeginTransaction())
	for part := range int32(8) {
		produce(t, producer, "lost", part, 1)
	}
	coordinator := adm.FindTxnCoordinators(t.Context(), "t")["t"]
	testkit.Must(t, coordinator.Err)
	var victim *harness.Node
	m, err = adm.Metadata(t.Context(), "lost")
	testkit.Must(t, err)
	for _, p := range m.Topics["lost"].Partitions.Sorted() {
		if p.Leader != coordinator.NodeID {
			victim = c.Node(p.Leader)
		}
	}
	testkit.Must(t, victim.Kill())
	ended := make(chan struct{})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	go func() {
		defer close(ended)
		_ = producer.EndTransaction(ctx, kgo.TryCommit)
	}()
	w.expect(nil, "BalsaTransactionsStuck")
	cancel()
	<-ended
	testkit.Must(t, victim.Start())
	ready, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	testkit.Must(t, victim.WaitReady(ready))

	// A broker stands still, is still held for alive, and dies: what is moved to it never gets there.
	create(t, cl, "move", 1, 1, nil)
	var to *harness.Node
	from := leader(t, c, cl, "move", 0)
	for _, n := range c.Nodes {
		if n != from {
			to = n
		}
	}
	testkit.Must(t, to.Pause())
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign("move", 0, []int32{int32(to.ID)})
	r, err := adm.AlterPartitionAssignments(t.Context(), req)
	testkit.Must(t, err)
	testkit.Must(t, r.Error())
	testkit.Must(t, to.Kill())
	w.step = 4 * time.Minute
	w.expect(nil, "BalsaReassignmentStuck")
}

// Clients: too many of them, files that run out, a group that falls behind.
func TestClients(t *testing.T) {
	settings := []string{"max.connections=10", "balsa.replica.sleep.ms=0"} // A sleeping partition has no open files.
	c := harness.StartForTest(t, harness.Options{Nodes: 1, Set: settings}, func(c *harness.Cluster) {
		c.Nodes[0].Wrap = []string{"sh", "-c", `ulimit -n 300 && exec "$@"`, "sh"}
	})
	cl := kafka(t, c)
	create(t, cl, "orders", 2, 1, nil)
	w := watch(t, c)
	w.tick()
	var open []net.Conn
	defer func() {
		for _, k := range open {
			_ = k.Close()
		}
	}()
	w.expect(func() {
		if len(open) > 200 {
			return
		}
		for range 4 {
			if k, err := net.Dial("tcp", c.Nodes[0].KafkaAddr); err == nil {
				open = append(open, k)
			}
		}
	}, "BalsaConnectionsRefused")
	for _, k := range open {
		_ = k.Close()
	}
	open = nil

	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 0, -1)
	offsets.AddOffset("orders", 1, 0, -1)
	adm := kadm.NewClient(cl)
	rs, err := adm.CommitOffsets(t.Context(), "slow", offsets)
	testkit.Must(t, err)
	testkit.Must(t, rs.Error())
	produce(t, cl, "orders", 0, 6000)
	produce(t, cl, "orders", 1, 6000)
	w.expect(nil, "BalsaGroupLag")
	offsets = kadm.Offsets{}
	offsets.AddOffset("orders", 0, 6000, -1)
	rs, err = adm.CommitOffsets(t.Context(), "slow", offsets)
	testkit.Must(t, err)
	testkit.Must(t, rs.Error())
	w.calm("BalsaGroupLag")

	for i := 0; i < 40; i++ {
		if m := w.query(`process_open_fds{job="balsa"} / process_max_fds{job="balsa"}`); len(m) > 0 && m[0].F > 0.82 {
			break
		}
		r, err := adm.CreateTopic(t.Context(), 10, 1, nil, fmt.Sprint("files-", i))
		if err != nil || r.Err != nil {
			break
		}
		w.tick()
	}
	w.expect(nil, "BalsaFewFiles")
}

// Two brokers that live cannot reach one another.
func TestLinkIsCut(t *testing.T) {
	if err := harness.NetworkUnavailable(); err != nil {
		t.Skip(err)
	}
	network, err := harness.NewNetwork()
	testkit.Must(t, err)
	t.Cleanup(network.Close)
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Net: network})
	w := watch(t, c)
	testkit.Must(t, network.Cut(1, 2))
	w.expect(func() { time.Sleep(100 * time.Millisecond) }, "BalsaLinkDown")
	testkit.Must(t, network.Heal())
	w.calm("BalsaLinkDown")
}

// Messages pile up in a queue without consumers. Then the queue has no leader, and publishers wait.
func TestQueues(t *testing.T) {
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	binary, err := harness.Build()
	testkit.Must(t, err)
	balsa := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), binary, args...)
		cmd.Env = append(os.Environ(), "BALSA_BROKERS="+strings.Join(c.Bootstrap(), ","))
		return cmd
	}
	if out, err := balsa("bench", "publish", "--queue", "jobs", "--messages", "110000", "--message-size", "10").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	w := watch(t, c)
	w.expect(nil, "BalsaQueueBacklog")
	if out, err := balsa("queue", "purge", "jobs").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	w.calm("BalsaQueueBacklog")

	// Messages expire, and no queue takes the dead letters.
	for name, strategy := range map[string]string{"once": "at-most-once", "until-taken": "at-least-once"} {
		if out, err := balsa("queue", "declare", name, "--argument", "x-message-ttl=1", "--argument", "x-dead-letter-exchange=amq.direct", "--argument",
			"x-dead-letter-strategy="+strategy).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	w.expect(func() {
		for _, name := range []string{"once", "until-taken"} {
			cmd := balsa("publish", "--queue", name)
			cmd.Stdin = strings.NewReader("message\n")
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
	}, "BalsaDeadLettersWait", "BalsaDeadLettersDropped")
	w.expect(func() { time.Sleep(100 * time.Millisecond) }, "BalsaHeldBack")

	published := func() float64 { // at the broker that stays
		w.tick()
		return w.query(`balsa_amqp_published_total{instance="broker-1"}`)[0].F
	}
	before := published()
	publisher := balsa("bench", "publish", "--queue", "jobs", "--duration", "10m", "--rate", "10", "--timeout", "10m", "--brokers", c.Node(1).KafkaAddr)
	testkit.Must(t, publisher.Start())
	defer func() {
		_ = publisher.Process.Kill()
		_ = publisher.Wait()
	}()
	for published() == before {
		time.Sleep(100 * time.Millisecond)
	}
	testkit.Must(t, c.Node(2).Kill())
	testkit.Must(t, c.Node(3).Kill())
	w.expect(func() { time.Sleep(time.Second) }, "BalsaPublishersWait")
}

// The certificate of a listener ends soon.
func TestCertificateEnds(t *testing.T) {
	binary, err := harness.Build()
	testkit.Must(t, err)
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), binary, "cert", "create", dir, "--hosts", "localhost", "--days", "3").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c := harness.StartForTest(t, harness.Options{Nodes: 1, Set: []string{
		"listener.security.protocol.map=AMQP:SSL", "balsa.amqp.listen=127.0.0.1:0", "ssl.keystore.location=" + filepath.Join(dir, "localhost.pem"),
	}})
	watch(t, c).expect(nil, "BalsaCertificateEnds")
}
