package group

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
)

// commit sends an OffsetCommit of one partition, of topic t unless set says otherwise.
func (w *stage) commit(offset int64, set func(*kmsg.OffsetCommitRequest)) int16 {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group = 9, "g"
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Offset, p.LeaderEpoch, p.Metadata = offset, 4, new("m")
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
	if set != nil {
		set(req)
	}
	resp := w.c.OffsetCommit(w.t.Context(), req)
	return resp.Topics[0].Partitions[0].ErrorCode
}

// by makes a commit come from this member.
func (j *joiner) by(req *kmsg.OffsetCommitRequest) {
	req.MemberID, req.InstanceID, req.Generation = j.id, j.instance, j.gen
}

// fetched returns the group's offset for partition 0 of a topic, using version 8.
func (w *stage) fetched(topic string) (int64, int16) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.RequireStable = 8, true
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group, g.Topics = "g", []kmsg.OffsetFetchRequestGroupTopic{{Topic: topic, Partitions: []int32{0}}}
	req.Groups = append(req.Groups, g)
	r := w.c.OffsetFetch(w.t.Context(), req).Groups[0]
	if r.ErrorCode != 0 {
		return -2, r.ErrorCode
	}
	return r.Topics[0].Partitions[0].Offset, r.Topics[0].Partitions[0].ErrorCode
}

func (w *stage) has(topic string, want int64) {
	w.t.Helper()
	if o, code := w.fetched(topic); o != want || code != 0 {
		w.t.Fatalf("%s: %d (error %d), not %d", topic, o, code, want)
	}
}

// txn logs an offset of a producer's transaction, and its marker when end is set.
func (w *stage) txn(topic string, offset, producer int64) {
	o := Offset{Offset: offset, LeaderEpoch: -1, ExpireTime: -1, TopicID: w.topic[topic].ID, CommitTime: time.Now().UnixMilli()}
	w.log.transact(producer, offsetRecord("g", Partition{Topic: topic}, o))
}

func (w *stage) endTxn(producer int64, commit bool) { w.log.endTxn(producer, commit) }

func TestCommitsOfSimpleConsumers(t *testing.T) {
	onStage(t, map[string]string{"offset.metadata.max.bytes": "5"}, func(w *stage) {
		w.create("t", 1)
		w.has("t", -1)
		w.code(w.commit(7, nil), nil)
		w.has("t", 7)
		w.is("Empty", 0) // it exists, without members
		for _, c := range []struct {
			want *kerr.Error
			set  func(*kmsg.OffsetCommitRequest)
		}{
			{kerr.UnknownTopicOrPartition, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Topic = "x" }},
			{kerr.UnknownTopicOrPartition, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Partition = 3 }},
			{kerr.UnknownTopicOrPartition, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Partition = -1 }},
			{kerr.OffsetMetadataTooLarge, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Metadata = new("123456") }},
			{kerr.UnknownTopicID, func(r *kmsg.OffsetCommitRequest) { r.Version, r.Topics[0].TopicID = 10, [16]byte{9} }},
			{kerr.UnknownMemberID, func(r *kmsg.OffsetCommitRequest) { r.MemberID, r.Generation = "x", 0 }},
			{kerr.GroupIDNotFound, func(r *kmsg.OffsetCommitRequest) { r.Group, r.Generation = "other", 1 }},
			{kerr.IllegalGeneration, func(r *kmsg.OffsetCommitRequest) { r.Group, r.Generation, r.Version = "other", 1, 8 }},
		} {
			w.code(w.commit(8, c.set), c.want)
		}
		w.has("t", 7)
		// Length is counted in UTF-16 units as in Java, so an emoji counts as two.
		w.code(w.commit(8, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Metadata = new("äöü😀") }), nil)
		w.code(w.commit(9, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Metadata = new("äöüé😀") }), kerr.OffsetMetadataTooLarge)
		w.has("t", 8)
		w.code(w.commit(6, func(r *kmsg.OffsetCommitRequest) { // an administrator may go back
			r.Version, r.Topics[0].TopicID, r.Topics[0].Partitions[0].Metadata = 10, [16]byte{1}, nil
		}), nil)
		w.has("t", 6)
		// The empty group id is valid.
		w.code(w.commit(1, func(r *kmsg.OffsetCommitRequest) { r.Group = "" }), nil)
		if n := len(w.shard.groups); n != 2 {
			t.Fatalf("%d groups are kept", n)
		}
		// A valid partition is committed even if another one fails.
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version, req.Group = 9, "g"
		for p := range int32(4) {
			rp := kmsg.NewOffsetCommitRequestTopicPartition()
			rp.Partition, rp.Offset = p, 50+int64(p)
			if len(req.Topics) == 0 {
				req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t"}}
			}
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, rp)
		}
		resp := w.c.OffsetCommit(w.t.Context(), req)
		var codes []int16
		for _, p := range resp.Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		if !slices.Equal(codes, []int16{0, 0, 0, kerr.UnknownTopicOrPartition.Code}) {
			t.Fatal(codes)
		}
		w.has("t", 50)
		w.log.failNext(kerr.CoordinatorNotAvailable)
		w.code(w.commit(99, nil), kerr.CoordinatorNotAvailable)
		w.log.slow(time.Minute) // exceeds offsets.commit.timeout.ms, so the outcome is unknown
		w.code(w.commit(99, nil), kerr.CoordinatorNotAvailable)
	})
}

