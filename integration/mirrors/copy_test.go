//go:build integration

package mirrors

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

var codecs = []kgo.CompressionCodec{
	kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
}

// testCopy follows a move from the check to the first write after the promotion.
func (k *kafka) testCopy(t *testing.T) {
	k.writeCodecs(t)
	k.writeTransactions(t)
	k.writeCompacted(t, "copy.compacted")
	k.writeTrimmed(t)
	k.createTopic(t, "copy.empty", 2)
	k.createTopic(t, "copy.special", 1, "message.timestamp.type=LogAppendTime", "max.message.bytes=4000000")
	large := k.newClient(t, kgo.ProducerBatchMaxBytes(3<<20), kgo.ProducerBatchCompression(kgo.NoCompression()))
	write(t, large, "copy.special", 0, strings.Repeat("large", 400_000), 2)
	k.createTopic(t, "other", 1)
	k.commit(t, "copy-readers",
		kadm.Offset{Topic: "copy.codecs", Partition: 1, At: 17, LeaderEpoch: 0, Metadata: "note"},
		kadm.Offset{Topic: "copy.transactions", At: 5, LeaderEpoch: -1})
	k.allow(t, kadm.NewACLs().Allow("User:shop").AllowHosts("127.0.0.1").Deny("User:guest").Topics("copy.").
		ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpRead, kadm.OpWrite))
	k.allow(t, kadm.NewACLs().Allow("User:shop").Groups("copy-readers").Operations(kadm.OpRead))
	topics := []string{
		"copy.codecs", "copy.transactions", "copy.compacted", "copy.trimmed", "copy.empty", "copy.special",
	}

	target := k.startTarget(t, password)
	t.Log(target.run(t, "mirror", "check", "old", "--topics", `copy\..*`))
	target.mirror(t, "old", "--topics", `copy\..*`)
	awaitCopy(t, k.site, target, topics...)
	awaitOffsets(t, k.site, target, "copy-readers")
	awaitACLs(t, k.site, target)
	awaitSettings(t, k.site, target, topics...)
	for _, topic := range []string{"copy.codecs", "copy.transactions", "copy.special"} {
		k.compareFiles(t, target, topic)
	}
	if listed, err := target.admin.ListTopics(deadline(t)); err != nil || listed.Has("other") {
		t.Errorf("the target has the topics %v, %v", listed.Names(), err)
	}
	refused := target.newClient(t).ProduceSync(deadline(t), &kgo.Record{Topic: "copy.codecs"}).FirstErr()
	if !errors.Is(refused, kerr.PolicyViolation) {
		t.Errorf("a write to a mirrored topic: got %v, want POLICY_VIOLATION", refused)
	}

	open := k.newClient(t, kgo.TransactionalID("open"))
	testkit.Must(t, open.BeginTransaction())
	write(t, open, "copy.transactions", 0, "open", 3)
	write(t, k.client, "copy.transactions", 0, "behind an open transaction", 1)
	awaitCopy(t, k.site, target, "copy.transactions")
	testkit.Must(t, open.EndTransaction(deadline(t), kgo.TryCommit))
	topics = append(topics, k.changeEverything(t))
	eventually(t, "Kafka writes the marker", func() error {
		stable, err := Bounds(deadline(t), k.Cluster, "copy.transactions", true)
		return cmp.Or(err, Difference(k.bounds(t, "copy.transactions"), stable))
	})
	awaitCopy(t, k.site, target, topics...)
	awaitOffsets(t, k.site, target, "copy-readers")
	awaitACLs(t, k.site, target)
	awaitSettings(t, k.site, target, topics...)
	t.Log(target.run(t, "mirror", "status", "old"))
	k.verifyFindsOneRecord(t, target)

	target.run(t, "mirror", "promote", "old", "--wait")
	awaitCopy(t, k.site, target, topics...)
	for _, topic := range topics {
		for p, source := range k.bounds(t, topic) {
			r := &kgo.Record{Topic: topic, Partition: int32(p), Key: []byte("moved")}
			testkit.Must(t, target.client.ProduceSync(deadline(t), r).FirstErr())
			if r.Offset != source.End {
				t.Errorf("%s-%d continues at offset %d, want %d", topic, p, r.Offset, source.End)
			}
		}
	}
	target.Close()
	for _, n := range target.Nodes {
		for _, path := range []string{n.Dir, n.Log} {
			if found := filesWith(t, path, []byte(password)); len(found) > 0 {
				t.Errorf("the password is stored in %v", found)
			}
		}
	}
}

