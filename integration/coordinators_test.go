//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestCoordinatorsOnCompactedLogs uses groups of both kinds, offsets and transactions on internal topics whose segments are
// closed and compacted all the time, and compares what the Kafka API says of all of it: before, after the coordinators
// moved, after all brokers were restarted, and when every replica was made anew from what compaction had left.
func TestCoordinatorsOnCompactedLogs(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{
		"offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2",
		"log.cleaner.backoff.ms=100", "log.cleaner.max.compaction.lag.ms=300", "log.cleaner.min.cleanable.ratio=0.01", "log.cleaner.delete.retention.ms=200",
		"group.initial.rebalance.delay.ms=0",
		// Members send nothing more once they are in.
		"group.consumer.max.session.timeout.ms=600000", "group.consumer.session.timeout.ms=600000",
	}})
	internal := []string{"__consumer_offsets", "__transaction_state"}
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "read", 4, 3, nil))
	cl, err := c.Client()
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	k := &coordinated{t: t, c: c, cl: cl}
	k.topic = [16]byte(k.topics("read")["read"].ID)

	for i := range 3 {
		k.classic(fmt.Sprintf("classic-%d", i), i+1, i == 0)
		k.consumers(fmt.Sprintf("consumers-%d", i), i+1)
	}
	k.converted("converted")
	end := time.Now().Add(8 * time.Second)
	for round := 1; round <= 40 || time.Now().Before(end); round++ {
		for i := range 10 {
			k.commit(fmt.Sprintf("offsets-%d", i), int32(round%4), int64(round))
		}
		id := fmt.Sprintf("gone-%d", round%5)
		k.commit(id, 0, 1)
		if round%3 == 0 {
			k.delete(id)
		}
		k.transaction(fmt.Sprintf("txn-%d", round%4), fmt.Sprintf("offsets-%d", round%10), int64(round), round%3 > 0)
	}
	for i := range 5 {
		k.delete(fmt.Sprintf("gone-%d", i))
	}
	k.open("open")
	k.await()
	// The tombstones go when all replicas are compacted past them, delete.retention.ms later, with what comes behind them.
	for range 20 {
		k.commit("last", 0, 1)
		k.commit("latest", 0, 1)
		k.transaction("txn-last", "last", 1, true)
		time.Sleep(200 * time.Millisecond)
	}
	k.await()
	want := k.says()
	for _, s := range []string{"classic-0", "consumers-2", "converted", "offsets-9", `"open"`, "txn-3", "Ongoing", "CompleteCommit"} {
		if !strings.Contains(want, s) {
			t.Fatalf("nothing is said of %s:\n%s", s, want)
		}
	}
	if strings.Contains(want, "gone-") {
		t.Fatalf("what was deleted is there:\n%s", want)
	}
	same := func(when string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
			got := k.says()
			if got == want {
				return
			}
			// A group whose coordinator is on its way is missing, for a while.
			if strings.Count(got, "\n") >= strings.Count(want, "\n") || time.Now().After(end) {
				t.Fatalf("%s:\n%s\nbefore:\n%s", when, got, want)
			}
		}
	}
	for _, n := range c.Nodes { // each leadership moves at least once
		testkit.Must(t, n.Kill())
		same(fmt.Sprintf("without broker %d", n.ID))
		testkit.Must(t, n.Start())
		testkit.Must(t, n.WaitReady(deadline(t, 60*time.Second)))
		for _, topic := range internal {
			testkit.Must(t, c.WaitCaughtUp(deadline(t, 60*time.Second), topic, 2))
		}
	}
	for _, n := range c.Nodes {
		testkit.Must(t, n.Kill())
	}
	for _, n := range c.Nodes {
		testkit.Must(t, n.Start())
	}
	testkit.Must(t, c.WaitReady(deadline(t, 60*time.Second)))
	same("after all were restarted")
	for _, n := range c.Nodes {
		testkit.Must(t, n.Kill())
		for _, topic := range internal {
			records, tombstones, offsets := 0, 0, int64(0)
			for p := range int32(2) {
				r, gone, next, err := n.Records(topic, p)
				testkit.Must(t, err)
				records, tombstones, offsets = records+r, tombstones+gone, offsets+next
			}
			t.Logf("broker %d has %d records of %d offsets in %s, %d tombstones", n.ID, records, offsets, topic, tombstones)
			if records == 0 || int64(records) > offsets/4 || tombstones > 20 {
				t.Errorf("%s was not compacted", topic)
			}
		}
		testkit.Must(t, n.Wipe())
		testkit.Must(t, n.Start())
		testkit.Must(t, n.WaitReady(deadline(t, 60*time.Second)))
		for _, topic := range internal {
			testkit.Must(t, c.WaitCaughtUp(deadline(t, 60*time.Second), topic, 2))
		}
		// The next disk may be wiped only when this broker is a voter of the controller group again.
		if out, err := balsa(deadline(t, 60*time.Second), c, "cluster", "status", "--check", "--wait"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		same(fmt.Sprintf("after broker %d was made anew", n.ID))
	}
}