func TestCommitsOfMembers(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		a, b := w.pairOf(w.joiner(9), w.joiner(9).static("b"))
		w.code(w.commit(1, a.by), nil)
		w.code(w.commit(2, b.by), nil)
		w.has("t", 2)
		set := func(f func(*kmsg.OffsetCommitRequest)) func(*kmsg.OffsetCommitRequest) {
			return func(r *kmsg.OffsetCommitRequest) { b.by(r); f(r) }
		}
		w.code(w.commit(3, nil), kerr.UnknownMemberID)
		w.code(w.commit(3, set(func(r *kmsg.OffsetCommitRequest) { r.Generation = 1 })), kerr.IllegalGeneration)
		w.code(w.commit(3, set(func(r *kmsg.OffsetCommitRequest) { r.Generation = -1 })), kerr.IllegalGeneration)
		w.code(w.commit(3, set(func(r *kmsg.OffsetCommitRequest) { r.MemberID = "x" })), kerr.FencedInstanceID)
		w.code(w.commit(3, set(func(r *kmsg.OffsetCommitRequest) { r.InstanceID = new("x") })), kerr.UnknownMemberID)
		// A member may still commit while others join, which also counts as a heartbeat.
		waiting := later(a.send)
		synctest.Wait()
		for range 4 {
			time.Sleep(9 * time.Second)
			w.code(w.commit(3, b.by), nil)
		}
		b.send()
		r := <-waiting
		// Commits fail in a generation that has no assignment yet.
		w.code(w.commit(4, b.by), kerr.RebalanceInProgress)
		a.sync(r.Members...)
		w.code(w.commit(5, b.by), nil)
		w.has("t", 5)
	})
}