// writeCodecs writes one partition with each codec. The records have headers, null and empty fields, and timestamps
// that are out of order.
func (k *kafka) writeCodecs(t *testing.T) {
	k.createTopic(t, "copy.codecs", int32(len(codecs)))
	for p, codec := range codecs {
		client := k.newClient(t, kgo.ProducerBatchCompression(codec), kgo.ManualFlushing())
		for batch := range 4 {
			for i := range 50 {
				r := &kgo.Record{
					Topic: "copy.codecs", Partition: int32(p),
					Timestamp: time.Now().Add(-time.Duration(i%7) * time.Hour),
					Key:       [][]byte{nil, {}, {0, 255}}[i%3],
					Value:     fmt.Appendf(nil, "record %d of batch %d, with a text that compresses well", i, batch),
					Headers:   []kgo.RecordHeader{{Key: "null"}, {Key: "number", Value: []byte{byte(i)}}},
				}
				client.Produce(deadline(t), r, nil)
			}
			testkit.Must(t, client.Flush(deadline(t)))
		}
	}
	for p, l := range k.read(t, "copy.codecs", false) {
		if len(l.Records) != 200 || !slices.ContainsFunc(l.Records, func(r Record) bool { return int(r.Codec) == p }) {
			t.Fatalf("partition %d has %d records, or does not use codec %d", p, len(l.Records), p)
		}
	}
}

// writeTransactions interleaves committed and aborted transactions.
func (k *kafka) writeTransactions(t *testing.T) {
	const topic = "copy.transactions"
	k.createTopic(t, topic, 2)
	commits, aborts := k.newClient(t, kgo.TransactionalID("commits")), k.newClient(t, kgo.TransactionalID("aborts"))
	for range 5 {
		testkit.Must(t, errors.Join(commits.BeginTransaction(), aborts.BeginTransaction()))
		for p := range int32(2) {
			write(t, aborts, topic, p, "aborted", 3)
			write(t, commits, topic, p, "committed", 3)
			write(t, k.client, topic, p, "plain", 1)
		}
		testkit.Must(t, commits.EndTransaction(deadline(t), kgo.TryCommit))
		testkit.Must(t, aborts.EndTransaction(deadline(t), kgo.TryAbort))
	}
	// Kafka writes the markers after it has answered.
	until(t, "Kafka writes the markers", func() bool { return count(k.read(t, topic, true)) == 40 })
}

// writeCompacted writes overwritten keys, tombstones and transactions, and waits until Kafka has compacted them. The
// log then has missing batches at its start and in the middle, batches with missing records, and empty batches.
func (k *kafka) writeCompacted(t *testing.T, topic string) {
	k.createTopic(t, topic, 1, "cleanup.policy=compact", "segment.ms=200", "min.cleanable.dirty.ratio=0")
	send := func(client *kgo.Client, value []byte, keys ...string) {
		var records []*kgo.Record
		for _, key := range keys {
			records = append(records, &kgo.Record{Topic: topic, Key: []byte(key), Value: value})
		}
		testkit.Must(t, client.ProduceSync(deadline(t), records...).FirstErr())
	}
	transactional := k.newClient(t, kgo.TransactionalID(topic))
	for round := range 5 {
		for range 4 {
			send(k.client, []byte("old"), "a", "b", "deleted")
		}
		send(k.client, []byte("partly old"), "a", fmt.Sprint("kept-", round), "b")
		send(k.newClient(t), []byte("the last batch of a producer"), "a")
		testkit.Must(t, transactional.BeginTransaction())
		send(transactional, []byte("transactional"), "b", "c")
		testkit.Must(t, transactional.EndTransaction(deadline(t), round%2 == 0))
	}
	send(k.client, []byte("new"), "a", "b")
	send(k.client, nil, "deleted")
	rolls := 0
	eventually(t, "Kafka compacts "+topic, func() error {
		rolls++
		send(k.client, []byte("starts a segment"), fmt.Sprint("roll-", rolls))
		const keys = 4 + 5 // a, b, c, deleted, and one for each round
		if left := count(k.read(t, topic, false)) - rolls; left != keys {
			return fmt.Errorf("%d records are left, want %d", left, keys)
		}
		return nil
	})
}

