package queue

import (
	"errors"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// Kafka's DeleteRecords purges a queue up to an offset. What a consumer holds stays until it is settled.
func TestDeleteRecordsPurges(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	declared(t, s, "work", fieldtable.Table{})
	published(t, s, "work", "", "a", "b", "c", "d")
	key := meta.PartitionKey{Topic: s.node.Image().Queue("/", "work").ID}
	log, ok := s.node.Partition(key.Topic, key.Partition)
	if !ok {
		t.Fatal("the queue has no log")
	}
	if start, err := log.DeleteRecords(ctx, 1); err != nil || start != 1 {
		t.Fatalf("the log begins at %d, %v", start, err)
	}
	d, c, _, err := s.Get(ctx, "/", "work", "")
	if err != nil || d == nil || string(d.Message.Body) != "b" {
		t.Fatalf("%+v, %v", d, err)
	}
	if start, err := log.DeleteRecords(ctx, 3); !errors.Is(err, partition.ErrUnsettled) {
		t.Fatalf("the log begins at %d although a consumer holds the message at 1, %v", start, err)
	}
	c.Settle(Done, d.Number)
	if err := c.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	if start, err := log.DeleteRecords(ctx, 3); err != nil || start != 3 {
		t.Fatalf("the log begins at %d, %v", start, err)
	}
	if d := got(t, s, "work", Done); string(d.Message.Body) != "d" {
		t.Errorf("%q is left", d.Message.Body)
	}
}