func TestFetchOffsets(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("a", 1)
		w.create("b", 2)
		w.code(w.commit(5, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Topic = "a" }), nil)
		w.code(w.commit(6, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Topic, r.Topics[0].Partitions[0].Partition = "b", 2 }), nil)
		w.txn("b", 7, 1)
		for version := int16(1); version <= 10; version++ {
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Version, req.RequireStable = version, version >= 7
			group := func(id string, topics []kmsg.OffsetFetchRequestGroupTopic) {
				g := kmsg.NewOffsetFetchRequestGroup()
				g.Group, g.Topics = id, topics
				req.Groups = append(req.Groups, g)
			}
			asked := []kmsg.OffsetFetchRequestGroupTopic{
				{Topic: "a", TopicID: [16]byte{1}, Partitions: []int32{0, 1}},
				{Topic: "b", TopicID: [16]byte{2}, Partitions: []int32{0}},
				{Topic: "x", TopicID: [16]byte{9}, Partitions: []int32{0}},
			}
			if version >= 8 {
				group("g", asked)
				group("unknown", asked[:1])
				group("g", nil)
			} else {
				req.Group = "g"
				for _, a := range asked {
					req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: a.Topic, Partitions: a.Partitions})
				}
			}
			resp := w.c.OffsetFetch(w.t.Context(), req)
			var got []kmsg.OffsetFetchResponseGroupTopicPartition
			if version >= 8 {
				for _, t := range resp.Groups[0].Topics {
					got = append(got, t.Partitions...)
				}
				if p := resp.Groups[1].Topics[0].Partitions; resp.Groups[1].ErrorCode != 0 || p[0].Offset != -1 || p[0].ErrorCode != 0 || len(p) != 2 {
					t.Fatalf("v%d: an unknown group gives %+v", version, resp.Groups[1])
				}
				all := resp.Groups[2].Topics
				if len(all) != 2 || all[0].Topic != "a" || all[1].TopicID != [16]byte{2} || all[1].Partitions[0].Partition != 2 || all[1].Partitions[0].Offset != 6 {
					t.Fatalf("v%d: all is %+v", version, all)
				}
			} else {
				for _, t := range resp.Topics {
					for _, p := range t.Partitions {
						got = append(got, kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.Partition, Offset: p.Offset, ErrorCode: p.ErrorCode, Metadata: p.Metadata, LeaderEpoch: p.LeaderEpoch})
					}
				}
			}
			if p := got[0]; p.Offset != 5 || *p.Metadata != "m" || p.LeaderEpoch != 4 {
				t.Errorf("v%d: %+v", version, p)
			}
			if p := got[1]; p.Offset != -1 || p.ErrorCode != 0 || *p.Metadata != "" || p.LeaderEpoch != -1 {
				t.Errorf("v%d: %+v", version, p)
			}
			want := int16(0)
			if version >= 7 {
				want = kerr.UnstableOffsetCommit.Code
			}
			if p := got[2]; p.Offset != -1 || p.ErrorCode != want {
				t.Errorf("v%d: %+v", version, p)
			}
			if want = 0; version >= 10 {
				want = kerr.UnknownTopicID.Code
			}
			if p := got[3]; p.Offset != -1 || p.ErrorCode != want {
				t.Errorf("v%d: %+v", version, p)
			}
		}
		w.endTxn(1, true)
		w.has("b", 7)
		// Fetch all offsets in the old format. In version 1, each partition carries the error.
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version, req.Group = 2, "g"
		if resp := w.c.OffsetFetch(w.t.Context(), req); len(resp.Topics) != 2 || len(resp.Topics[1].Partitions) != 2 {
			t.Fatalf("%+v", resp)
		}
		w.end()
		if resp := w.c.OffsetFetch(w.t.Context(), req); resp.ErrorCode != kerr.NotCoordinator.Code {
			t.Fatalf("%+v", resp)
		}
		req.Version, req.Topics = 1, []kmsg.OffsetFetchRequestTopic{{Topic: "a", Partitions: []int32{0}}}
		if resp := w.c.OffsetFetch(w.t.Context(), req); resp.Topics[0].Partitions[0].ErrorCode != kerr.NotCoordinator.Code {
			t.Fatalf("%+v", resp)
		}
	})
}

func (w *stage) deleteGroup() *kmsg.DeleteGroupsResponseGroup {
	req := kmsg.NewPtrDeleteGroupsRequest()
	req.Version, req.Groups = 3, []string{"g"}
	return &w.c.DeleteGroups(w.t.Context(), req).Groups[0]
}

