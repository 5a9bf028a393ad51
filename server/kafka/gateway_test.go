package kafka

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/authtest"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

func TestEveryRefusalHasACode(t *testing.T) {
	for _, kind := range refusal.Kinds() {
		if code := gatewayCode(refusal.Errorf(kind, "refused")); code <= 0 {
			t.Errorf("the kind %d gets %s, want a code of its own", kind, protocol.ErrorName(code))
		}
	}
}

func TestServerNeedsAGateway(t *testing.T) {
	s, err := newServer(Options{Node: newMetaNode(1)})
	testkit.Must(t, err)
	if _, err := New(Options{Node: s.node, Listener: s.listener}); err == nil {
		t.Error("New succeeded without a gateway, want an error")
	}
}

// Each case stores a batch without keys, changes the rules, and sends that batch again and then a new one.
func TestRetryIsAnsweredOnlyIfTheClientMayWrite(t *testing.T) {
	compacted := map[string]string{"cleanup.policy": "compact"}
	for _, x := range []struct {
		name, acl   string
		change      func(*meta.Topic)
		retry, next int16
	}{
		{"compacted", "write topic t", func(t *meta.Topic) { t.Configs = compacted }, 0, protocol.InvalidRecord},
		{
			"mirrored in old metadata, but not on the leader", "write topic t",
			func(t *meta.Topic) {
				t.Configs = compacted
				t.Mirror = &meta.TopicMirror{Name: "m", Phase: meta.MirrorCopying}
			},
			0, protocol.InvalidRecord,
		},
		{
			"revoked", "read topic t", func(*meta.Topic) {},
			protocol.TopicAuthorizationFailed, protocol.TopicAuthorizationFailed,
		},
		{
			"internal", "write topic t", func(t *meta.Topic) { t.Internal = true },
			protocol.InvalidTopicException, protocol.InvalidTopicException,
		},
		{
			"the registry's", "write topic t",
			func(t *meta.Topic) { t.Schema.Registry = true },
			protocol.PolicyViolation, protocol.PolicyViolation,
		},
	} {
		t.Run(x.name, func(t *testing.T) {
			var rights authtest.Rights
			node, s, _ := startSolo(t, nil, withRights(t, &rights))
			topic := node.topic("t", 1, nil)
			w, now := anonymous(t, s).Writer("Produce"), time.Now()
			request := &gateway.BatchRequest{Acks: -1, Deadline: now.Add(time.Minute), Sender: &partition.Sender{}}
			send := func(what string, to *gateway.BatchTopic, sequence int32, want int16) {
				b := record.Builder{HasProducer: true, ProducerID: 5, BaseSequence: sequence}
				b.Add(now.UnixMilli(), nil, []byte("v"))
				result, err := w.AppendBatch(t.Context(), request, to.Prepare(0), b.Build())
				if err == nil {
					err = result.Pending.Result().Err
				}
				if gatewayCode(err) != want {
					t.Errorf("%s got the error %v, want %s", what, err, protocol.ErrorName(want))
				}
			}

			before, err := w.OpenTopic(topic, "")
			testkit.Must(t, err)
			send("the original", &before, 0, 0)

			changed := *topic
			x.change(&changed)
			after, err := w.OpenTopic(&changed, "")
			testkit.Must(t, err)
			rights.Only(t, x.acl)
			send("the retry", &after, 0, x.retry)
			send("a new batch", &after, 1, x.next)
		})
	}
}

func anonymous(t *testing.T, s *Server) *gateway.Session {
	id := auth.Identity{Principal: auth.Anonymous}
	session := s.gateway.Open(gateway.Client{FrontEnd: gateway.Kafka, Identity: id})
	t.Cleanup(session.Close)
	return session
}

func TestOpenLogEndsWithItsPermission(t *testing.T) {
	var rights authtest.Rights
	node, s, _ := startSolo(t, nil, withRights(t, &rights))
	rights.Only(t, "read topic t")
	log, err := anonymous(t, s).OpenLog(t.Context(), "Fetch", node.topic("t", 1, nil), "", 0)
	testkit.Must(t, err)

	rights.Only(t, "write topic t")
	if _, err := log.Read(partition.ReadRequest{}); refusal.KindOf(err) != refusal.Denied {
		t.Errorf("Read after the revocation returned %v, want a denial", err)
	}
	if _, err := log.ReadFollower(partition.ReadRequest{}); refusal.KindOf(err) != refusal.Denied {
		t.Errorf("ReadFollower after the revocation returned %v, want a denial", err)
	}
}

// An isolated broker would not learn of a revocation.
func TestWaitingFetchReadsNothingWithoutTheLease(t *testing.T) {
	var isolated atomic.Bool
	node, s, _ := startSolo(t, nil, func(o *testOptions) {
		o.Guard = auth.New(auth.Options{Config: o.Config, Image: o.Node.Image, AwaitLease: func(context.Context) error {
			if isolated.Load() {
				return refusal.ErrIsolated
			}
			return nil
		}})
	})
	topic := node.topic("t", 1, nil)
	local, _ := node.Partition(topic.ID, 0)

	// One batch is not enough for the fetch, so it reads at least once more after the lease has ended.
	batch := batchOf(0, "a")
	req := fetchOf("t", topic.ID, 0, 0)
	req.MinBytes = int32(len(batch) + 1)
	req.MaxWaitMillis = 60_000
	answers := make(chan []byte, 1)
	go func() {
		from := Relayed{Client: auth.Identity{Principal: "User:alice"}, Listener: "IN"}
		answer, err := s.Relay(t.Context(), 1, from, frameOf(req, 11, 1))
		if err != nil {
			t.Error(err)
		}
		answers <- answer
	}()
	testkit.Until(t, "the fetch to wait", func() bool { return local.Watches() > 0 })
	isolated.Store(true)
	testkit.Must(t, local.Append(batch, -1, time.Minute).Result().Err)

	resp := kmsg.FetchResponse{Version: 11}
	testkit.Must(t, resp.ReadFrom((<-answers)[8:]))
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != protocol.NotLeaderOrFollower || len(p.RecordBatches) > 0 {
		t.Errorf("the fetch got %s and %d bytes, want NOT_LEADER_OR_FOLLOWER and none",
			protocol.ErrorName(p.ErrorCode), len(p.RecordBatches))
	}
}

func TestProduceDoesNotWaitForThePoolOfPublishes(t *testing.T) {
	node, s, addr := startSolo(t, nil)
	topic := node.topic("t", 1, nil)
	pool := &s.gateway.Memory().Publishes
	pool.SetCeiling(1 << 20)
	pool.Add(4 << 20)

	resp := dialRaw(t, addr).ask(produceRequest("t", topic.ID, -1, batchOf(0, "a")), 9).(*kmsg.ProduceResponse)
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Errorf("a produce while the pool is full got %s, want no error", protocol.ErrorName(code))
	}
}
