package server_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/server/servertest"
)

// withdrawals runs commands that delete or withdraw records.
type withdrawals struct {
	*testing.T
	*servertest.Broker
}

// balsa runs a command of the form "COMMAND [< INPUT]", and returns its output.
func (w withdrawals) balsa(line string) string {
	w.Helper()
	line, input, _ := strings.Cut(line, " < ")
	var out strings.Builder
	args := strings.Fields("balsa " + line + " --brokers " + w.Address)
	if code := cli.Run(w.Context(), args, strings.NewReader(input), &out, &out); code != 0 {
		w.Fatalf("balsa %s: exit code %d\n%s", line, code, &out)
	}
	return out.String()
}

// fetchFromStart reads a topic as an ordinary Kafka client does.
func (w withdrawals) fetchFromStart(topic string) kmsg.FetchResponseTopicPartition {
	w.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(w.Address))
	testkit.Must(w, err)
	defer client.Close()

	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	request := kmsg.NewPtrFetchRequest()
	request.Topics = []kmsg.FetchRequestTopic{{
		Topic: topic, TopicID: w.Services().Node.Image().Topic(topic).ID,
		Partitions: []kmsg.FetchRequestTopicPartition{partition},
	}}
	response, err := request.RequestWith(w.Context(), client)
	testkit.Must(w, err)
	return response.Topics[0].Partitions[0]
}

// filesWith returns an error that names a file in the data directory with this text.
func (w withdrawals) filesWith(text string) error {
	return filepath.WalkDir(w.Config.DataDir(), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(text)) {
			return errors.Join(err, fmt.Errorf("%s has %q", path, text))
		}
		return err
	})
}

func TestEmptiedTopicLeavesTheDiskWithoutFurtherRecords(t *testing.T) {
	t.Parallel()
	w := withdrawals{t, servertest.Start(t, map[string]string{
		"log.retention.check.interval.ms": "100", "log.segment.delete.delay.ms": "0", "balsa.journal.bytes": "0",
	})}
	w.balsa("topic create people")
	w.balsa("produce people < personal-data")
	if w.filesWith("personal-data") == nil {
		t.Fatal("no file has the record before its deletion")
	}
	w.balsa("topic empty people --yes")
	testkit.UntilOK(t, "no file has the record", func() error { return w.filesWith("personal-data") })
}

func TestKafkaClientsDoNotReadPurgedMessages(t *testing.T) {
	t.Parallel()
	w := withdrawals{t, servertest.Start(t, nil)}
	w.balsa("queue declare jobs")
	w.balsa("publish --queue jobs < withdrawn")
	w.balsa("queue purge jobs --yes")
	if got := w.fetchFromStart("jobs"); got.ErrorCode != protocol.OffsetOutOfRange || got.LogStartOffset != 1 {
		t.Errorf("a fetch after the purge returns %+v, want a log that starts at offset 1", got)
	}
}

func TestKafkaClientsDoNotReadPurgedMessagesThatTheLogKeeps(t *testing.T) {
	t.Parallel()
	w := withdrawals{t, servertest.Start(t, nil)}
	w.balsa("queue declare jobs")
	w.balsa("topic alter jobs -c retention.ms=3600000")
	w.balsa("publish --queue jobs < withdrawn")
	w.balsa("queue purge jobs --yes")
	w.balsa("publish --queue jobs < newer")
	if got := w.fetchFromStart("jobs"); bytes.Contains(got.RecordBatches, []byte("withdrawn")) {
		t.Errorf("a fetch after the purge returns %q", got.RecordBatches)
	}
	if out := w.balsa("consume jobs"); strings.Contains(out, "withdrawn") || !strings.Contains(out, "newer") {
		t.Errorf("balsa consume prints %q, want only the newer message", out)
	}
}

func TestKafkaClientsDoNotReadHalfMessages(t *testing.T) {
	t.Parallel()
	w := withdrawals{t, servertest.Start(t, nil)}
	w.balsa("queue declare paid checks")
	w.balsa("queue declare pending --forward-to paid --half-check checks")
	w.balsa("publish --queue pending --half-id 1 < undecided")
	w.balsa("publish --queue pending --half-id 2 < withdrawn")
	w.balsa("queue rollback pending 2")

	// The batch has no records, but takes the client to the end of the log.
	got := w.fetchFromStart("pending")
	batch := record.Batch(got.RecordBatches)
	if len(batch) != record.HeaderSize || !batch.CRCValid() || batch.Count() != 0 || batch.LastOffset() != 2 {
		t.Errorf("a fetch returns %q and the error %d, want an empty batch up to offset 2", batch, got.ErrorCode)
	}
	if out := w.balsa("consume pending"); !strings.Contains(out, "undecided") {
		t.Errorf("balsa consume prints %q, want the half messages, which an operator may inspect", out)
	}
}