func TestDeleteGroups(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		r := w.deleteGroup()
		if w.code(r.ErrorCode, kerr.GroupIDNotFound); r.ErrorMessage == nil {
			t.Fatal("no message")
		}
		a, b := w.pair()
		w.code(w.commit(1, a.by), nil)
		w.txn("t", 2, 1)
		w.code(w.deleteGroup().ErrorCode, kerr.NonEmptyGroup)
		a.leave()
		w.code(w.deleteGroup().ErrorCode, kerr.NonEmptyGroup)
		b.leave()
		w.is("Empty", 0)
		w.code(w.deleteGroup().ErrorCode, nil)
		w.is("Dead", 0)
		w.endTxn(1, true)
		w.has("t", -1)
		if n := w.log.state.Len(); n != 0 || len(w.shard.groups) != 0 {
			t.Fatalf("%d groups are left, %d are kept", n, len(w.shard.groups))
		}
		// The group can be created again.
		c := w.joiner(9)
		if code, _ := c.enter(); code != 0 || c.gen != 1 {
			t.Fatal(code, c.gen)
		}
	})
}

func TestOffsetDelete(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		w.create("u", 2)
		del := func(topics ...string) *kmsg.OffsetDeleteResponse {
			req := kmsg.NewPtrOffsetDeleteRequest()
			req.Group = "g"
			for _, t := range topics {
				req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{Topic: t, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}}})
			}
			return w.c.OffsetDelete(w.t.Context(), req)
		}
		of := func(topic string) func(*kmsg.OffsetCommitRequest) {
			return func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Topic = topic }
		}
		w.code(del("t").ErrorCode, kerr.GroupIDNotFound)
		w.code(w.c.OffsetDelete(w.t.Context(), kmsg.NewPtrOffsetDeleteRequest()).ErrorCode, kerr.InvalidGroupID)
		w.code(w.commit(1, of("t")), nil)
		w.code(w.commit(2, of("u")), nil)
		a, b := w.pair() // they subscribe to t
		r := del("t", "u", "x")
		w.code(r.ErrorCode, nil)
		w.code(r.Topics[0].Partitions[0].ErrorCode, kerr.GroupSubscribedToTopic)
		w.code(r.Topics[1].Partitions[0].ErrorCode, nil)
		w.code(r.Topics[2].Partitions[0].ErrorCode, kerr.UnknownTopicOrPartition)
		w.has("t", 1)
		w.has("u", -1)
		for _, missing := range []int32{-1, 99} {
			req := kmsg.NewPtrOffsetDeleteRequest()
			req.Group = "g"
			req.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "u", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: missing}}}}
			w.code(w.c.OffsetDelete(w.t.Context(), req).Topics[0].Partitions[0].ErrorCode, kerr.UnknownTopicOrPartition)
		}
		a.leave()
		b.leave()
		w.code(del("t").Topics[0].Partitions[0].ErrorCode, nil)
		w.has("t", -1)
		// Offsets cannot be deleted if the broker cannot parse the subscription.
		c := w.joiner(9)
		c.req.ProtocolType = "connect"
		if code := c.join().ErrorCode; code != 0 {
			t.Fatal(code)
		}
		w.code(del("t").ErrorCode, kerr.NonEmptyGroup)
	})
	onStage(t, nil, func(w *stage) {
		w.create("u", 2)
		c := w.joiner(9)
		c.req.Protocols[0].Metadata = []byte{1}
		if code, _ := c.enter(); code != 0 {
			t.Fatal(code)
		}
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group, req.Topics = "g", []kmsg.OffsetDeleteRequestTopic{{Topic: "u", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}
		w.code(w.c.OffsetDelete(w.t.Context(), req).Topics[0].Partitions[0].ErrorCode, kerr.GroupSubscribedToTopic)
	})
}