// coordinated is a client of the coordinators.
type coordinated struct {
	t     *testing.T
	c     *harness.Cluster
	cl    *kgo.Client
	topic [16]byte
}

func (k *coordinated) topics(names ...string) kadm.TopicDetails {
	ts, err := kadm.NewClient(k.cl).ListTopics(deadline(k.t, 30*time.Second), names...)
	testkit.Must(k.t, err)
	return ts
}

// ask repeats a request while its answer is that it may be.
func ask[R any](k *coordinated, what string, f func(ctx context.Context) (R, int16, error)) R {
	k.t.Helper()
	ctx := deadline(k.t, 20*time.Second)
	for {
		r, code, err := f(ctx)
		if err == nil {
			err = kerr.ErrorForCode(code)
		}
		switch {
		case err == nil:
			return r
		case ctx.Err() != nil || !kerr.IsRetriable(err) && code != 0:
			k.t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (k *coordinated) commit(group string, p int32, offset int64) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = group, -1
	rp := kmsg.NewOffsetCommitRequestTopicPartition()
	rp.Partition, rp.Offset, rp.Metadata = p, offset, new(group)
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "read", TopicID: k.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{rp}}}
	ask(k, "commit", func(ctx context.Context) (any, int16, error) {
		resp, err := req.RequestWith(ctx, k.cl)
		if err != nil {
			return nil, 0, err
		}
		return nil, resp.Topics[0].Partitions[0].ErrorCode, nil
	})
}

func (k *coordinated) delete(group string) {
	until(k.t, "the coordinator answers", func(ctx context.Context) error {
		_, err := kadm.NewClient(k.cl).DeleteGroup(ctx, group)
		if err != nil && strings.Contains(err.Error(), kerr.GroupIDNotFound.Message) {
			return nil
		}
		return err
	})
}

// join takes members into a group by the classic protocol, who then send nothing for half an hour. A request that waits
// holds up all others of its connection: each has one of its own.
func (k *coordinated) join(group, id string, instance *string) *kmsg.JoinGroupResponse {
	cl, err := k.c.Client()
	testkit.Must(k.t, err)
	defer cl.Close()
	sub := kmsg.NewConsumerMemberMetadata()
	sub.Topics = []string{"read"}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.MemberID, req.InstanceID, req.ProtocolType = group, id, instance, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 1_800_000, 1_800_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: sub.AppendTo(nil)}}
	return ask(k, "join", func(ctx context.Context) (*kmsg.JoinGroupResponse, int16, error) {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return nil, 0, err
		}
		if resp.ErrorCode == kerr.MemberIDRequired.Code {
			req.MemberID = resp.MemberID
			return nil, kerr.CoordinatorLoadInProgress.Code, nil
		}
		if id == "" && resp.ErrorCode == kerr.UnknownMemberID.Code { // another coordinator: it does not know who was joining
			req.MemberID = ""
			return nil, kerr.CoordinatorLoadInProgress.Code, nil
		}
		return resp, resp.ErrorCode, nil
	})
}

// sync is false when the generation is gone: the coordinator moved before it was logged.
func (k *coordinated) sync(group, id string, instance *string, generation int32, members []kmsg.JoinGroupResponseMember) bool {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Group, req.MemberID, req.InstanceID, req.Generation = group, id, instance, generation
	req.ProtocolType, req.Protocol = new("consumer"), new("range")
	for i, m := range members {
		a := kmsg.NewConsumerMemberAssignment()
		a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: "read", Partitions: []int32{int32(i)}}}
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: a.AppendTo(nil)})
	}
	return ask(k, "sync", func(ctx context.Context) (bool, int16, error) {
		resp, err := req.RequestWith(ctx, k.cl)
		if err != nil {
			return false, 0, err
		}
		if resp.ErrorCode == kerr.UnknownMemberID.Code || resp.ErrorCode == kerr.IllegalGeneration.Code {
			return false, 0, nil
		}
		return true, resp.ErrorCode, nil
	})
}

