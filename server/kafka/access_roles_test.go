package kafka

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

// Users with the minimal permissions for a role can do that work with an ordinary client, and nothing else.
func TestRoles(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	_, addr := groupServer(t, nil, withRights(t, &r))
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	adm := adminOf(groupClient(t, addr))
	if _, err := adm.CreateTopics(ctx, 1, 1, nil, "orders", "bills", "other"); err != nil {
		t.Fatal(err)
	}

	t.Run("producer", func(t *testing.T) {
		r.Only(t, "write topic orders")
		cl := groupClient(t, addr)
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("1")}, &kgo.Record{Topic: "orders", Value: []byte("2")}).FirstErr(); err != nil {
			t.Error(err)
		}
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "other", Value: []byte("1")}).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("the other topic: %v", err)
		}
	})

	for name, opts := range map[string][]kgo.Opt{"consumer": nil, "KIP-848 consumer": {kgo.ServerSideBalancer()}} {
		t.Run(name, func(t *testing.T) {
			r.Only(t, "read topic orders", "read group readers")
			cl := groupClient(t, addr, append(opts, kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
			if got := cl.PollRecords(ctx, 1); got.Err() != nil || got.NumRecords() != 1 {
				t.Errorf("%d records, %v", got.NumRecords(), got.Err())
			}
			if err := cl.CommitUncommittedOffsets(ctx); err != nil {
				t.Error(err)
			}
			cl.CloseAllowingRebalance()
			r.Only(t, "read topic orders")
			if _, err := adm.FetchOffsets(ctx, "readers"); !errors.Is(err, kerr.GroupAuthorizationFailed) {
				t.Errorf("offsets without a right on the group: %v", err)
			}
			r.Everything()
			if _, err := adm.DeleteGroup(ctx, "readers"); err != nil {
				t.Error(err)
			}
		})
	}

	t.Run("transactions", func(t *testing.T) {
		r.Only(t, "read topic orders", "read group stage", "write topic bills", "write transactional_id stage")
		s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(addr), kgo.TransactionalID("stage"), kgo.ConsumerGroup("stage"), kgo.ConsumeTopics("orders"),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DefaultProduceTopic("bills"), kgo.RetryTimeout(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if got := s.PollRecords(ctx, 1); got.Err() != nil {
			t.Fatal(got.Err())
		}
		if err := s.Begin(); err != nil {
			t.Fatal(err)
		}
		if err := s.ProduceSync(ctx, kgo.StringRecord("bill")).FirstErr(); err != nil {
			t.Error(err)
		}
		if did, err := s.End(ctx, kgo.TryCommit); !did || err != nil {
			t.Errorf("%v, %v", did, err)
		}
	})

	t.Run("administrator", func(t *testing.T) {
		r.Only(t, "create topic new", "alter topic new", "alter_configs topic new", "delete topic new", "describe cluster kafka-cluster")
		if made, err := adm.CreateTopic(ctx, 1, 1, nil, "new"); err != nil || made.NumPartitions != 1 {
			t.Errorf("%+v, %v", made, err)
		}
		if _, err := adm.CreateTopic(ctx, 1, 1, nil, "old"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("another topic: %v", err)
		}
		if got, err := adm.CreatePartitions(ctx, 1, "new"); err != nil || got.Error() != nil {
			t.Errorf("%v, %v", got.Error(), err)
		}
		set, err := adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1000")}}, "new", "orders")
		if err != nil || len(set) != 2 {
			t.Fatalf("%+v, %v", set, err)
		}
		for _, c := range set {
			if (c.Name == "new") != (c.Err == nil) {
				t.Errorf("settings of %s: %v", c.Name, c.Err)
			}
		}
		if list, err := adm.ListTopics(ctx); err != nil || !slices.Equal(list.Names(), []string{"new"}) {
			t.Errorf("%v, %v", list.Names(), err)
		}
		if _, err := adm.DeleteTopic(ctx, "new"); err != nil {
			t.Error(err)
		}
	})
}

// A pattern matches only topics that the member may describe. A change of permissions applies at the next metadata
// change.
func TestPatternStandsForVisibleTopics(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	s, addr := groupServer(t, nil, withRights(t, &r))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if _, err := adminOf(groupClient(t, addr)).CreateTopics(ctx, 1, 1, nil, "orders", "other"); err != nil {
		t.Fatal(err)
	}
	r.Only(t, "read topic orders", "read group g")
	client := dialRaw(t, addr)
	testkit.UntilOK(t, "the expected state", func() error {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKeys = []string{"g"}
		return errCode(client.ask(req, 4).(*kmsg.FindCoordinatorResponse).Coordinators[0].ErrorCode)
	})
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Group, join.MemberID, join.RebalanceTimeoutMillis, join.SubscribedTopicRegex, join.Topics = "g", "m", 60_000, new("o.*"), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	var got *kmsg.ConsumerGroupHeartbeatResponse
	testkit.UntilOK(t, "the expected state", func() error {
		got = client.ask(join, 1).(*kmsg.ConsumerGroupHeartbeatResponse)
		return errCode(got.ErrorCode)
	})
	if a := got.Assignment; a == nil || len(a.Topics) != 1 || a.Topics[0].TopicID != s.image().Topic("orders").ID {
		t.Errorf("%+v", got)
	}
}

// Listings and descriptions also depend on the client's permissions.
func TestAuthorizedOperationsAreThoseAllowed(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	_, addr := groupServer(t, nil, withRights(t, &r))
	adm := adminOf(groupClient(t, addr))
	if _, err := adm.CreateTopic(t.Context(), 1, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	r.Only(t, "read topic orders", "alter_configs topic orders")
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations, req.IncludeClusterAuthorizedOperations = true, true
	got := dialRaw(t, addr).ask(req, 10).(*kmsg.MetadataResponse)
	want := int32(1<<opRead | 1<<opDescribe | 1<<opDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs)
	if len(got.Topics) != 1 || got.Topics[0].AuthorizedOperations != want || got.AuthorizedOperations != 0 || got.Topics[0].ErrorCode != protocol.None {
		t.Errorf("%+v, want %d", got, want)
	}
}

// A waiting fetch returns no records once its permission is revoked.
func TestFetchLosesItsRight(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	s, addr := groupServer(t, nil, withRights(t, &r))
	if _, err := adminOf(groupClient(t, addr)).CreateTopic(t.Context(), 1, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	r.Only(t, "read topic orders")
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 60_000, 1, 1<<20
	topic := kmsg.NewFetchRequestTopic()
	topic.TopicID = s.image().Topic("orders").ID
	part := kmsg.NewFetchRequestTopicPartition()
	part.PartitionMaxBytes = 1 << 20
	topic.Partitions = append(topic.Partitions, part)
	req.Topics = append(req.Topics, topic)
	waiting := dialRaw(t, addr)
	waiting.send(req, 13)
	r.Only(t, "write topic orders")
	if err := groupClient(t, addr).ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("1")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	got := waiting.read(req, 13).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if got.ErrorCode != protocol.TopicAuthorizationFailed || len(got.RecordBatches) > 0 {
		t.Errorf("%+v", got)
	}
}

// Automatic topic creation needs Create in addition to Describe.
func TestAutoCreateNeedsRights(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	s, addr := groupServer(t, nil, withRights(t, &r))
	client := dialRaw(t, addr)
	ask := func() int16 {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = true
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = new("fresh")
		req.Topics = append(req.Topics, topic)
		return client.ask(req, 9).(*kmsg.MetadataResponse).Topics[0].ErrorCode
	}
	for _, rights := range [][]string{nil, {"describe topic fresh"}, {"create topic fresh"}} {
		r.Only(t, rights...)
		if code := ask(); code != protocol.TopicAuthorizationFailed || s.image().Topic("fresh") != nil {
			t.Errorf("with %v: %s", rights, protocol.ErrorName(code))
		}
	}
	r.Only(t, "describe topic fresh", "create cluster kafka-cluster")
	testkit.UntilOK(t, "the expected state", func() error { return errCode(ask()) })
}
