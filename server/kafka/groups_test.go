package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// groupBroker starts a complete single broker with its coordinators, and returns its address.
func groupBroker(t *testing.T, settings map[string]string) string {
	t.Helper()
	_, addr := groupServer(t, settings)
	return addr
}

func groupServer(t *testing.T, settings map[string]string, with ...func(*testOptions)) (*Server, string) {
	t.Helper()
	l, advertised := clustertest.Listen(t, "P")
	dir := filepath.Join(t.TempDir(), "data")
	all := map[string]string{"log.dirs": dir, "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3", "group.initial.rebalance.delay.ms": "100"}
	maps.Copy(all, settings)
	b := testbed.Config(t, all)
	log := testbed.Logger(t, 1)
	txns := txn.New(txn.Options{Config: func() *config.Broker { return b }, Logger: log})
	queues := queue.New(queue.Options{Logger: log})
	shares := share.New(share.Options{Logger: log, Queues: queues, LetterWait: time.Minute})
	groups := group.New(group.Options{Config: func() *config.Broker { return b }, Logger: log, Transactions: txns, Shares: shares})
	node := clustertest.Start(t, cluster.Options{
		DataDir: dir, Config: b, Logger: log,
		Listeners: advertised,
		Machine:   coordinator.Machines(groups, txns.Tenant()), Features: Features(), Shares: shares.Machine,
	})
	groups.Attach(node.WithAdmin())
	txns.Tenant().Attach(node.WithAdmin())
	txns.Start(node.WithAdmin())
	queues.Start(node)
	shares.Start(node, groups)
	o := Options{
		Node: node.WithAdmin(), Config: node.Config, Logger: log, Groups: groups, Txn: txns,
		ShareTimeout: time.Minute, // the machine may be busy
	}
	s, err := newServer(o, append(with, func(o *testOptions) { o.Batches.Shares = shares })...)
	if err != nil {
		t.Fatal(err)
	}
	node.OnForwarded(s.ServeForwarded)
	listen(t, s, l, "P")
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err := s.Close(ctx)
		txns.Close()
		queues.Close()
		defer shares.Close()
		if err := errors.Join(err, node.Close(ctx)); err != nil {
			t.Error(err)
		}
	})
	clustertest.WaitReady(t, node)
	return s, l.Addr().String()
}

func groupClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(addr), kgo.RetryTimeout(time.Minute)}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.CloseAllowingRebalance)
	return cl
}

// adminOf waits longer than kadm's 15 s: a new topic takes more than ten syncs of the disk, one after the other.
func adminOf(cl *kgo.Client) *kadm.Client {
	adm := kadm.NewClient(cl)
	adm.SetTimeoutMillis(60_000)
	return adm
}

// owners records the partitions of each group member, as reported by its client.
type owners struct {
	mu   sync.Mutex
	have map[string]map[int32]bool
}

func (o *owners) hooks(name string) []kgo.Opt {
	note := func(has bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, parts map[string][]int32) {
			o.mu.Lock()
			defer o.mu.Unlock()
			if o.have[name] == nil {
				o.have[name] = map[int32]bool{}
			}
			for _, ps := range parts {
				for _, p := range ps {
					if delete(o.have[name], p); has {
						o.have[name][p] = true
					}
				}
			}
		}
	}
	return []kgo.Opt{kgo.OnPartitionsAssigned(note(true)), kgo.OnPartitionsRevoked(note(false)), kgo.OnPartitionsLost(note(false))}
}

// all returns nil if each of n partitions has one owner, and each of want members has a partition.
func (o *owners) all(n, want int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	by := map[int32]string{}
	members := 0
	for name, ps := range o.have {
		if len(ps) > 0 {
			members++
		}
		for p := range ps {
			if by[p] != "" {
				return fmt.Errorf("%s and %s both have partition %d", by[p], name, p)
			}
			by[p] = name
		}
	}
	if len(by) != n || members != want {
		return fmt.Errorf("%d of %d partitions are with %d members", len(by), n, members)
	}
	return nil
}