func TestListGroups(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		list := func(states, types []string) []string {
			req := kmsg.NewPtrListGroupsRequest()
			req.Version, req.StatesFilter, req.TypesFilter = 5, states, types
			resp := w.c.ListGroups(w.t.Context(), req)
			if resp.ErrorCode != 0 {
				t.Fatal(resp.ErrorCode)
			}
			var out []string
			for _, g := range resp.Groups {
				out = append(out, strings.Join([]string{g.Group, g.GroupState, g.GroupType, g.ProtocolType}, " "))
			}
			return out
		}
		if l := list(nil, nil); len(l) != 0 {
			t.Fatal(l)
		}
		w.pair()
		w.code(w.commit(1, func(r *kmsg.OffsetCommitRequest) { r.Group = "simple" }), nil)
		if l := list(nil, nil); !slices.Equal(l, []string{"g Stable classic consumer", "simple Empty classic "}) {
			t.Fatal(l)
		}
		if l := list([]string{"stable", "Dead"}, []string{"Classic"}); !slices.Equal(l, []string{"g Stable classic consumer"}) {
			t.Fatal(l)
		}
		if l := list(nil, []string{"consumer"}); len(l) != 0 {
			t.Fatal(l)
		}
		w.lead.end(0)
		if resp := w.c.ListGroups(w.t.Context(), kmsg.NewPtrListGroupsRequest()); resp.ErrorCode != kerr.CoordinatorLoadInProgress.Code {
			t.Fatalf("%+v", resp)
		}
	})
}

func TestOffsetRetention(t *testing.T) {
	const day = 24 * time.Hour
	// A standalone consumer's offsets expire relative to their commit.
	onStage(t, weekOfRetention, func(w *stage) {
		w.days()
		w.code(w.commit(1, nil), nil)
		time.Sleep(3 * day)
		w.code(w.commit(2, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Topic = "u" }), nil)
		time.Sleep(4*day - time.Hour)
		w.has("t", 1)
		time.Sleep(2 * time.Hour)
		w.has("t", -1)
		w.has("u", 2)
		time.Sleep(3 * day)
		w.has("u", -1)
		w.is("Dead", 0)
		synctest.Wait()
		w.shard.mu.Lock()
		defer w.shard.mu.Unlock()
		if len(w.shard.groups) != 0 {
			t.Fatal("something is kept")
		}
	})
	// A group's offsets expire after its last member leaves. Before that, only those of unsubscribed topics expire.
	onStage(t, weekOfRetention, func(w *stage) {
		w.days()
		a := w.joiner(9)
		a.req.SessionTimeoutMillis = 1_800_000
		if code, _ := a.enter(); code != 0 {
			t.Fatal(code)
		}
		w.code(w.commit(1, a.by), nil)
		w.code(w.commit(2, func(r *kmsg.OffsetCommitRequest) { a.by(r); r.Topics[0].Topic = "u" }), nil)
		stop := make(chan struct{})
		go func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Minute):
					a.beat()
				}
			}
		}()
		time.Sleep(8 * day)
		w.has("t", 1)
		w.has("u", -1)
		close(stop)
		a.leave()
		time.Sleep(7*day - time.Hour)
		w.has("t", 1)
		w.end() // the time is in the log
		w.begin()
		time.Sleep(2 * time.Hour)
		w.has("t", -1)
		w.is("Dead", 0)
	})
	// The same for a KIP-848 group.
	onStage(t, weekOfRetention, func(w *stage) {
		w.days()
		beat := func(r *kmsg.ConsumerGroupHeartbeatRequest) int32 {
			resp := w.c.ConsumerGroupHeartbeat(w.t.Context(), Client{ID: "c", Host: "/h"}, r)
			w.code(resp.ErrorCode, nil)
			return resp.MemberEpoch
		}
		epoch := beat(join("m", "t"))
		w.code(w.commit(1, func(r *kmsg.OffsetCommitRequest) { r.MemberID, r.Generation = "m", epoch }), nil)
		for start := time.Now(); time.Since(start) < 8*day; time.Sleep(40 * time.Second) {
			beat(beatOf("m", epoch))
		}
		beat(beatOf("m", leaveEpoch))
		time.Sleep(2 * time.Hour)
		w.has("t", 1)
		w.end()
		w.begin()
		time.Sleep(7*day - 3*time.Hour)
		w.has("t", 1)
		time.Sleep(2 * time.Hour)
		w.has("t", -1)
		w.is("Dead", 0)
	})
	// An offset that an open transaction will replace is kept. An offset with its own retention time uses that.
	onStage(t, weekOfRetention, func(w *stage) {
		w.days()
		w.code(w.commit(1, nil), nil)
		w.code(w.commit(2, func(r *kmsg.OffsetCommitRequest) {
			r.Topics[0].Topic, r.Version, r.RetentionTimeMillis = "u", 3, day.Milliseconds()
		}), nil)
		w.txn("t", 3, 1)
		time.Sleep(day - time.Hour)
		w.has("u", 2)
		time.Sleep(2 * time.Hour)
		w.has("u", -1)
		time.Sleep(8 * day)
		w.log.mu.Lock()
		kept := w.log.state.Group("g").Offsets[Partition{Topic: "t"}]
		w.log.mu.Unlock()
		if kept.Offset != 1 {
			t.Fatalf("%+v", kept)
		}
		w.endTxn(1, false) // from here on it is too old
		time.Sleep(2 * time.Hour)
		w.has("t", -1)
	})
}

