package fetcher

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// kafka21 is the oldest supported source. It has no topic IDs.
var kafka21 = func() []kfake.Opt {
	versions := kversion.V2_1_0()
	versions.SetMaxKeyVersion(kmsg.OffsetForLeaderEpoch.Int16(), 3) // kfake lacks version 2
	return []kfake.Opt{kfake.MaxVersions(versions)}
}()

func TestCopiesBatchesAsTheyAre(t *testing.T) {
	for name, opts := range map[string][]kfake.Opt{"current": nil, "Kafka 2.1": kafka21} {
		t.Run(name, func(t *testing.T) {
			withSource(t, 4, opts, func(x *setup) {
				for _, codec := range []kgo.CompressionCodec{
					kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(),
					kgo.ZstdCompression(),
				} {
					x.send(x.client(kgo.ProducerBatchCompression(codec)), 0, strings.Repeat("compressible", 100))
				}
				txn := x.client(kgo.TransactionalID("t"))
				for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
					testkit.Must(x.t, txn.BeginTransaction())
					x.send(txn, 1, "a", "b")
					testkit.Must(x.t, txn.EndTransaction(x.t.Context(), end))
				}
				x.produce(2, "deleted", "deleted", "kept")
				testkit.Must(x.t, x.source.DeleteRecords(topicName, 2, 2))
				x.update()
				x.awaitCopied()
				aborted, err := x.node.parts[1].AbortedTxns(0, 6)
				if err != nil || len(aborted) != 1 || aborted[0].FirstOffset != 3 || x.stable(1) != 6 {
					x.t.Errorf("the aborted transactions are %v, %v; %+v", aborted, err, x.status(1))
				}
				if s := x.status(2); s.Lost != nil {
					x.t.Errorf("a log that begins late has lost nothing: %+v", s)
				}
				if s := x.node.parts[3].Mirror().Status(); s.Closed {
					x.t.Errorf("an empty partition was written to: %+v", s)
				}

				// Both sides change their leaders, with and without new records.
				for round := range 4 {
					for p := range int32(len(x.node.parts)) {
						x.moveLeader(p)
						if round%2 == 1 {
							x.produce(p, "more")
						}
					}
					if round >= 2 {
						x.restart()
						x.update()
					}
					x.awaitCopied()
				}
				testkit.Must(x.t, x.source.DeleteRecords(topicName, 0, 3))
				x.awaitCopied()
			})
		})
	}
}

func TestLogThatBeginsInsideABatch(t *testing.T) {
	withSource(t, 1, nil, func(x *setup) {
		x.produce(0, "first")
		cl := x.client(kgo.ManualFlushing())
		for range 5 {
			cl.Produce(x.t.Context(), &kgo.Record{Value: []byte("v")}, nil)
		}
		testkit.Must(x.t, cl.Flush(x.t.Context()))
		testkit.Must(x.t, x.source.DeleteRecords(topicName, 0, 3))
		x.update()
		x.awaitCopied()
	})
}

func TestSurvivesErrorsOfTheSource(t *testing.T) {
	withSource(t, 2, nil, func(x *setup) {
		x.update()
		fetch := []kmsg.Key{kmsg.Fetch}
		for _, f := range []kfake.Fault{
			{Keys: fetch, Err: kerr.NotLeaderForPartition},
			{Keys: fetch, Err: kerr.KafkaStorageError, Partitions: []int32{0}},
			{Keys: fetch, Err: kerr.OffsetOutOfRange}, // although the source has the offset
			{Keys: fetch, Err: kerr.FetchSessionIDNotFound, TopLevel: true},
			{Keys: fetch, Err: kerr.UnknownServerError, TopLevel: true},
		} {
			f.Count = 5
			testkit.Must(x.t, x.source.Fault(f).Wait(x.t.Context(), f.Count))
			x.produce(0, "v")
			x.awaitCopied()
		}
		x.source.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			return nil, errors.New("the connection is closed"), true
		})
		x.produce(1, "v")
		x.awaitCopied()

		denied := x.source.Fault(kfake.Fault{Keys: fetch, Err: kerr.TopicAuthorizationFailed, Count: -1})
		x.awaitStopped(0, "needs READ")
		denied.Remove()
		x.awaitCopied()
	})
}