// Two franz-go members share a topic. When one leaves, the other takes over from the committed offsets.
func TestGroupOfTwo(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		balancer kgo.GroupBalancer
		opts     []kgo.GroupOpt
	}{
		{name: "range", balancer: kgo.RangeBalancer()},
		{name: "cooperative-sticky", balancer: kgo.CooperativeStickyBalancer()},
		{name: "KIP-848 uniform", balancer: kgo.StickyBalancer(), opts: []kgo.GroupOpt{kgo.ServerSideBalancer()}},
		{name: "KIP-848 range", balancer: kgo.RangeBalancer(), opts: []kgo.GroupOpt{kgo.ServerSideBalancer()}},
	} {
		t.Run(c.name, func(t *testing.T) {
			next := c.opts != nil
			addr := groupBroker(t, map[string]string{"group.consumer.min.heartbeat.interval.ms": "100", "group.consumer.heartbeat.interval.ms": "100"})
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			admin := groupClient(t, addr, kgo.RecordPartitioner(kgo.ManualPartitioner()))
			adm := adminOf(admin)
			if _, err := adm.CreateTopic(ctx, 4, 1, nil, "t"); err != nil {
				t.Fatal(err)
			}
			produce := func(from, n int) {
				for i := range n {
					r := &kgo.Record{Topic: "t", Partition: int32(i % 4), Value: []byte(strconv.Itoa(from + i))}
					if err := admin.ProduceSync(ctx, r).FirstErr(); err != nil {
						t.Fatal(err)
					}
				}
			}
			own := &owners{have: map[string]map[int32]bool{}}
			got := map[string]int{}
			var mu sync.Mutex
			var wg sync.WaitGroup
			member := func(name string) *kgo.Client {
				opts := own.hooks(name)
				for _, o := range c.opts {
					opts = append(opts, o)
				}
				cl := groupClient(t, addr, append(opts, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.Balancers(c.balancer),
					kgo.DisableAutoCommit(), kgo.HeartbeatInterval(100*time.Millisecond), kgo.ClientID(name),
					kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.BlockRebalanceOnPoll())...)
				wg.Go(func() {
					for {
						fs := cl.PollFetches(ctx)
						if fs.IsClientClosed() || ctx.Err() != nil {
							return
						}
						if err := cl.CommitUncommittedOffsets(ctx); err != nil { // before counting lets the member leave
							t.Log(name, err)
						}
						mu.Lock()
						fs.EachRecord(func(r *kgo.Record) { got[string(r.Value)]++ })
						mu.Unlock()
						cl.AllowRebalance()
					}
				})
				return cl
			}
			all := func(n int) func() error {
				return func() error {
					mu.Lock()
					defer mu.Unlock()
					if len(got) != n {
						return fmt.Errorf("%d of %d records", len(got), n)
					}
					return nil
				}
			}
			produce(0, 40)
			a := member("a")
			testkit.UntilOK(t, "the expected state", all(40))
			b := member("b")
			testkit.UntilOK(t, "the expected state", func() error { return own.all(4, 2) })
			produce(40, 40)
			testkit.UntilOK(t, "the expected state", all(80))

			checkDescribed(ctx, t, adm, next, c.balancer.ProtocolName())
			checkGroupOperations(ctx, t, admin, next)
			if listed, err := adm.ListGroups(ctx); err != nil || !slices.Equal(listed.Groups(), []string{"g"}) {
				t.Fatal(listed, err)
			}
			a.CloseAllowingRebalance()
			testkit.UntilOK(t, "the expected state", func() error { return own.all(4, 1) })
			produce(80, 40)
			testkit.UntilOK(t, "the expected state", all(120))
			testkit.UntilOK(t, "the expected state", func() error {
				offsets, err := adm.FetchOffsets(ctx, "g")
				if err != nil {
					return err
				}
				for p := range int32(4) {
					if o, _ := offsets.Lookup("t", p); o.At != 30 {
						return fmt.Errorf("partition %d: committed %d", p, o.At)
					}
				}
				return nil
			})
			b.CloseAllowingRebalance()
			wg.Wait()
			for v, n := range got {
				if n != 1 {
					t.Errorf("record %s came %d times", v, n)
				}
			}
			if listed, err := adm.ListGroups(ctx); err != nil || listed["g"].State != "Empty" {
				t.Fatal(listed, err)
			}
			if resp, err := adm.DeleteGroups(ctx, "g"); err != nil || resp["g"].Err != nil {
				t.Fatal(resp, err)
			}
			if listed, err := adm.ListGroups(ctx); err != nil || len(listed) != 0 {
				t.Fatal(listed, err)
			}
		})
	}
}

