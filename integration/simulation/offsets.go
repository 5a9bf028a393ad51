//go:build linux

package simulation

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// commits tracks one group's committed offset for one partition. A client that is not a group member commits the
// offsets 1, 2, 3 and so on, and retries each commit until it is acknowledged. An OffsetFetch must return a value
// between the last acknowledged offset and the last offset sent.
type commits struct {
	group string
	part  int32

	mu          sync.Mutex
	sent, acked int64
	fetched     int
}

const (
	commitPause = 15 * time.Second // the mean pause between two commits of a group, or two fetches
	findLimit   = 5 * time.Second
)

// again has the error codes after which a client looks up the coordinator again and repeats its request.
var again = map[int16]bool{
	kerr.NotCoordinator.Code: true, kerr.CoordinatorNotAvailable.Code: true, kerr.CoordinatorLoadInProgress.Code: true,
	kerr.RequestTimedOut.Code: true, kerr.NotLeaderForPartition.Code: true,
	kerr.UnknownTopicOrPartition.Code: true, // a restarted broker may not know the topic yet
}

// coordinator asks a random broker for a group's coordinator. It returns nil if the coordinator is unknown or down.
func (c *Cluster) coordinator(id string) (b *Broker, g *group.Coordinator, down <-chan struct{}) {
	up := c.up()
	if len(up) == 0 {
		return nil, nil, nil
	}
	g, _ = up[c.intN(len(up))].Groups()
	if g == nil {
		return nil, nil, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), findLimit)
	defer cancel()
	node, err := g.Find(ctx, id)
	if err != nil || node < 1 || int(node) > len(c.Brokers) {
		return nil, nil, nil
	}
	b = c.Brokers[node-1]
	g, down = b.Groups()
	return b, g, down
}

// ask sends a request to a coordinator. It returns false if the broker ended before it responded. There is no timeout,
// because a request that the client has abandoned could still be executed after the next one.
func ask(b *Broker, down <-chan struct{}, request func()) bool {
	answered := make(chan struct{})
	go func() {
		b.paused.wait()
		request()
		b.paused.wait()
		close(answered)
	}()
	select {
	case <-answered:
	case <-down:
		return false
	}
	select {
	case <-down:
		return false
	default:
		return true
	}
}

// commit commits offsets until the load has stopped and the last commit is acknowledged.
func (l *Load) commit(k *commits) {
	for next := int64(1); ; {
		pause := l.c.between(0, 2*commitPause)
		if l.commitOnce(k, next) {
			next++
		} else {
			pause = 250 * time.Millisecond
		}
		k.mu.Lock()
		settled := k.sent == k.acked
		k.mu.Unlock()
		stop := l.stop
		if !settled {
			stop = nil
		}
		select {
		case <-stop:
			return
		case <-l.done:
			return
		case <-time.After(pause):
		}
	}
}

func (l *Load) commitOnce(k *commits, next int64) bool {
	b, g, down := l.c.coordinator(k.group)
	if g == nil {
		return false
	}
	k.mu.Lock()
	k.sent = next
	k.mu.Unlock()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Generation = 8, k.group, -1
	rp := kmsg.NewOffsetCommitRequestTopicPartition()
	rp.Partition, rp.Offset = k.part, next
	rt := kmsg.NewOffsetCommitRequestTopic()
	rt.Topic, rt.Partitions = l.Topic.Name, append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	var resp *kmsg.OffsetCommitResponse
	if !ask(b, down, func() { resp = g.OffsetCommit(context.Background(), req) }) {
		return false
	}
	switch code := resp.Topics[0].Partitions[0].ErrorCode; {
	case code == 0:
		k.mu.Lock()
		k.acked = next
		k.mu.Unlock()
		return true
	case !again[code]:
		l.violation("broker %d refuses a commit of %s: %v", b.ID, k.group, kerr.ErrorForCode(code))
	}
	return false
}

// watchOffsets fetches what the groups have committed, until the end of the load.
func (l *Load) watchOffsets() {
	for {
		select {
		case <-l.done:
			return
		case <-time.After(l.c.between(0, 2*commitPause)):
		}
		k := l.commits[l.c.intN(len(l.commits))]
		if b, g, down := l.c.coordinator(k.group); g != nil {
			_ = l.fetchOffset(k, b, g, down)
		}
	}
}