func TestConnectionSettingsAreReadAgain(t *testing.T) {
	withSource(t, 1, nil, func(x *setup) {
		var repaired atomic.Bool
		x.mirror.Connect = func() ([]kgo.Opt, error) {
			if !repaired.Load() {
				return nil, errors.New("no password")
			}
			return x.clientOptions(), nil
		}
		x.produce(0, "v")
		x.update()
		x.await(0, "the error is reported", func(s Status) bool { return strings.Contains(s.Error, "no password") })
		repaired.Store(true)
		x.awaitCopied()
	})
}

func TestSeedBrokerIsNeededOnlyAtFirst(t *testing.T) {
	withSource(t, 1, nil, func(x *setup) {
		testkit.Must(x.t, x.source.MoveTopicPartition(topicName, 0, 0))
		x.update()
		x.awaitCopied()
		x.produce(0, "v")
		failing := x.source.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.NotLeaderForPartition, Count: -1})
		var down atomic.Bool
		down.Store(true)
		x.source.ControlKey(kmsg.Metadata.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			x.source.KeepControl()
			if down.Load() || x.source.CurrentNode() == 0 {
				return nil, errors.New("the connection is closed"), true
			}
			return nil, nil, false
		})
		x.await(0, "the source is down", func(s Status) bool { return strings.Contains(s.Error, "metadata") })
		testkit.Must(x.t, x.source.MoveTopicPartition(topicName, 0, 1))
		failing.Remove()
		down.Store(false)
		x.awaitEnd(0)
	})
}

func TestRuleM3OtherCluster(t *testing.T) {
	withSource(t, 1, kafka21, func(x *setup) {
		x.update()
		x.awaitCopied()
		x.source.Close()
		x.startSource(1, append(kafka21[:1:1], kfake.ClusterID("other"))...)
		x.produce(0, "of the other cluster")
		if s := x.awaitStopped(0, `its cluster ID is "other"`); s.End != 0 {
			x.t.Errorf("%+v", s)
		}
	})
}

// The source's metadata is right, but a broker of another cluster answers at the leader's address.
func TestRuleM3EveryConnectionChecksTheCluster(t *testing.T) {
	withSource(t, 1, kafka21, func(x *setup) {
		x.produce(0, "v")
		x.source.ControlKey(kmsg.Metadata.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
			x.source.KeepControl()
			if len(r.(*kmsg.MetadataRequest).Topics) > 0 {
				return nil, nil, false
			}
			resp := r.ResponseKind().(*kmsg.MetadataResponse)
			resp.ClusterID = new("other")
			return resp, nil, true
		})
		x.update()
		if s := x.awaitStopped(0, `its cluster ID is "other"`); s.End != 0 {
			x.t.Errorf("%+v", s)
		}
	})
}

func TestRuleM3TopicCreatedAgain(t *testing.T) {
	for reason, opts := range map[string][]kfake.Opt{"deleted and created again": nil, "other records": kafka21} {
		withSource(t, 1, opts, func(x *setup) {
			x.produce(0, "a", "b")
			x.update()
			x.awaitCopied()
			testkit.Must(x.t, x.source.DeleteTopic(topicName))
			x.awaitStopped(0, "does not have the topic")
			x.restart()
			testkit.Must(x.t, x.source.CreateTopic(topicName, 1, nil))
			x.produce(0, "c", "d", "e")
			x.update()
			if s := x.awaitStopped(0, reason); s.End != 2 {
				x.t.Errorf("%+v", s)
			}
		})
	}
}