// checkGroupOperations asks what the client may do with the group.
func checkGroupOperations(ctx context.Context, t *testing.T, cl *kgo.Client, next bool) {
	t.Helper()
	var got int32
	var err error
	if next {
		req := kmsg.NewPtrConsumerGroupDescribeRequest()
		req.Groups, req.IncludeAuthorizedOperations = []string{"g"}, true
		var resp *kmsg.ConsumerGroupDescribeResponse
		if resp, err = req.RequestWith(ctx, cl); err == nil {
			got = resp.Groups[0].AuthorizedOperations
		}
	} else {
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Groups, req.IncludeAuthorizedOperations = []string{"g"}, true
		var resp *kmsg.DescribeGroupsResponse
		if resp, err = req.RequestWith(ctx, cl); err == nil {
			got = resp.Groups[0].AuthorizedOperations
		}
	}
	if err != nil || got != groupOperations {
		t.Errorf("authorised operations %d, want %d: %v", got, groupOperations, err)
	}
}

// checkDescribed looks at a group of two as an administrator does.
func checkDescribed(ctx context.Context, t *testing.T, adm *kadm.Client, next bool, protocol string) {
	t.Helper()
	if next {
		testkit.UntilOK(t, "the expected state", func() error {
			groups, err := adm.DescribeConsumerGroups(ctx, "g", "unknown")
			if err != nil {
				return err
			}
			g := groups["g"]
			if !errors.Is(groups["unknown"].Err, kerr.GroupIDNotFound) {
				return fmt.Errorf("unknown: %w", groups["unknown"].Err)
			}
			want := map[string]string{"range": "range", "sticky": "uniform"}[protocol]
			if g.Err != nil || g.State != "Stable" || len(g.Members) != 2 || g.AssignorName != want || g.Epoch != g.AssignmentEpoch {
				return fmt.Errorf("%+v", g)
			}
			for _, m := range g.Members {
				if p, target := m.Assignment["t"], m.TargetAssignment["t"]; len(p) != 2 || len(target) != 2 || m.MemberType != 1 {
					return fmt.Errorf("%+v", m)
				}
			}
			return nil
		})
		return
	}
	groups, err := adm.DescribeGroups(ctx, "g", "unknown")
	if err != nil {
		t.Fatal(err)
	}
	g := groups["g"]
	if g.State != "Stable" || len(g.Members) != 2 || g.Protocol != protocol || groups["unknown"].State != "Dead" {
		t.Fatalf("%+v", groups)
	}
}

// The coordinators' topics are marked as internal, and clients may read them.
func TestInternalTopics(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cl := groupClient(t, addr, kgo.AllowAutoTopicCreation())
	adm := adminOf(cl)
	for _, name := range []string{group.Topic, "__transaction_state"} {
		if r, err := adm.CreateTopic(ctx, 1, 1, nil, name); !errors.Is(err, kerr.InvalidTopicException) {
			t.Fatal(r, err)
		}
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = true
		rt := kmsg.NewMetadataRequestTopic()
		rt.Topic = new(name)
		req.Topics = append(req.Topics, rt)
		resp, err := req.RequestWith(ctx, cl)
		if err != nil || resp.Topics[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
			t.Fatalf("%+v %v", resp, err)
		}
	}
	// The first coordinator lookup creates the topic.
	if err := adm.CommitAllOffsets(ctx, "g", kadm.Offsets{}); err != nil {
		t.Fatal(err)
	}
	testkit.UntilOK(t, "the expected state", func() error {
		_, err := adm.FetchOffsets(ctx, "g")
		return err
	})
	topics, err := adm.ListTopicsWithInternal(ctx)
	if d := topics[group.Topic]; err != nil || !d.IsInternal || len(d.Partitions) != 3 {
		t.Fatalf("%+v %v", topics, err)
	}
	if r, err := adm.DeleteTopics(ctx, group.Topic); err != nil || !errors.Is(r[group.Topic].Err, kerr.InvalidTopicException) {
		t.Fatal(r, err)
	}
	if r, err := adm.CreatePartitions(ctx, 1, group.Topic); err != nil || !errors.Is(r[group.Topic].Err, kerr.InvalidTopicException) {
		t.Fatal(r, err)
	}
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: group.Topic, Value: []byte("x")}).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
		t.Fatal(err)
	}
	configs, err := adm.DescribeTopicConfigs(ctx, group.Topic)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range configs[0].Configs {
		if c.Key == "cleanup.policy" && c.MaybeValue() != "compact" {
			t.Errorf("cleanup.policy %s", c.MaybeValue())
		}
	}
}