// days lets a test run over days, with two topics.
func (w *stage) days() {
	w.end()
	w.c.imagePoll = time.Hour
	w.create("t", 1)
	w.create("u", 2)
	w.begin()
}

func TestOffsetsGoWithTheirTopic(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		w.create("u", 2)
		w.code(w.commit(1, func(r *kmsg.OffsetCommitRequest) { // with its own retention
			r.Version, r.RetentionTimeMillis = 3, time.Hour.Milliseconds()
		}), nil)
		w.code(w.commit(2, func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Topic = "u" }), nil)
		time.Sleep(2 * time.Second)
		w.create("t", 3) // a new topic with the same name never inherits offsets
		w.has("t", -1)
		w.code(w.commit(9, nil), nil)
		time.Sleep(2 * time.Second)
		w.has("t", 9)
		w.drop("u")
		time.Sleep(2 * time.Second)
		w.create("u", 2) // the offset would reappear if it had not been deleted
		w.has("u", -1)
		// A topic that was deleted while there was no coordinator is detected later.
		w.end()
		w.drop("t")
		w.begin()
		time.Sleep(15 * time.Minute)
		w.has("t", 9) // the broker's metadata may lack a new topic
		time.Sleep(10 * time.Minute)
		w.has("t", -1)
		w.is("Dead", 0)
	})
}

// An open transaction has an offset for a recreated topic. Deleting the old topic's committed offsets does not affect
// it.
func TestOffsetInTransactionOfTopicMadeAgain(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		w.code(w.commit(1, nil), nil)
		w.create("t", 3)
		w.txn("t", 5, 1)
		time.Sleep(2 * time.Second)
		w.endTxn(1, true)
		w.has("t", 5)
		// After an abort, the old topic's offset remains as an orphan and is deleted later.
		w.create("t", 4)
		w.txn("t", 6, 1)
		time.Sleep(2 * time.Second)
		w.endTxn(1, false)
		w.has("t", -1)
		time.Sleep(30 * time.Minute)
		w.is("Dead", 0)
	})
}

// A new coordinator whose metadata lacks a new topic does not treat the topic as deleted.
func TestOffsetsOfATopicNotHeardOfYet(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		w.code(w.commit(1, nil), nil)
		w.end()
		w.drop("t")
		w.begin()
		time.Sleep(12 * time.Minute) // one check
		w.create("t", 1)
		time.Sleep(time.Hour)
		w.has("t", 1)
	})
}

// Committed offsets are always synced, even if topics are replicated without a sync by default.
func TestOffsetsAreSyncedWhateverTheDefault(t *testing.T) {
	b, err := config.NewBroker(map[string]string{"balsa.flush.policy": "replicated"})
	if err != nil {
		t.Fatal(err)
	}
	c := &Coordinator{config: func() *config.Broker { return b }}
	if got := c.spec().Configs["flush.policy"]; got != "fsync" {
		t.Errorf("__consumer_offsets has flush.policy %q", got)
	}
}