// The new leader of the source says that the epoch of the last copied batch has ended earlier, or never existed.
func TestRuleM4SourceTruncates(t *testing.T) {
	for name, answer := range map[string]kmsg.OffsetForLeaderEpochResponseTopicPartition{
		"inside the epoch": {LeaderEpoch: 1, EndOffset: 2},
		"before the epoch": {LeaderEpoch: 0, EndOffset: 3},
	} {
		t.Run(name, func(t *testing.T) {
			withSource(t, 1, nil, func(x *setup) {
				x.produce(0, "a")
				x.moveLeader(0)
				x.produce(0, "b", "c")
				x.update()
				x.awaitCopied()
				key := kmsg.OffsetForLeaderEpoch.Int16()
				x.source.ControlKey(key, func(r kmsg.Request) (kmsg.Response, error, bool) {
					resp := r.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
					resp.Topics = []kmsg.OffsetForLeaderEpochResponseTopic{{
						Topic: topicName, Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{answer},
					}}
					return resp, nil, true
				})
				// The same broker leads again, so only the epoch shows that there was an election.
				testkit.Must(x.t, x.source.MoveTopicPartition(topicName, 0, x.source.LeaderFor(topicName, 0)))
				x.produce(0, "d")
				x.awaitStopped(0, "the source has lost records")
				eventually(x.t, "it is logged", func() bool { return x.node.parts[0].Mirror().Status().Stopped != "" })

				x.restart() // the source's answers no longer show the loss
				x.update()
				time.Sleep(time.Minute)
				if s := x.awaitStopped(0, "the source has lost records"); s.End != 3 {
					x.t.Errorf("%+v", s)
				}
			})
		})
	}
}

// adopt gives the local partition records of its own, and makes it a mirror as a reversal does.
func (x *setup) adopt(values ...string) {
	for _, v := range values {
		testkit.Must(x.t, x.node.parts[0].Append(batchAt(0, v), 1, time.Minute).Result().Err)
	}
	x.link.Phase = meta.MirrorClosed
	x.update()
	x.await(0, "the partition is closed", func(s Status) bool { return s.Closed })
	x.link.Phase = meta.MirrorCopying
	x.update()
}

func TestRuleM4AdoptedLogMustBeAPrefix(t *testing.T) {
	for reason, source := range map[string][]string{
		"other records than the copy at offset 2": {"a", "b", "other", "d"},
		"the source ends before offset 1":         {"a"},
	} {
		withSource(t, 1, nil, func(x *setup) {
			x.produce(0, source...)
			x.adopt("a", "b", "c")
			if s := x.awaitStopped(0, reason); s.End != 3 {
				x.t.Errorf("%+v", s)
			}
		})
	}
}

func TestAdoptedLogIsNotCopiedAgain(t *testing.T) {
	withSource(t, 1, nil, func(x *setup) {
		x.produce(0, "a", "b", "c")
		batches := x.sourceBatches(x.client(), 0)
		for _, b := range batches[:2] {
			testkit.Must(x.t, x.node.parts[0].Append(slices.Clone(b), 1, time.Minute).Result().Err)
		}
		x.update()
		x.awaitStopped(0, "has records that this mirror has not copied")
		x.adopt()
		x.awaitCopied()
		if got := x.f.CopiedBytes(); got != int64(len(batches[2])) {
			x.t.Errorf("%d bytes were copied, want the %d of the last batch", got, len(batches[2]))
		}
	})
}

func TestRuleM5RetentionOvertakesTheCopy(t *testing.T) {
	for _, start := range []int64{3, 5} { // with and without records after the lost ones
		withSource(t, 1, nil, func(x *setup) {
			txn := x.client(kgo.TransactionalID("t"))
			testkit.Must(x.t, txn.BeginTransaction())
			x.send(txn, 0, "open")
			x.update()
			if s := x.awaitEnd(0); len(s.Open) != 1 || x.stable(0) != 0 {
				x.t.Errorf("%+v", s)
			}
			x.mirror.Paused = true
			x.update()
			x.await(0, "the copy pauses", func(s Status) bool { return !s.Current })
			testkit.Must(x.t, txn.EndTransaction(x.t.Context(), kgo.TryCommit))
			x.produce(0, "a", "b", "c")
			testkit.Must(x.t, x.source.DeleteRecords(topicName, 0, start))
			x.mirror.Paused = false
			x.update()
			x.awaitCopied()
			lost := api.OffsetRange{From: 1, To: start}
			total := x.node.parts[0].Mirror().Status().Lost.Total
			if s := x.status(0); s.Lost == nil || *s.Lost != lost || total != start-1 || x.stable(0) != 5 {
				x.t.Errorf("%+v", s)
			}
			x.restart()
			x.update()
			x.produce(0, "d")
			x.awaitCopied()
		})
	}
}