// Tests every version of FindCoordinator. Unsupported key types are rejected.
func TestFindCoordinator(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, nil)
	c := dialRaw(t, addr)
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKey, req.CoordinatorKeys = "g", []string{"g", "h"}
	testkit.UntilOK(t, "the expected state", func() error {
		if code := c.ask(req, 2).(*kmsg.FindCoordinatorResponse).ErrorCode; code != 0 {
			return kerr.ErrorForCode(code)
		}
		return nil
	})
	for v := int16(0); v <= 6; v++ {
		resp := c.ask(req, v).(*kmsg.FindCoordinatorResponse)
		host, port := resp.Host, resp.Port
		if v >= 4 {
			if len(resp.Coordinators) != 2 || resp.Coordinators[1].Key != "h" {
				t.Fatalf("v%d: %+v", v, resp)
			}
			host, port = resp.Coordinators[0].Host, resp.Coordinators[0].Port
		}
		if net.JoinHostPort(host, strconv.Itoa(int(port))) != addr {
			t.Fatalf("v%d: %+v", v, resp)
		}
	}
	req.CoordinatorType = 2
	if r := c.ask(req, 6).(*kmsg.FindCoordinatorResponse); r.Coordinators[0].ErrorCode != kerr.InvalidRequest.Code || r.Coordinators[0].NodeID != -1 {
		t.Fatalf("%+v", r)
	}
}

// While a group has no coordinator, FindCoordinator waits for one for a limited time.
func TestFindCoordinatorWaits(t *testing.T) {
	groups := group.New(group.Options{})
	node, _, addr := startSolo(t, nil, func(o *testOptions) { o.Groups = groups })
	node.topic(group.Topic, 1, nil)
	groups.Attach(node)
	c := dialRaw(t, addr)
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKey, req.CoordinatorKeys = "g", []string{"g", "h"}
	testkit.UntilOK(t, "the expected state", func() error {
		return kerr.ErrorForCode(c.ask(req, 2).(*kmsg.FindCoordinatorResponse).ErrorCode)
	})
	node.silent.Store(true) // the remote leader is silent
	node.away.Store(true)
	start := time.Now()
	for _, r := range c.ask(req, 6).(*kmsg.FindCoordinatorResponse).Coordinators {
		if r.ErrorCode != kerr.CoordinatorNotAvailable.Code || time.Since(start) < coordinatorWait {
			t.Errorf("after %v: %+v", time.Since(start), r)
		}
	}
	// The next coordinator is available in time. How long a busy machine takes to notice does not matter.
	testkit.UntilOK(t, "the expected state", func() error {
		node.away.Store(true)
		c.send(req, 2)
		time.AfterFunc(coordinatorWait/10, func() { node.away.Store(false) })
		return kerr.ErrorForCode(c.read(req, 2).(*kmsg.FindCoordinatorResponse).ErrorCode)
	})
}

