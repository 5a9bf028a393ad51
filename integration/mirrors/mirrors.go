// Package mirrors tests mirrors as a user runs them: with real processes, the balsa command, real clients, and Apache
// Kafka as the source. Its exported functions compare two clusters without the help of the code under test.
//
// `make mirrors` runs the tests. They skip and say so if Java or Maven is missing, or Maven Central is unreachable.
package mirrors

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
)

// Command runs the balsa command against a cluster, and returns its standard output. An error wraps the
// *exec.ExitError, and includes everything that the command printed.
func Command(ctx context.Context, c *harness.Cluster, args ...string) (string, error) {
	binary, err := harness.Build()
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, binary, slices.Concat(args, []string{"--brokers", Brokers(c)})...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "BALSA_") })
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("balsa %s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

// Status runs `balsa mirror status`.
func Status(ctx context.Context, c *harness.Cluster, name string) (status api.Mirror, err error) {
	out, err := Command(ctx, c, "mirror", "status", name, "--partitions", "-o", "json")
	if err != nil {
		return status, err
	}
	err = json.Unmarshal([]byte(out), &status)
	return status, err
}

// MayMove reports whether a group that stopped at the given time may be started in the mirror's cluster.
func MayMove(m api.Mirror, group string, stopped time.Time) bool {
	return m.CompleteUpTo.After(stopped) && slices.ContainsFunc(m.Groups, func(g api.MirrorGroup) bool {
		return g.Name == group && g.State == api.GroupReady
	})
}

// Brokers returns the bootstrap servers of a cluster, separated by commas.
func Brokers(c *harness.Cluster) string { return strings.Join(c.Bootstrap(), ",") }

// Record has everything that a consumer can see of a record, except for the leader epoch.
type Record struct {
	Offset, Timestamp    int64
	Key, Value, Headers  string
	NullKey, NullValue   bool
	ProducerID           int64
	ProducerEpoch        int16
	Codec                uint8
	TimestampType        int8
	Transactional, IsEnd bool // IsEnd is true for the marker that ends a transaction
}

func recordOf(r *kgo.Record) Record {
	return Record{
		Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli(), Key: string(r.Key), Value: string(r.Value),
		Headers: fmt.Sprintf("%q", r.Headers), NullKey: r.Key == nil, NullValue: r.Value == nil,
		ProducerID: r.ProducerID, ProducerEpoch: r.ProducerEpoch, Codec: r.Attrs.CompressionType(),
		TimestampType: r.Attrs.TimestampType(), Transactional: r.Attrs.IsTransactional(), IsEnd: r.Attrs.IsControl(),
	}
}

// Log is what a consumer reads from a partition.
type Log struct {
	Start, End int64 // End is the high watermark, or the last stable offset for a reader of committed records
	Records    []Record
}

// Data returns the records without the markers of transactions.
func (l Log) Data() []Record {
	return slices.DeleteFunc(slices.Clone(l.Records), func(r Record) bool { return r.IsEnd })
}

// Bounds returns the partitions of a topic without their records.
func Bounds(ctx context.Context, c *harness.Cluster, topic string, committed bool) ([]Log, error) {
	client, err := c.Client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	listEnds := admin.ListEndOffsets
	if committed {
		listEnds = admin.ListCommittedOffsets
	}
	starts, startErr := admin.ListStartOffsets(ctx, topic)
	ends, endErr := listEnds(ctx, topic)
	if err := cmp.Or(startErr, endErr, starts.Error(), ends.Error()); err != nil {
		return nil, fmt.Errorf("list the offsets of %s: %w", topic, err)
	}
	logs := make([]Log, len(ends[topic]))
	for p := range int32(len(logs)) {
		logs[p] = Log{Start: starts[topic][p].Offset, End: ends[topic][p].Offset}
	}
	return logs, nil
}

// readPatience limits the wait for the next records. The last offset of a partition must have a record that the
// isolation level shows, because Read otherwise cannot tell that it has reached the end.
const readPatience = 20 * time.Second

// Read reads all partitions of a topic, with the markers of transactions. If committed is true, it reads with the
// isolation level read_committed.
func Read(ctx context.Context, c *harness.Cluster, topic string, committed bool) ([]Log, error) {
	logs, err := Bounds(ctx, c, topic, committed)
	if err != nil {
		return nil, err
	}
	from := map[int32]kgo.Offset{}
	for p, l := range logs {
		if l.Start < l.End {
			from[int32(p)] = kgo.NewOffset().At(l.Start)
		}
	}
	if len(from) == 0 {
		return logs, nil
	}
	opts := []kgo.Opt{kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}), kgo.KeepControlRecords()}
	if committed {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, err := c.Client(opts...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	finished := map[int32]bool{}
	for len(finished) < len(from) {
		poll, cancel := context.WithTimeout(ctx, readPatience)
		fetches := client.PollFetches(poll)
		cancel()
		if err := fetches.Err(); err != nil {
			return nil, fmt.Errorf("read %s (finished partitions: %v): %w", topic, finished, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			l := &logs[r.Partition]
			if r.Offset < l.End {
				l.Records = append(l.Records, recordOf(r))
			}
			if r.Offset >= l.End-1 {
				finished[r.Partition] = true
			}
		})
	}
	return logs, nil
}

// Compare returns an error unless both clusters show the same bounds and records of a topic, under both isolation
// levels. Nothing may write to the topic in the meantime.
func Compare(ctx context.Context, source, target *harness.Cluster, topic string) error {
	for _, committed := range []bool{false, true} {
		want, sourceErr := Read(ctx, source, topic, committed)
		got, targetErr := Read(ctx, target, topic, committed)
		if err := errors.Join(sourceErr, targetErr); err != nil {
			return err
		}
		if err := Difference(want, got); err != nil {
			return fmt.Errorf("%s, read_committed=%v: %w", topic, committed, err)
		}
	}
	return nil
}

// Difference describes the first difference between the partitions of two topics, or returns nil if there is none.
func Difference(want, got []Log) error {
	if len(got) != len(want) {
		return fmt.Errorf("%d partitions, want %d", len(got), len(want))
	}
	for p, w := range want {
		g := got[p]
		if g.Start != w.Start || g.End != w.End {
			return fmt.Errorf("partition %d has the offsets %d to %d, want %d to %d", p, g.Start, g.End, w.Start, w.End)
		}
		for i := range min(len(g.Records), len(w.Records)) {
			if g.Records[i] != w.Records[i] {
				return fmt.Errorf("partition %d has\n%.400s, want\n%.400s", p,
					fmt.Sprintf("%+v", g.Records[i]), fmt.Sprintf("%+v", w.Records[i]))
			}
		}
		if len(g.Records) != len(w.Records) {
			return fmt.Errorf("partition %d has %d records, want %d", p, len(g.Records), len(w.Records))
		}
	}
	return nil
}