func TestRuleM6MissedTombstones(t *testing.T) {
	const retention = 10 * time.Minute
	for _, c := range []struct {
		name          string
		idle, away    time.Duration
		compact, want bool
	}{
		{"away for long", 0, retention + time.Minute, true, true},
		{"away briefly", 0, retention / 2, true, false},
		{"away briefly after a long time of copying", 2 * retention, retention / 2, true, false},
		{"not compacted", 0, 2 * retention, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			withSource(t, 1, nil, func(x *setup) {
				x.node.configure(func(t *config.Topic) { t.CleanupCompact, t.DeleteRetention = c.compact, retention })
				x.produce(0, "a")
				x.update()
				time.Sleep(c.idle)
				x.produce(0, "b")
				x.awaitCopied()
				x.restart()
				time.Sleep(c.away)
				x.answerFetches(10, batchAt(9, "c"))
				x.update()
				s := x.await(0, "the gap is copied", func(s Status) bool { return s.End == 10 })
				if s.MissedTombstones != c.want || (c.want && x.node.parts[0].Mirror().Status().IncompleteFrom != 2) {
					x.t.Errorf("%+v", s)
				}
			})
		})
	}
}

func TestInvalidBatchesAreNotStored(t *testing.T) {
	flipped, old := batchAt(2, "c"), batchAt(2, "c")
	flipped[len(flipped)-1]++
	old[16] = 1
	for reason, bad := range map[string][]byte{
		"batch at offset 2 is damaged":                        flipped,
		"offset 2 have a format from before Kafka 0.11":       old[:40],
		"offsets 1 to 2 begins inside the copy":               batchAt(1, "b", "c"),
		"batch at offset 2 is damaged: record: invalid batch": batchAt(-5, "c"),
	} {
		withSource(t, 1, nil, func(x *setup) {
			x.produce(0, "a", "b", "c")
			x.answerFetches(3, slices.Concat(batchAt(0, "a", "b"), bad))
			x.update()
			x.awaitStopped(0, reason)
			x.await(0, "the valid batch is stored", func(s Status) bool { return s.End == 2 })
		})
	}
}

func TestBatchThatIsCutOffIsFetchedAgain(t *testing.T) {
	withSource(t, 1, nil, func(x *setup) {
		x.produce(0, "a", "b")
		batches := x.sourceBatches(x.client(), 0)
		stop := x.answerFetches(2, slices.Concat(batches[0], batches[1][:65]))
		x.update()
		if s := x.await(0, "one batch is stored", func(s Status) bool { return s.End == 1 }); !x.caughtUp(0).IsZero() {
			x.t.Errorf("%+v", s)
		}
		stop()
		x.awaitCopied()
	})
}

// The interrupted requests of a paused mirror are not errors.
func TestPauseReportsNoProblem(t *testing.T) {
	withSource(t, 1, nil, func(x *setup) {
		x.update()
		x.awaitCopied()
		// Fetcher.scan cancels the requests first, and ends the streams afterwards.
		x.f.mu.Lock()
		st := x.f.parts[meta.PartitionKey{Topic: localID}].stream
		x.f.mu.Unlock()
		st.source.cancel()
		synctest.Wait()
		x.mirror.Paused = true
		x.update()
		if s := x.await(0, "the copy pauses", func(s Status) bool { return !s.Current }); s.Stopped+s.Error != "" {
			x.t.Errorf("%+v", s)
		}
	})
}

func TestFullDiskPausesTheCopy(t *testing.T) {
	withSource(t, 1, nil, func(x *setup) {
		x.update()
		x.awaitCopied()
		x.node.diskFull.Store(true)
		x.produce(0, "a", "b")
		x.await(0, "the disk is reported", func(s Status) bool { return strings.Contains(s.Error, "disk is full") })
		time.Sleep(time.Second)
		x.takeFetches()
		time.Sleep(time.Minute)
		if n := len(x.takeFetches()); n > 0 {
			x.t.Errorf("%d fetches while the disk was full", n)
		}
		x.node.diskFull.Store(false)
		x.awaitCopied()
	})
}

