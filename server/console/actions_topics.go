package console

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

var headersField = field{name: "headers", label: "Headers", help: "One NAME=VALUE in each line.", kind: area}

func topicActions() []*action {
	return []*action{
		{
			name: "create-topic", section: "topics", title: "Create a topic", verb: "Create", prepare: createTopic,
			fields: []field{
				{name: "topic", label: "Name", required: true},
				{name: "partitions", label: "Partitions", help: "Empty: the broker's default."},
				{name: "replication-factor", label: "Replication factor", help: "Empty: the broker's default."},
				{
					name: "settings", label: "Settings", kind: area,
					help: "One NAME=VALUE in each line, such as retention.ms=7d or cleanup.policy=compact.",
				},
			},
		},
		{name: "delete-topic", section: "topics", title: "Delete a topic", verb: "Delete", danger: true, prepare: deleteTopic, fields: []field{topicParam}},
		{
			name: "produce", section: "topics", title: "Produce a message", verb: "Produce", prepare: produce,
			fields: []field{
				topicParam,
				{name: "value", label: "Value", kind: area},
				{name: "key", label: "Key", help: "Empty: none."},
				headersField,
				{name: "format", label: "The value is", choices: []string{"text", "base64", "null"}, help: "null deletes the key in a compacted topic."},
				{name: "partition", label: "Partition", help: "Empty: by the key."},
				{
					name: "value-schema", label: "Value schema", isName: true,
					help: "Encodes a JSON value: latest for the subject TOPIC-value, a schema ID, or SUBJECT:VERSION. Empty: none.",
				},
				{name: "message", label: "Protobuf message", isName: true, help: "Empty: the first one in the value schema."},
				{name: "key-schema", label: "Key schema", isName: true, help: "Encodes a JSON key in the same way. Empty: none."},
				{name: "key-message", label: "Protobuf message of the key", isName: true},
			},
		},
	}
}

func createTopic(v *visit, in url.Values) (*Change, error) {
	name := strings.TrimSpace(in.Get("topic"))
	partitions, err := number(in, "partitions", -1, 1, math.MaxInt32)
	replicas, other := number(in, "replication-factor", -1, 1, math.MaxInt16)
	if err := cmp.Or(err, other); err != nil {
		return nil, err
	}
	c := &Change{back: link("messages", "topic", name)}
	settings, flags, err := c.topicSettings(in)
	if err != nil {
		return nil, err
	}
	create := func(how func(context.Context, int32, int16, map[string]*string, ...string) (kadm.CreateTopicResponses, error)) (kadm.CreateTopicResponse, error) {
		answers, err := how(v.ctx, int32(partitions), int16(replicas), settings, name)
		if err = cmp.Or(err, answers[name].Err); err != nil {
			err = operations.BrokerError("topic "+humanize.Name(name), err, answers[name].ErrMessage)
		}
		return answers[name], err
	}
	would, err := create(v.adm.ValidateCreateTopics)
	if err != nil {
		return nil, err
	}
	says := "Create the topic " + name
	if would.NumPartitions > 0 {
		says += fmt.Sprintf(" with %s and a replication factor of %d", humanize.Plural(int(would.NumPartitions), "partition"), would.ReplicationFactor)
	}
	flags = append(flagsOf(in, "partitions", "replication-factor"), flags...)
	c.Says, c.Command = says+".", v.command("topic create", []string{name}, flags...)
	c.do = func() (string, error) {
		_, err := create(v.adm.CreateTopics)
		return "The topic " + name + " was created.", err
	}
	return c, nil
}

// topicSettings parses the settings of a new topic, and lists them in the preview. It also returns them as flags.
func (c *Change) topicSettings(in url.Values) (settings map[string]*string, flags []string, err error) {
	pairs, err := trimmedPairsOf(in, "settings")
	if err != nil {
		return nil, nil, err
	}
	settings = map[string]*string{}
	for _, pair := range pairs {
		name, value := pair[0], pair[1]
		if settings[name] != nil {
			return nil, nil, invalidField("settings", "the setting %s is given twice", humanize.Name(name))
		}
		c.Columns = []string{"Setting", "Value"}
		if meaning := inUnits(name, value); meaning != "" {
			c.row(name, value+" ("+meaning+")")
		} else {
			c.row(name, value)
		}
		flags = append(flags, "--config", name+"="+value)
		if n, hasUnit := operations.PlainSetting(name, value); hasUnit {
			value = strconv.FormatInt(n, 10)
		}
		settings[name] = &value
	}
	return settings, flags, nil
}

