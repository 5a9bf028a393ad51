package group

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/coordinator"
)

// A deposed coordinator that has not noticed yet returns nothing that its successor may have changed. It confirms its
// leadership with a majority before each response (safety rule 16).
func TestRule16StaleCoordinatorIsSilent(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		w.pair()
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Version, commit.Group, commit.Generation = 9, "free", -1
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Offset = 7
		commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{rp}}}
		w.code(w.c.OffsetCommit(w.t.Context(), commit).Topics[0].Partitions[0].ErrorCode, nil)

		// Each function reads, and returns the error code and the amount of data.
		reads := map[string]func() (int16, int){
			"OffsetFetch": func() (int16, int) {
				r := kmsg.NewPtrOffsetFetchRequest()
				r.Version, r.Group = 7, "free"
				resp := w.c.OffsetFetch(w.t.Context(), r)
				return resp.ErrorCode, len(resp.Topics)
			},
			"OffsetFetch of several": func() (int16, int) {
				r := kmsg.NewPtrOffsetFetchRequest()
				r.Version = 9
				for _, id := range []string{"free", "nobody"} {
					g := kmsg.NewOffsetFetchRequestGroup()
					g.Group, g.MemberEpoch = id, -1
					r.Groups = append(r.Groups, g)
				}
				resp := w.c.OffsetFetch(w.t.Context(), r)
				if resp.Groups[0].ErrorCode != resp.Groups[1].ErrorCode {
					t.Errorf("%+v", resp.Groups)
				}
				return resp.Groups[1].ErrorCode, len(resp.Groups[0].Topics)
			},
			"ListGroups": func() (int16, int) {
				r := kmsg.NewPtrListGroupsRequest()
				r.Version = 5
				resp := w.c.ListGroups(w.t.Context(), r)
				return resp.ErrorCode, len(resp.Groups)
			},
			"DescribeGroups": func() (int16, int) {
				r := kmsg.NewPtrDescribeGroupsRequest()
				r.Version, r.Groups = 6, []string{"g"}
				g := w.c.DescribeGroups(w.t.Context(), r).Groups[0]
				return g.ErrorCode, len(g.Members)
			},
		}
		for name, read := range reads {
			if code, told := read(); code != 0 || told == 0 {
				t.Errorf("%s: %v, and tells of %d", name, kerr.ErrorForCode(code), told)
			}
		}
		verified := 0
		w.mu.Lock()
		w.shard.lead = verifyingLead{w.lead, func() error { verified++; return coordinator.ErrNotCoordinator }}
		w.mu.Unlock()
		for name, read := range reads {
			verified = 0
			want := kerr.NotCoordinator
			if name == "ListGroups" { // it covers other groups too, so it must be retried
				want = kerr.CoordinatorLoadInProgress
			}
			if code, told := read(); code != want.Code || told != 0 || verified != 1 {
				t.Errorf("%s of a coordinator of the past: %v, tells of %d, asked %d times", name, kerr.ErrorForCode(code), told, verified)
			}
		}
	})
}

// The same for KIP-848 groups: their descriptions, and the responses to their classic members, whether an assignment or
// an unknown-member error.
func TestRule16StaleConsumerCoordinatorIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 4})
		b.c.lead = func(string) (*shard, error) { return b.s, nil }
		b.must(join("m", "a"))
		old := &classicClient{b: b}
		old.rejoin()
		describe := func() (int16, int) {
			r := kmsg.NewPtrConsumerGroupDescribeRequest()
			r.Groups = []string{"g"}
			g := b.c.ConsumerGroupDescribe(t.Context(), r).Groups[0]
			return g.ErrorCode, len(g.Members)
		}
		if code, n := describe(); code != 0 || n != 2 {
			t.Fatal(code, n)
		}
		if err := old.sync(nil); err != nil {
			t.Fatal(err)
		}
		verified := 0
		b.s = b.c.newShard(verifyingLead{b.lead, func() error { verified++; return coordinator.ErrNotCoordinator }})
		silent := func(what string, err error) {
			t.Helper()
			if !errors.Is(err, kerr.NotCoordinator) || verified != 1 {
				t.Errorf("%s by a coordinator of the past: %v, asked %d times", what, err, verified)
			}
			verified = 0
		}
		code, n := describe()
		if n != 0 {
			t.Errorf("%d members are described", n)
		}
		silent("ConsumerGroupDescribe", kerr.ErrorForCode(code))
		silent("SyncGroup", old.sync(nil))
		stranger := &classicClient{b: b, id: "stranger", generation: 1}
		silent("Heartbeat of nobody", stranger.beat())
		silent("LeaveGroup of nobody", kerr.ErrorForCode(b.leave(kmsg.LeaveGroupRequestMember{MemberID: "nobody"})[0].ErrorCode))
		stranger.instance = new("i")
		silent("JoinGroup of an instance that is not known", kerr.ErrorForCode(stranger.join().ErrorCode))
	})
}

type verifyingLead struct {
	leadership
	verify func() error
}

func (l verifyingLead) Verify(context.Context) error { return l.verify() }

// To a coordinator whose clock has jumped, all offsets look expired. It deletes none until a majority agrees with its
// clock (safety rule 19).
func TestRule19JumpedClockKeepsOffsets(t *testing.T) {
	onStage(t, weekOfRetention, func(w *stage) {
		w.days()
		w.code(w.commit(1, nil), nil)
		w.setClock(0, errors.New("the others say otherwise"))
		time.Sleep(8 * 24 * time.Hour)
		w.has("t", 1)
		w.setClock(0, nil)
		time.Sleep(time.Hour)
		w.has("t", -1)
	})
}

// Offsets logged while the clock is days behind do not expire when the clock is corrected or the coordinator moves.
func TestRule19SlowClockKeepsOffsets(t *testing.T) {
	const day = 24 * time.Hour
	onStage(t, weekOfRetention, func(w *stage) {
		w.days()
		a := w.joiner(9)
		a.req.SessionTimeoutMillis = 1_800_000
		if code, _ := a.enter(); code != 0 {
			t.Fatal(code)
		}
		w.code(w.commit(1, a.by), nil)
		for range 8 * 48 {
			time.Sleep(30*time.Minute - time.Second)
			w.code(a.beat(), nil)
		}
		w.setClock(-8*day, errors.New("the others say otherwise"))
		w.code(a.leave(), nil) // the retention of "t" starts here
		commit := func(group string, retention int64) {
			w.code(w.commit(2, func(r *kmsg.OffsetCommitRequest) { r.Group, r.Version, r.RetentionTimeMillis = group, 3, retention }), nil)
		}
		commit("free", -1)
		commit("own", day.Milliseconds())
		w.setClock(0, nil)
		time.Sleep(time.Hour)
		kept := func() (n int) {
			for g := range w.c.Committed(nil) {
				n += len(g.Offsets)
			}
			return n
		}
		if n := kept(); n != 3 {
			t.Errorf("%d offsets are left of 3", n)
		}
		time.Sleep(7 * day)
		if n := kept(); n != 0 {
			t.Errorf("%d offsets stay for ever", n)
		}
	})
}