func TestPromotionNeedsNoSource(t *testing.T) {
	withSource(t, 2, nil, func(x *setup) {
		txn := x.client(kgo.TransactionalID("t"))
		testkit.Must(x.t, txn.BeginTransaction())
		x.send(txn, 0, "open")
		x.update()
		x.awaitCopied()
		x.source.Close()
		x.link.Phase, x.mirror.Connect = meta.MirrorPromoted, nil
		x.update()
		for p, next := range []int64{2, 0} {
			s := x.await(int32(p), "the partition is promoted", func(s Status) bool { return s.Promoted })
			if s.PromotedAt != next/2 || len(s.Aborted) != int(next/2) || x.stable(p) != next {
				x.t.Errorf("%+v", s)
			}
			r := x.node.parts[p].Append(batchAt(0, "new"), 1, time.Minute).Result()
			if r.Err != nil || r.BaseOffset != next {
				x.t.Errorf("partition %d: %+v", p, r)
			}
		}
	})
}

// fill writes about the given number of MiB to each partition of the source.
func (x *setup) fill(mib int) {
	values := slices.Repeat([]string{strings.Repeat("x", 64<<10)}, 16*mib)
	for p := range int32(len(x.node.parts)) {
		x.produce(p, values...)
	}
}

func TestThrottle(t *testing.T) {
	withSource(t, 4, nil, func(x *setup) {
		const rate = 100 << 10
		x.fill(1)
		x.mirror.RateBytes = rate
		x.update()
		time.Sleep(20 * time.Second)
		// Each lane may be one request ahead of the rate, and a request gets at least one batch.
		const ahead = 2 * (bulkLanes + 1) * (65 << 10)
		if got := x.f.CopiedBytes(); got < 19*rate || got > 20*rate+ahead {
			x.t.Errorf("%d bytes in 20 seconds at %d bytes a second", got, rate)
		}
		x.mirror.RateBytes = 0
		x.update()
		time.Sleep(2 * time.Second)
		if got := x.f.CopiedBytes(); got < 4<<20 {
			x.t.Errorf("%d bytes after the throttle was removed", got)
		}
		x.awaitCopied()
	})
}

// Partitions that are behind use several connections and growing requests, so a long round trip costs little.
func TestDistantSource(t *testing.T) {
	withSource(t, 4, nil, func(x *setup) {
		const roundTrip, mib = 50 * time.Millisecond, 8
		for p := range int32(len(x.node.parts)) {
			testkit.Must(x.t, x.source.MoveTopicPartition(topicName, p, 0))
		}
		x.fill(mib)
		x.source.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			x.source.KeepControl()
			x.source.SleepControl(func() { time.Sleep(roundTrip) })
			return nil, nil, false
		})
		began := time.Now()
		x.update()
		eventually(x.t, "everything is copied", func() bool { return x.f.CopiedBytes() >= 4*mib<<20 })
		took := time.Since(began) // in simulated time
		x.t.Logf("%d MiB took %v", 4*mib, took)
		if took > 12*roundTrip { // one request of 1 MiB at a time would need 32
			x.t.Error("the copy took too many round trips")
		}
	})
}

func TestIdlePartitionsCostOneSmallRequest(t *testing.T) {
	withSource(t, 20, nil, func(x *setup) {
		for p := range int32(len(x.node.parts)) {
			testkit.Must(x.t, x.source.MoveTopicPartition(topicName, p, 0))
		}
		x.update()
		// The minute begins and ends in the middle of a request, so that it overlaps one more than fit into it.
		time.Sleep(2*idleAfter + idleWait/2)
		x.takeFetches()
		time.Sleep(time.Minute)
		fetches := x.takeFetches()
		if len(fetches) == 0 || len(fetches) > int(time.Minute/idleWait)+1 {
			x.t.Errorf("%d requests in a minute", len(fetches))
		}
		for _, r := range fetches {
			if r.SessionEpoch < 1 || len(r.Topics) > 0 {
				x.t.Fatalf("an idle request has session epoch %d and lists %v", r.SessionEpoch, r.Topics)
			}
		}
		cl := x.client()
		for i := range 3 { // the first record ends the partition's idle time
			x.send(cl, 7, fmt.Sprint(i))
			time.Sleep(2 * liveWait)
			if s := x.status(7); s.End != int64(i+1) {
				x.t.Errorf("record %d has not arrived: %+v", i, s)
			}
		}
		x.awaitCopied()
	})
}