func deleteTopic(v *visit, in url.Values) (*Change, error) {
	name := strings.TrimSpace(in.Get("topic"))
	m, err := v.topicOf(name)
	if err != nil {
		return nil, err
	}
	stored, err := v.storedQueueText(name)
	if err := cmp.Or(err, v.adm.API().CheckDeletion(v.ctx, api.DeletableTopic, "", name)); err != nil {
		return nil, err
	}

	// A broken topic must remain deletable, so its size may be unknown.
	ctx, cancel := context.WithTimeout(v.ctx, optionalTimeout)
	defer cancel()
	starts, _ := v.adm.ListStartOffsets(ctx, name)
	ends, _ := v.adm.ListEndOffsets(ctx, name)
	records, amount := operations.RecordsBetween(starts, ends, name), "an unknown number of records"
	if records != operations.Unknown {
		amount = "up to " + pluralText(int(records), "record")
	}

	c := &Change{
		Says: fmt.Sprintf("Delete the topic %s with its %s and all records (%s).%s This cannot be undone.",
			name, humanize.Plural(len(m.Topics[name].Partitions), "partition"), amount, stored),
		Command: v.command("topic delete", []string{name}), back: link("topics"),
		do: func() (string, error) {
			answer, err := v.adm.DeleteTopic(v.ctx, name)
			if err != nil {
				return "", operations.BrokerError("topic "+name, err, answer.ErrMessage)
			}
			return "The topic " + name + " was deleted.", nil
		},
	}
	c.deletes(records)
	queues, _ := operations.QueuesOfTopics(v.ctx, v.adm, name) // storedQueueText has returned any error
	c.endsShares(operations.SharesOfTopics(v.ctx, v.adm, queues, name)[name])
	return c, nil
}

func produce(v *visit, in url.Values) (*Change, error) {
	r := &kgo.Record{Topic: in.Get("topic"), Value: []byte(in.Get("value"))}
	m, err := v.topicOf(r.Topic)
	if err != nil {
		return nil, err
	}
	partition, err := number(in, "partition", -1, 0, int64(len(m.Topics[r.Topic].Partitions)-1))
	headers, other := pairsOf(in, "headers")
	if err := cmp.Or(err, other); err != nil {
		return nil, err
	}
	switch in.Get("format") {
	case "null":
		if len(r.Value) > 0 {
			return nil, invalidField("value", "a value that is null has no text")
		}
		r.Value = nil
	case "base64":
		if r.Value, err = base64.StdEncoding.DecodeString(strings.Join(strings.Fields(in.Get("value")), "")); err != nil {
			return nil, invalidField("value", "the value is not in base64: %v", err)
		}
	}
	if key := in.Get("key"); key != "" {
		r.Key = []byte(key)
	}
	flags := flagsOf(in, "key", "partition")
	for _, h := range headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
		flags = append(flags, "--header", h[0]+"="+h[1])
	}
	c := &Change{back: link("messages", "topic", r.Topic)}
	encoded, err := v.encodeRecord(c, *r, in)
	if err != nil {
		return nil, err
	}
	if in.Get("value-schema") != "" {
		r.Value = compactJSON(r.Value) // The command reads one line.
	}
	size := int64(len(encoded.Key) + len(encoded.Value))
	c.Says = fmt.Sprintf("Write a record of %s to the topic %s.", humanize.Bytes(size), r.Topic)
	c.Command = v.produceCommand(r, in, append(flags, flagsOf(in, "value-schema", "message", "key-schema", "key-message")...))
	const advice = "choose a value or key schema from its subjects"
	c.do = func() (string, error) { return v.write(encoded, int32(partition), advice) }
	return c, nil
}

// produceCommand returns the shell command that produces the same record. A value that is a single line of text is
// passed as text, and any other value as JSON.
func (v *visit) produceCommand(r *kgo.Record, in url.Values, flags []string) string {
	line := string(r.Value)
	if !isLine(line) {
		record := map[string]any{"value": line}
		if r.Value == nil {
			record["value"] = nil
		} else if !utf8.Valid(r.Value) {
			record = map[string]any{"value_base64": r.Value}
		}
		if r.Key != nil { // the JSON record carries the key, so drop --key
			record["key"], flags = string(r.Key), flags[2:]
		}
		for name, text := range map[string][]byte{"key": r.Key, "value": r.Value} {
			if in.Get(name+"-schema") != "" { // The command encodes the member itself, and not the text in a string.
				record[name] = json.RawMessage(text)
			}
		}
		line, flags = jsonText(record), append(flags, "--input", "json")
	}
	return piped(line, v.command("produce", []string{r.Topic}, flags...))
}

// write produces a record. If partition is -1, the record's key selects the partition. schemaAdvice ends the error
// of a topic that requires a schema.
func (v *visit) write(r *kgo.Record, partition int32, schemaAdvice string) (string, error) {
	opts := []kgo.Opt{kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(4 * maxAreaBytes), kgo.ProducerBatchCompression(kgo.NoCompression())}
	if partition >= 0 {
		r.Partition, opts = partition, append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	ctx, cancel := context.WithTimeout(v.ctx, viewTime)
	defer cancel()
	adm, err := v.client(ctx, v.id, opts...)
	if err != nil {
		return "", err
	}
	defer adm.Close()
	// An idempotent producer ignores ctx while it retries a record that may have been written. Only closing the client
	// stops it.
	done := make(chan error, 1)
	adm.Kafka.Produce(ctx, r, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "", fmt.Errorf("no leader has confirmed the record: %w", err)
	case errors.Is(err, kerr.InvalidRecord) && v.validates(r.Topic):
		return "", operations.Invalid("the topic %s requires registered schemas, and has rejected the record; %s (%v)",
			r.Topic, schemaAdvice, err)
	case err != nil:
		mirror := operations.TopicSettings(ctx, v.adm, r.Topic)[config.MirrorName]
		return "", operations.BrokerError("topic "+r.Topic, err, operations.WhyReadOnly(mirror, err))
	}
	return fmt.Sprintf("The record was written to partition %d at offset %d.", r.Partition, r.Offset), nil
}