// writeTrimmed writes one partition that starts inside a batch, and one whose records are all deleted.
func (k *kafka) writeTrimmed(t *testing.T) {
	k.createTopic(t, "copy.trimmed", 2)
	client := k.newClient(t, kgo.ProducerLinger(time.Second))
	for range 3 {
		write(t, client, "copy.trimmed", 0, "partly deleted", 100)
	}
	write(t, client, "copy.trimmed", 1, "deleted", 100)
	k.deleteRecords(t, "copy.trimmed", 0, 150)
	k.deleteRecords(t, "copy.trimmed", 1, 100)
}

func (s *site) deleteRecords(t *testing.T, topic string, partition int32, before int64) {
	t.Helper()
	offsets := kadm.OffsetsList{{Topic: topic, Partition: partition, At: before}}.Offsets()
	deleted, err := s.admin.DeleteRecords(deadline(t), offsets)
	testkit.Must(t, cmp.Or(err, deleted.Error()))
}

// changeEverything makes each kind of change that a running mirror must follow, and returns the name of a new topic.
func (k *kafka) changeEverything(t *testing.T) string {
	k.createTopic(t, "copy.late", 1, "retention.bytes=123456789")
	write(t, k.client, "copy.late", 0, "late", 10)
	grown, err := k.admin.UpdatePartitions(deadline(t), 3, "copy.empty")
	testkit.Must(t, cmp.Or(err, grown.Error()))
	until(t, "Kafka adds a partition", func() bool { return len(k.bounds(t, "copy.empty")) == 3 })
	write(t, k.newClient(t), "copy.empty", 2, "in a new partition", 10)
	k.deleteRecords(t, "copy.trimmed", 0, 250)
	altered, err := k.admin.AlterTopicConfigs(deadline(t),
		[]kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}}, "copy.codecs")
	testkit.Must(t, err)
	testkit.Must(t, altered[0].Err)
	k.commit(t, "copy-readers", kadm.Offset{Topic: "copy.codecs", Partition: 1, At: 3, LeaderEpoch: -1})
	_, err = k.admin.DeleteACLs(deadline(t), kadm.NewACLs().Allow("User:shop").AllowHosts().Groups("copy-readers").
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
	testkit.Must(t, err)
	until(t, "Kafka deletes the ACL", func() bool {
		acls, err := k.acls(deadline(t))
		return err == nil && !strings.Contains(strings.Join(acls, ""), "copy-readers")
	})
	return "copy.late"
}

func (s *site) allow(t *testing.T, acls *kadm.ACLBuilder) {
	t.Helper()
	results, err := s.admin.CreateACLs(deadline(t), acls)
	testkit.Must(t, err)
	for _, r := range results {
		testkit.Must(t, r.Err)
	}
}

// acls returns all ACLs in sorted order.
func (s *site) acls(ctx context.Context) ([]string, error) {
	results, err := s.admin.DescribeACLs(ctx, kadm.NewACLs().AnyResource().Allow().AllowHosts().Deny().DenyHosts().
		ResourcePatternType(kadm.ACLPatternAny).Operations(kadm.OpAny))
	var acls []string
	for _, r := range results {
		err = cmp.Or(err, r.Err)
		for _, acl := range r.Described {
			acls = append(acls, fmt.Sprint(acl))
		}
	}
	slices.Sort(acls)
	return acls, err
}

func awaitACLs(t *testing.T, source, target *site) {
	t.Helper()
	eventually(t, "the ACLs arrive", func() error {
		want, sourceErr := source.acls(deadline(t))
		got, targetErr := target.acls(deadline(t))
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return errors.Join(sourceErr, targetErr)
	})
}

// copiedSettings are the settings that the tests change in a topic or in Kafka's defaults.
var copiedSettings = []string{
	"retention.ms", "retention.bytes", "cleanup.policy", "segment.ms", "message.timestamp.type", "max.message.bytes",
	"delete.retention.ms",
}