// A disconnect ends a JoinGroup's wait, and waiting joins use none of the request memory budget.
func TestJoinsThatWait(t *testing.T) {
	t.Parallel()
	s, addr := groupServer(t, map[string]string{"group.initial.rebalance.delay.ms": "600000", "queued.max.request.bytes": "1100000", "socket.request.max.bytes": "1100000"})
	find := dialRaw(t, addr)
	freq := kmsg.NewPtrFindCoordinatorRequest()
	freq.CoordinatorKey = "g"
	testkit.UntilOK(t, "the expected state", func() error {
		if code := find.ask(freq, 2).(*kmsg.FindCoordinatorResponse).ErrorCode; code != 0 {
			return kerr.ErrorForCode(code)
		}
		req := kmsg.NewPtrDescribeGroupsRequest() // a coordinator is known a moment before it serves
		req.Groups = []string{"g"}
		return kerr.ErrorForCode(find.ask(req, 5).(*kmsg.DescribeGroupsResponse).Groups[0].ErrorCode)
	})
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis, join.ProtocolType = "g", 10_000, 1_200_000, "consumer"
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, 10_000)}} // 64 times that is charged
	var conns []*rawConn
	for range 5 {
		c := dialRaw(t, addr)
		c.send(join, 3)
		conns = append(conns, c)
	}
	members := func() int {
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Groups = []string{"g"}
		return len(find.ask(req, 5).(*kmsg.DescribeGroupsResponse).Groups[0].Members)
	}
	wait := func(n int) {
		testkit.UntilOK(t, "the expected state", func() error {
			if m := members(); m != n {
				return fmt.Errorf("%d members, not %d", m, n)
			}
			return nil
		})
	}
	wait(5)
	for _, c := range conns[:3] {
		_ = c.Close()
	}
	wait(2)
	// A stopping broker responds to the remaining joins, so that the clients look for another coordinator.
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, c := range conns[3:] {
			if r := c.read(join, 3).(*kmsg.JoinGroupResponse); r.ErrorCode != kerr.CoordinatorNotAvailable.Code && r.ErrorCode != kerr.NotCoordinator.Code {
				t.Errorf("%+v", r)
			}
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if err := s.Close(ctx); err != nil {
		t.Fatal(err)
	}
	<-done
}

// A group converts to KIP-848 while a classic member consumes, and back when the last KIP-848 member leaves. Every
// record arrives once, and each partition has one owner.
func TestGroupChangesItsProtocol(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, map[string]string{"group.consumer.min.heartbeat.interval.ms": "100", "group.consumer.heartbeat.interval.ms": "100"})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	admin := groupClient(t, addr, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	adm := adminOf(admin)
	if _, err := adm.CreateTopic(ctx, 4, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	own := &owners{have: map[string]map[int32]bool{}}
	var mu sync.Mutex
	got := map[string]int{}
	var wg sync.WaitGroup
	member := func(name string, opts ...kgo.Opt) *kgo.Client {
		cl := groupClient(t, addr, append(append(own.hooks(name), opts...), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(),
			kgo.HeartbeatInterval(100*time.Millisecond), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.BlockRebalanceOnPoll())...)
		wg.Go(func() {
			for {
				fs := cl.PollFetches(ctx)
				if fs.IsClientClosed() || ctx.Err() != nil {
					return
				}
				if err := cl.CommitUncommittedOffsets(ctx); err != nil { // before counting lets the member leave
					t.Log(name, err)
				}
				mu.Lock()
				fs.EachRecord(func(r *kgo.Record) { got[string(r.Value)]++ })
				mu.Unlock()
				cl.AllowRebalance()
			}
		})
		return cl
	}
	sent := 0
	produce := func() {
		t.Helper()
		for range 40 {
			r := &kgo.Record{Topic: "t", Partition: int32(sent % 4), Value: []byte(strconv.Itoa(sent))}
			if err := admin.ProduceSync(ctx, r).FirstErr(); err != nil {
				t.Fatal(err)
			}
			sent++
		}
		testkit.UntilOK(t, "the expected state", func() error {
			mu.Lock()
			defer mu.Unlock()
			if len(got) != sent {
				return fmt.Errorf("%d of %d records", len(got), sent)
			}
			return nil
		})
	}
	kind := func(want string) {
		t.Helper()
		testkit.UntilOK(t, "the expected state", func() error {
			listed, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, admin)
			if err == nil && (len(listed.Groups) != 1 || listed.Groups[0].GroupType != want) {
				err = fmt.Errorf("%+v", listed)
			}
			return err
		})
	}
	old := member("old", kgo.Balancers(kgo.CooperativeStickyBalancer()))
	produce()
	kind("classic")
	next := member("next", kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer())
	testkit.UntilOK(t, "the expected state", func() error { return own.all(4, 2) })
	kind("consumer")
	produce()
	next.CloseAllowingRebalance()
	testkit.UntilOK(t, "the expected state", func() error { return own.all(4, 1) })
	kind("classic")
	produce()
	old.CloseAllowingRebalance()
	wg.Wait()
	for v, n := range got {
		if n != 1 {
			t.Errorf("record %s came %d times", v, n)
		}
	}
}