// classic makes a stable group of n members.
func (k *coordinated) classic(group string, n int, static bool) {
	type joined struct {
		resp     *kmsg.JoinGroupResponse
		instance *string
	}
	var all []joined
	for i := 0; i < n; i++ { // each new one calls for another generation, which the others come back for
		before := all
		var instance *string
		if static {
			instance = new(fmt.Sprintf("instance-%d", i))
		}
		answers := make(chan joined, i+1)
		go func() { answers <- joined{k.join(group, "", instance), instance} }()
		if i > 0 {
			k.gathers(group, i+1)
		}
		for _, j := range all {
			go func() {
				resp := k.join(group, j.resp.MemberID, j.instance)
				for ; resp.Generation == j.resp.Generation; resp = k.join(group, j.resp.MemberID, j.instance) {
					time.Sleep(50 * time.Millisecond) // another coordinator, which has not heard of the new one
				}
				answers <- joined{resp, j.instance}
			}()
		}
		all = nil
		for range i + 1 {
			all = append(all, <-answers)
		}
		slices.SortFunc(all, func(a, b joined) int { return len(b.resp.Members) - len(a.resp.Members) }) // the leader first
		for _, j := range all {
			if !k.sync(group, j.resp.MemberID, j.instance, j.resp.Generation, j.resp.Members) {
				all, i = before, i-1
				break
			}
		}
	}
	if all[0].resp.Generation < int32(n) {
		k.t.Fatalf("group %s is at generation %d", group, all[0].resp.Generation)
	}
}

// gathers waits until a classic group has n members and all are to join again.
func (k *coordinated) gathers(group string, n int) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{group}
	ask(k, "gathers", func(ctx context.Context) (any, int16, error) {
		resp, err := req.RequestWith(ctx, k.cl)
		if err != nil {
			return nil, 0, err
		}
		if g := resp.Groups[0]; g.ErrorCode == 0 && (g.State != "PreparingRebalance" || len(g.Members) != n) {
			return nil, kerr.CoordinatorLoadInProgress.Code, nil
		}
		return nil, resp.Groups[0].ErrorCode, nil
	})
}

func (k *coordinated) heartbeat(group, id string, epoch int32, owned []int32) *kmsg.ConsumerGroupHeartbeatResponse {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = group, id, epoch
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if epoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 600_000, []string{"read"}
	} else if len(owned) > 0 {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: k.topic, Partitions: owned})
	}
	return ask(k, "heartbeat", func(ctx context.Context) (*kmsg.ConsumerGroupHeartbeatResponse, int16, error) {
		resp, err := req.RequestWith(ctx, k.cl)
		if err != nil {
			return nil, 0, err
		}
		return resp, resp.ErrorCode, nil
	})
}

// consumers makes a group of KIP-848 with n members, after one more has come and gone, each as far as it gets.
func (k *coordinated) consumers(group string, n int) {
	type member struct {
		id    string
		epoch int32
		owned []int32
	}
	var all []*member
	beat := func(m *member) {
		r := k.heartbeat(group, m.id, m.epoch, m.owned)
		if m.epoch = r.MemberEpoch; r.Assignment != nil {
			m.owned = nil
			for _, t := range r.Assignment.Topics {
				m.owned = append(m.owned, t.Partitions...)
			}
		}
	}
	for range n + 1 {
		m := &member{id: uuid.NewString()}
		all = append(all, m)
		for range 3 {
			for _, m := range all {
				beat(m)
			}
		}
	}
	k.heartbeat(group, all[0].id, -1, nil)
	for range 3 {
		for _, m := range all[1:] {
			beat(m)
		}
	}
}

// converted makes a classic group, into which one of KIP-848 comes, and goes, and comes.
func (k *coordinated) converted(group string) {
	k.classic(group, 1, true)
	id := uuid.NewString()
	k.heartbeat(group, id, 0, nil)
	k.heartbeat(group, id, -1, nil)
	k.heartbeat(group, uuid.NewString(), 0, nil)
}

// transaction writes a record and commits an offset, and ends.
func (k *coordinated) transaction(id, group string, offset int64, commit bool) {
	cl := k.begin(id)
	defer cl.Close()
	ctx := deadline(k.t, 60*time.Second)
	producer, epoch, err := cl.ProducerID(ctx)
	testkit.Must(k.t, err)
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch = id, group, producer, epoch
	rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	rp.Partition, rp.Offset = 3, offset
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "read", TopicID: k.topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{rp}}}
	ask(k, "commit in a transaction", func(ctx context.Context) (any, int16, error) {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return nil, 0, err
		}
		return nil, resp.Topics[0].Partitions[0].ErrorCode, nil
	})
	testkit.Must(k.t, cl.EndTransaction(ctx, kgo.TransactionEndTry(commit)))
}