func (s *site) settings(ctx context.Context, topic string) (values []string, err error) {
	described, err := s.admin.DescribeTopicConfigs(ctx, topic)
	if err != nil {
		return nil, err
	}
	for _, c := range described[0].Configs {
		if slices.Contains(copiedSettings, c.Key) {
			values = append(values, c.Key+"="+c.MaybeValue())
		}
	}
	slices.Sort(values)
	return values, described[0].Err
}

func awaitSettings(t *testing.T, source, target *site, topics ...string) {
	t.Helper()
	for _, topic := range topics {
		eventually(t, "the settings of "+topic+" arrive", func() error {
			want, sourceErr := source.settings(deadline(t), topic)
			got, targetErr := target.settings(deadline(t), topic)
			if len(want) != len(copiedSettings) || !slices.Equal(got, want) {
				return fmt.Errorf("got %v, want %v", got, want)
			}
			return errors.Join(sourceErr, targetErr)
		})
	}
}

// firstSegment returns the path and the batches of the first segment of one of Kafka's partitions. The batches are
// consecutive parts of the file's content.
func (k *kafka) firstSegment(t *testing.T, topic string, partition int) (path string, batches []record.Batch) {
	t.Helper()
	path = filepath.Join(k.process.DataDir(1), fmt.Sprint(topic, "-", partition), "00000000000000000000.log")
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	for len(content) > 0 {
		batch, err := record.Check(content)
		testkit.Must(t, err)
		batches, content = append(batches, batch), content[len(batch):]
	}
	return path, batches
}

// compareFiles checks that Balsa stores the bytes of each of Kafka's batches, from the magic byte on. The fields before
// it are the offset, the length and the leader epoch.
func (k *kafka) compareFiles(t *testing.T, target *site, topic string) {
	t.Helper()
	const magicAt = 16
	for p := range k.bounds(t, topic) {
		leader, err := target.Leader(deadline(t), topic, int32(p))
		testkit.Must(t, err)
		pattern := filepath.Join(target.Node(leader).Dir, "topics", fmt.Sprint(topic, "-", p, "-*"), "*.log")
		files, err := filepath.Glob(pattern)
		testkit.Must(t, err)
		var stored []byte
		for _, file := range files {
			content, err := os.ReadFile(file)
			testkit.Must(t, err)
			stored = append(stored, content...)
		}
		_, batches := k.firstSegment(t, topic, p)
		for _, batch := range batches {
			if !bytes.Contains(stored, batch[magicAt:]) {
				t.Errorf("the batch at offset %d is not in %s", batch.BaseOffset(), pattern)
			}
		}
	}
}

type verification struct {
	Records     int
	Differences []difference
}

type difference struct {
	Topic     string
	Partition int32
	Offset    int64
}

// verifyFindsOneRecord changes one byte of one record in Kafka's file, with a valid checksum, and then restores it.
func (k *kafka) verifyFindsOneRecord(t *testing.T, target *site) {
	if v := decode[verification](t, target.run(t, "mirror", "verify", "old", "-o", "json")); v.Records < 1000 {
		t.Errorf("verify compared only %d records", v.Records)
	}
	path, batches := k.firstSegment(t, "copy.codecs", 0)
	original := slices.Concat(batches...)
	for _, batch := range batches {
		if at := bytes.Index(batch, []byte("record 23 of batch 2,")); at >= 0 {
			batch[at] = 'R'
			batch.StampCRC()
		}
	}
	overwrite(t, path, slices.Concat(batches...))
	defer overwrite(t, path, original)
	status, stdout, _ := target.fails(t, "mirror", "verify", "old", "-o", "json")
	got, want := decode[verification](t, stdout).Differences, []difference{{"copy.codecs", 0, 123}}
	if status != exitProblem || !slices.Equal(got, want) {
		t.Errorf("verify exits with %d and finds %v, want %d and %v", status, got, exitProblem, want)
	}
}

// overwrite changes a file in place, so that a process that has it open sees the new content.
func overwrite(t *testing.T, path string, content []byte) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	testkit.Must(t, err)
	_, err = file.Write(content)
	testkit.Must(t, errors.Join(err, file.Close()))
}

// filesWith returns the files at or below root that contain a text. It skips the reserve of disk space.
func filesWith(t *testing.T, root string, text []byte) (found []string) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || strings.Contains(entry.Name(), "reserve") {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, text) {
			found = append(found, path)
		}
		return err
	}))
	return found
}