// Every requested partition appears exactly once in the response, even if it is named twice.
func TestOffsetsAskedTwice(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, nil)
	cl := groupClient(t, addr)
	if _, err := adminOf(cl).CreateTopic(t.Context(), 3, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	offsets := kadm.Offsets{}
	for p := range int32(3) {
		offsets.AddOffset("t", p, int64(10+p), -1)
	}
	if err := kadm.NewClient(cl).CommitAllOffsets(t.Context(), "g", offsets); err != nil {
		t.Fatal(err)
	}
	c := dialRaw(t, addr)
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = []kmsg.OffsetFetchRequestGroup{
		{Group: "g", MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0, 0, 1}}, {Topic: "t", Partitions: []int32{1, 2}}}},
		{Group: "g", MemberEpoch: -1},
		{Group: "g", MemberEpoch: -1}, // all, twice
	}
	resp := c.ask(req, 8).(*kmsg.OffsetFetchResponse)
	var got []int64
	for _, g := range resp.Groups {
		for _, topic := range g.Topics {
			for _, p := range topic.Partitions {
				got = append(got, p.Offset)
			}
		}
	}
	if !slices.Equal(got, []int64{10, 11, 12, 10, 11, 12}) {
		t.Errorf("%v", got)
	}
}

// An interrupted Java consumer sends LeaveGroup and disconnects without waiting. The leave and its earlier commits must
// take effect.
func TestLastWords(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, nil)
	adm := adminOf(groupClient(t, addr))
	if _, err := adm.CreateTopic(t.Context(), 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	cl := groupClient(t, addr, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	commit, leave := kmsg.NewPtrOffsetCommitRequest(), kmsg.NewPtrLeaveGroupRequest()
	testkit.UntilOK(t, "the expected state", func() error {
		groups, err := adm.DescribeGroups(t.Context(), "g")
		if err == nil && groups["g"].State != "Stable" {
			err = fmt.Errorf("%+v", groups["g"])
		}
		commit.MemberID, commit.Generation = cl.GroupMetadata()
		return err
	})
	part := kmsg.NewOffsetCommitRequestTopicPartition()
	part.Offset = 7
	commit.Group, commit.Topics = "g", []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{part}}}
	member := kmsg.NewLeaveGroupRequestMember()
	member.MemberID = commit.MemberID
	leave.Group, leave.Members = "g", []kmsg.LeaveGroupRequestMember{member}
	c := dialRaw(t, addr)
	c.send(commit, 8)
	c.send(leave, 4)
	_ = c.Close()
	testkit.UntilOK(t, "the expected state", func() error {
		offsets, err := adm.FetchOffsets(t.Context(), "g")
		if err != nil {
			return err
		}
		groups, err := adm.DescribeGroups(t.Context(), "g")
		if err != nil {
			return err
		}
		if o, _ := offsets.Lookup("t", 0); o.At != 7 || slices.ContainsFunc(groups["g"].Members, func(m kadm.DescribedGroupMember) bool { return m.MemberID == member.MemberID }) {
			return fmt.Errorf("committed %d, members %+v", o.At, groups["g"].Members)
		}
		return nil
	})
}
