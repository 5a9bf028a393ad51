package console

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
)

// maxCopyBytes leaves room for the framing of a record within the batch that the console produces.
const maxCopyBytes = 3 * maxAreaBytes

func copyActions() []*action {
	return []*action{{
		name: "copy-message", section: "topics", title: "Produce a copy", verb: "Produce", prepare: copyMessage,
		fields: []field{
			topicParam,
			{name: "partition", label: "Partition", required: true, kind: fixed},
			{name: "offset", label: "Offset", required: true, kind: fixed},
			{name: "to", label: "To the topic", isName: true, help: "Empty: the same topic."},
			{
				name: "to-partition", label: "To the partition",
				help: "Empty: the same partition, or by the key in another topic.",
			},
		},
	}}
}

// copyMessage reads the record on the broker, so its bytes never pass through a form.
func copyMessage(v *visit, in url.Values) (*Change, error) {
	from, to := in.Get("topic"), cmp.Or(in.Get("to"), in.Get("topic"))
	release, err := v.reserveRead()
	if err != nil {
		return nil, err
	}
	defer release()
	original, err := v.recordOf(in)
	if err != nil {
		return nil, err
	}

	// In its own topic the copy stays with the other records of its key, whichever partitioner has placed them.
	m, err := v.topicOf(to)
	if err != nil {
		return nil, err
	}
	partition := int64(-1)
	if to == from {
		partition = int64(original.Partition)
	}
	if partition, err = number(in, "to-partition", partition, 0, int64(len(m.Topics[to].Partitions)-1)); err != nil {
		return nil, err
	}

	command := v.command("consume", []string{from},
		"--partition", fmt.Sprint(original.Partition), "--offset", fmt.Sprint(original.Offset), "--count", "1",
		"--output", "json")
	command += " | " + v.command("produce", []string{to}, "--input", "json", "--partition", fmt.Sprint(partition))
	size := recordBytes(original)
	if size > maxCopyBytes {
		return nil, operations.Invalid("the record has %s, and the console copies at most %s; use a shell: %s",
			humanize.Bytes(size), humanize.Bytes(maxCopyBytes), command)
	}

	r := cloneRecord(original, to)
	warnings, err := v.checkCopy(r)
	if err != nil {
		return nil, err
	}
	const advice = "a copy keeps its bytes, so the original must already be encoded with a schema of this topic"
	c := &Change{
		Says: fmt.Sprintf("Write a copy of the record at offset %d of %s:%d (%s) to the topic %s. "+
			"Its key, value and headers stay exactly the same.",
			original.Offset, from, original.Partition, humanize.Bytes(size), to),
		Warnings: append(warnings,
			"The copy keeps the timestamp "+timeOf(r.Timestamp.UnixMilli()).Format(time.DateTime)+
				", by which retention measures its age, unless the topic sets its own timestamps."),
		Command: command, back: link("messages", "topic", to),
		do: func() (string, error) { return v.write(r, int32(partition), advice) },
	}
	if original.Attrs.IsTransactional() {
		c.Warnings = append(c.Warnings,
			"The record belongs to a transaction. Consumers receive the copy even if that transaction is aborted.")
	}
	return c, nil
}

// checkCopy returns the reason why the record's topic would reject it, or else warnings about its effect.
func (v *visit) checkCopy(r *kgo.Record) (warnings []string, err error) {
	if err := v.require("copy-message", auth.OnRecords(kmsg.ACLOperationWrite, r.Topic)); err != nil {
		return nil, err
	}
	node := v.c.o.Node()
	t := v.topic(r.Topic)
	if t == nil {
		return nil, operations.Missing("there is no topic %s", humanize.Name(r.Topic))
	}

	settings, _ := config.ResolveTopic(t.Configs, node.Config()) // the result is usable even with an error
	size := batchBytes(r)
	switch {
	case meta.IsInternalTopic(t.Name):
		return nil, operations.Invalid("the topic %s is internal, so only brokers write to it", t.Name)
	case t.HoldsRegistry():
		return nil, operations.Invalid("%s", t.RegistryRefusal())
	case size > settings.MaxMessageBytes:
		return nil, operations.Invalid("the copy needs %d bytes, and max.message.bytes of the topic %s is %d",
			size, t.Name, settings.MaxMessageBytes)
	case !settings.CleanupCompact:
		return nil, nil
	case r.Key == nil:
		return nil, operations.Invalid("the topic %s is compacted, and the record has no key", t.Name)
	case r.Value == nil:
		return []string{"The topic is compacted and the value is null, so the copy deletes its key, " +
			"even if the key has a newer value."}, nil
	}
	return []string{"The topic is compacted, so the copy becomes the current value of its key, " +
		"even if the key has a newer value."}, nil
}

// batchBytes returns the size of an uncompressed batch that has only this record.
func batchBytes(r *kgo.Record) int {
	encoded := kmsg.Record{Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		encoded.Headers = append(encoded.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
	}

	// A record begins with the length of its remainder. The length 0 takes one byte.
	encoded.Length = int32(len(encoded.AppendTo(nil)) - 1)
	batch := kmsg.RecordBatch{Records: encoded.AppendTo(nil)}
	return len(batch.AppendTo(nil))
}

// recordBytes returns the size of a record's key, value and headers. A header also needs two lengths.
func recordBytes(r *kgo.Record) int64 {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value) + 2
	}
	return int64(size)
}

// cloneRecord returns a record to produce, which does not keep the fetched batch in memory. Null stays null.
func cloneRecord(r *kgo.Record, topic string) *kgo.Record {
	clone := &kgo.Record{Topic: topic, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Timestamp: r.Timestamp}
	for _, h := range r.Headers {
		clone.Headers = append(clone.Headers, kgo.RecordHeader{Key: h.Key, Value: bytes.Clone(h.Value)})
	}
	return clone
}