// fetchOffset fetches a group's committed offset from its coordinator and checks it. It returns an error if it gets no
// offset.
func (l *Load) fetchOffset(k *commits, b *Broker, g *group.Coordinator, down <-chan struct{}) error {
	k.mu.Lock()
	least := k.acked
	k.mu.Unlock()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.RequireStable = 8, true
	rg, rt := kmsg.NewOffsetFetchRequestGroup(), kmsg.NewOffsetFetchRequestGroupTopic()
	rt.Topic, rt.Partitions = l.Topic.Name, []int32{k.part}
	rg.Group, rg.MemberEpoch, rg.Topics = k.group, -1, append(rg.Topics, rt)
	req.Groups = append(req.Groups, rg)
	var resp *kmsg.OffsetFetchResponse
	ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
	defer cancel()
	if !ask(b, down, func() { resp = g.OffsetFetch(ctx, req) }) {
		return fmt.Errorf("broker %d ended", b.ID)
	}
	out := resp.Groups[0]
	code := out.ErrorCode
	if code == 0 {
		code = out.Topics[0].Partitions[0].ErrorCode
	}
	if code != 0 {
		if !again[code] {
			l.violation("broker %d refuses to say what %s committed: %v", b.ID, k.group, kerr.ErrorForCode(code))
		}
		return kerr.ErrorForCode(code)
	}
	k.mu.Lock()
	most := k.sent
	k.fetched++
	k.mu.Unlock()
	if got := max(out.Topics[0].Partitions[0].Offset, 0); got < least || got > most { // -1 means that nothing was committed.
		l.violation("broker %d says that %s committed %d; acknowledged was %d, sent %d", b.ID, k.group, got, least, most)
	}
	return nil
}

// verifyOffsets makes each replica of the offsets topic the leader in turn, and checks that it has every acknowledged
// commit.
func (l *Load) verifyOffsets(limit time.Duration) (bad []string) {
	c := l.c
	t := c.any().Image().Topic(group.Topic)
	if t == nil || len(l.commits) == 0 {
		return nil
	}
	for part := range t.Partitions {
		for _, r := range t.Partitions[part].Replicas {
			err := c.wait(limit, func() error {
				b, _, err := c.makeLead(t.ID, int32(part), r.Node)
				if err != nil {
					return err
				}
				for _, k := range l.commits {
					g, down := b.Groups()
					if err := l.fetchOffset(k, b, g, down); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				bad = append(bad, fmt.Sprintf("stuck: committed offsets on broker %d: %v", r.Node, err))
			}
		}
	}
	return bad
}

// committed returns the numbers of acknowledged offset commits and of successful offset fetches.
func (l *Load) committed() (commits int64, fetches int) {
	for _, k := range l.commits {
		k.mu.Lock()
		commits, fetches = commits+k.acked, fetches+k.fetched
		k.mu.Unlock()
	}
	return commits, fetches
}

// makeLead returns the leader of a partition if it is on the given broker. Otherwise it starts a leadership transfer to
// that broker and returns an error.
func (c *Cluster) makeLead(id meta.TopicID, part, node int32) (*Broker, *partition.Partition, error) {
	n := c.any()
	if n == nil {
		return nil, nil, fmt.Errorf("no broker runs")
	}
	_, mp, ok := n.Image().Lookup(id, part)
	if !ok {
		return nil, nil, fmt.Errorf("partition %d is unknown", part)
	}
	r, ok := mp.OnNode(node)
	if !ok {
		return nil, nil, fmt.Errorf("partition %d has no replica on broker %d", part, node)
	}
	b, p, err := c.leading(id, part)
	if err != nil || b.ID == node {
		return b, p, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := p.TransferLeadership(ctx, partition.Replica{Node: r.Node, ID: r.ID}); err != nil {
		return nil, nil, err
	}
	return nil, nil, fmt.Errorf("leadership is on its way to broker %d", r.Node)
}