// begin begins a transaction with a record.
func (k *coordinated) begin(id string) *kgo.Client {
	cl, err := k.c.Client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute), kgo.DefaultProduceTopic("read"), kgo.ProducerLinger(0))
	testkit.Must(k.t, err)
	testkit.Must(k.t, cl.BeginTransaction())
	testkit.Must(k.t, cl.ProduceSync(deadline(k.t, 60*time.Second), kgo.StringRecord(id)).FirstErr())
	return cl
}

// open leaves a transaction open.
func (k *coordinated) open(id string) {
	cl := k.begin(id)
	k.t.Cleanup(cl.Close)
}

// await waits until no transaction is ending.
func (k *coordinated) await() {
	until(k.t, "no transaction is ending", func(ctx context.Context) error {
		all, err := kadm.NewClient(k.cl).ListTransactions(ctx, nil, []string{"PrepareCommit", "PrepareAbort"})
		if err == nil && len(all) > 0 {
			err = fmt.Errorf("%v", all)
		}
		return err
	})
}

// says is everything that the coordinators say, in an order of its own.
func (k *coordinated) says() string {
	k.t.Helper()
	return ask(k, "what the coordinators say", func(ctx context.Context) (string, int16, error) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		s, err := k.say(ctx)
		return s, 0, err
	})
}

func (k *coordinated) say(ctx context.Context) (string, error) {
	var b strings.Builder
	add := func(what string, v any) {
		j, err := json.Marshal(v)
		testkit.Must(k.t, err)
		fmt.Fprintf(&b, "%s %s\n", what, j)
	}
	a := kadm.NewClient(k.cl)
	var listed []kmsg.ListGroupsResponseGroup
	for _, shard := range k.cl.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest()) {
		resp, ok := shard.Resp.(*kmsg.ListGroupsResponse)
		if shard.Err != nil || !ok {
			continue // a broker that is down coordinates nothing
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return "", err
		}
		listed = append(listed, resp.Groups...)
	}
	slices.SortFunc(listed, func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) })
	for _, g := range listed {
		id := g.Group
		add("group", []any{g.Group, g.ProtocolType, g.GroupState, g.GroupType})
		fetch := kmsg.NewPtrOffsetFetchRequest()
		rg := kmsg.NewOffsetFetchRequestGroup()
		rg.Group, rg.MemberEpoch = id, -1
		fetch.Groups = append(fetch.Groups, rg)
		fetched, err := fetch.RequestWith(ctx, k.cl)
		if err != nil {
			return "", err
		}
		if err := kerr.ErrorForCode(fetched.Groups[0].ErrorCode); err != nil {
			return "", err
		}
		add("offsets", fetched.Groups[0].Topics)
		if g.GroupType == "consumer" {
			describe := kmsg.NewPtrConsumerGroupDescribeRequest()
			describe.Groups = []string{id}
			resp, err := describe.RequestWith(ctx, k.cl)
			if err != nil {
				return "", err
			}
			if err := kerr.ErrorForCode(resp.Groups[0].ErrorCode); err != nil {
				return "", err
			}
			slices.SortFunc(resp.Groups[0].Members, func(a, b kmsg.ConsumerGroupDescribeResponseGroupMember) int {
				return strings.Compare(a.MemberID, b.MemberID)
			})
			add("described", resp.Groups[0])
			continue
		}
		describe := kmsg.NewPtrDescribeGroupsRequest()
		describe.Groups = []string{id}
		resp, err := describe.RequestWith(ctx, k.cl)
		if err != nil {
			return "", err
		}
		if err := kerr.ErrorForCode(resp.Groups[0].ErrorCode); err != nil {
			return "", err
		}
		slices.SortFunc(resp.Groups[0].Members, func(a, b kmsg.DescribeGroupsResponseGroupMember) int { return strings.Compare(a.MemberID, b.MemberID) })
		add("described", resp.Groups[0])
	}
	txns, err := a.ListTransactions(ctx, nil, nil)
	if err != nil {
		return "", err
	}
	for _, t := range txns.Sorted() {
		add("transaction", []any{t.TxnID, t.ProducerID, t.State})
	}
	described, err := a.DescribeTransactions(ctx, txns.TransactionalIDs()...)
	if err != nil {
		return "", err
	}
	for _, t := range described.Sorted() {
		if t.Err != nil {
			return "", t.Err
		}
		add("transaction", []any{t.TxnID, t.State, t.TimeoutMillis, t.StartTimestamp, t.ProducerID, t.ProducerEpoch, t.Topics.Sorted()})
	}
	return b.String(), nil
}
