package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const (
	messagesPerPage = 50
	listedHeaders   = 4
	shownHeaders    = 200
	// maxCursor limits the number of partitions in a paging cursor, because the cursor must fit into a URL.
	maxCursor = 600
)

var messagesParams = []field{
	topicParam,
	{name: "from", choices: []string{"newest", "oldest", "offset", "time"}, help: "newest reads backwards, the others read forwards."},
	{name: "at", help: "The offset, or the time: 2024-05-01 12:00 (UTC), or 15m for 15 minutes ago."},
	{name: "partition", help: "The default is all partitions."},
	{name: "key", help: "Only records with exactly this key, as stored or as decoded."},
	{name: "contains", help: "Only records whose value contains this text, in upper or lower case."},
	{name: "header", help: "Only records with this header: NAME, or NAME=VALUE for exactly this value."},
	{name: "field", help: "Only records whose JSON value has this field: PATH or PATH=VALUE, such as items.0.id=7."},
	{name: "bytes", help: "true: records with a schema are shown and searched as they are stored."},
	contextParam,
	{name: "indent", help: "true: the page has more of each value, and indents JSON."},
	{name: "committed", help: "true: without open and aborted transactions."},
	{name: "cursor", help: "The value of next from the previous page."},
	{name: "tail", help: "true: the page follows the newest records."},
}

var messageParams = []field{
	topicParam, {name: "partition", required: true}, {name: "offset", required: true}, contextParam,
}

// Messages is a page of records.
type Messages struct {
	Partial
	Topic      string    `json:"topic"`
	Partitions int       `json:"partitions"`
	From       string    `json:"from"` // newest, oldest, offset or time
	Messages   []Message `json:"messages"`
	Scanned    int64     `json:"scanned"` // the number of offsets examined
	// Stopped is true if the page reached its read limit. Some partitions may then have unread records that would sort
	// between the listed records.
	Stopped bool   `json:"stopped,omitempty"`
	Next    string `json:"next,omitempty"` // the cursor of the next page, if there is one
	Tail    bool   `json:"tail,omitempty"`
	// SearchWarning says why the search could not decode some records.
	SearchWarning string `json:"search_warning,omitempty"`
}

func (m *Messages) isStatic() bool { return !m.Tail }

// HasDecoded reports whether the page shows a decoded key or value.
func (m *Messages) HasDecoded() bool {
	return slices.ContainsFunc(m.Messages, func(m Message) bool { return m.Key.Decoded != nil || m.Value.Decoded != nil })
}

// NeedsContext reports whether the page has a schema ID that another context might explain.
func (m *Messages) NeedsContext() bool {
	doubtful := func(c Content) bool { return c.DecodeError != "" || (c.Schema != nil && c.Schema.ambiguous) }
	return slices.ContainsFunc(m.Messages, func(m Message) bool { return doubtful(m.Key) || doubtful(m.Value) })
}

// Message is a record.
type Message struct {
	Partition   int32     `json:"partition"`
	Offset      int64     `json:"offset"`
	Time        time.Time `json:"time"`
	Key         Content   `json:"key"`
	Value       Content   `json:"value"`
	Headers     []Header  `json:"headers,omitempty"`
	MoreHeaders int       `json:"more_headers,omitempty"` // the number of omitted headers

	key, value payload // kept until the message is decoded
}

// Header is a header of a record or of a message.
type Header struct {
	Key   Content `json:"key"`
	Value Content `json:"value"`
}

// messageOf converts a record for display, and truncates its value to limit bytes. The key and each header value are
// truncated to limit/16 bytes, or to listedBytes if that is more.
func messageOf(r *kgo.Record, limit, headers int) Message {
	small := max(listedBytes, limit/16)
	m := Message{Partition: r.Partition, Offset: r.Offset, Time: timeOf(r.Timestamp.UnixMilli()), Key: contentOf(r.Key, small), Value: contentOf(r.Value, limit)}
	for _, h := range r.Headers[:min(len(r.Headers), headers)] {
		m.Headers = append(m.Headers, Header{contentOf([]byte(h.Key), listedBytes), contentOf(h.Value, small)})
	}
	m.MoreHeaders = len(r.Headers) - len(m.Headers)
	return m
}

// decode adds the decoded key and value, with the same limits as in messageOf.
func (m *Message) decode(d *decoder, limit int) {
	d.show(&m.Key, m.key, max(listedBytes, limit/16))
	d.show(&m.Value, m.value, limit)
	m.key, m.value = payload{}, payload{}
}

func readMessages(v *visit) (*Messages, error) {
	out := &Messages{Topic: v.query.Get("topic"), Tail: v.query.Get("tail") == "true"}
	metadata, err := v.topicOf(out.Topic)
	if err != nil {
		return nil, err
	}
	topic := metadata.Topics[out.Topic]
	out.Partitions = len(topic.Partitions)
	out.From = startOf(v.query)
	if out.Tail && strings.TrimSpace(v.query.Get("at")) != "" {
		out.note(errors.New("a live tail shows the newest records, so the offset or time has no effect"))
	}
	m := &merger{limit: messagesPerPage, backwards: out.Tail || out.From == "newest"}
	m.kafka, m.topic, m.id, m.committed = v.adm.Kafka, topic.Topic, topic.ID, v.query.Get("committed") == "true"
	m.largestBatch = v.largestBatch()
	m.decoder, m.indent = v.decoder(topic.Topic), v.query.Get("indent") == "true"
	if m.match, err = recordFilter(v.query, m.decoder); err != nil {
		return nil, err
	}
	cursor, err := v.addSpans(m, topic, &out.Partial)
	if err != nil {
		return nil, err
	}
	if key := v.query.Get("key"); key != "" && !out.Tail {
		v.narrowByKey(m, key)
	}
	m.budget.Store(readBytes)
	if out.Tail {
		m.budget.Store(tailBytes)
		v.tail.observe(m.spans)
		var starts, ends int64
		for _, s := range m.spans {
			starts += s.low
			ends += s.high
		}
		seen := fmt.Sprint(topic.ID, starts, ends, out.Problems)
		if seen == v.seen {
			return nil, errUnchanged
		}
		v.seen = seen
	}
	if m.backwards {
		v.addFloors(m)
	}
	if out.Messages, out.Stopped, err = m.read(v.ctx, &out.Partial); err != nil {
		return nil, err
	}
	for i := range out.Messages {
		out.Messages[i].decode(m.decoder, m.valueBytes())
	}
	out.Scanned, out.SearchWarning = m.scanned, m.decoder.searchWarning()
	if m.more() {
		out.Next = nextCursor(m, cursor)
		if out.Next == "" {
			out.note(errors.New("these pages have read from too many partitions: choose a partition or a time to continue"))
		}
	}
	return out, nil
}

// startOf returns where a page begins. If the parameter at has a value, it overrides newest and oldest: a number is an
// offset, and anything else is a time.
func startOf(query url.Values) string {
	from, at := cmp.Or(query.Get("from"), "newest"), strings.TrimSpace(query.Get("at"))
	switch {
	case at == "" || from == "offset" || from == "time":
		return from
	case strings.Trim(at, "-0123456789") == "" && strings.LastIndex(at, "-") <= 0:
		return "offset"
	}
	return "time"
}

// addSpans gives the merger the offset range to read in each partition. It returns the cursor of the request.
func (v *visit) addSpans(m *merger, topic kadm.TopicDetail, problems *Partial) (map[int32]int64, error) {
	only, err := number(v.query, "partition", -1, 0, int64(len(topic.Partitions)-1))
	if err != nil {
		return nil, err
	}
	cursor, err := parseCursor(v.query.Get("cursor"))
	if err != nil {
		return nil, err
	}
	var least int64
	var atTime kadm.ListedOffsets
	from := startOf(v.query)
	switch {
	case m.backwards:
	case from == "offset":
		if least, err = number(url.Values{"offset": v.query["at"]}, "offset", 0, 0, math.MaxInt64); err != nil {
			return nil, inField("at", err)
		}
	case from == "time":
		at, err := momentOf(v.query.Get("at"))
		if err != nil {
			return nil, err
		}
		atTime, _ = v.adm.ListOffsetsAfterMilli(v.ctx, max(0, at.UnixMilli()), topic.Topic)
	}
	// Errors are ignored here. Partitions whose leaders did not respond are reported below.
	listEnds := v.adm.ListEndOffsets
	if m.committed {
		listEnds = v.adm.ListCommittedOffsets
	}
	starts, _ := v.adm.ListStartOffsets(v.ctx, topic.Topic)
	ends, _ := listEnds(v.ctx, topic.Topic)
	var missing []int32
	for _, p := range topic.Partitions.Sorted() {
		if only >= 0 && int64(p.Partition) != only {
			continue
		}
		start, end := operations.OffsetOf(starts, topic.Topic, p.Partition), operations.OffsetOf(ends, topic.Topic, p.Partition)
		if !m.backwards && from == "time" {
			start = operations.OffsetOf(atTime, topic.Topic, p.Partition)
		}
		if start == nil || end == nil || p.Leader < 0 {
			missing = append(missing, p.Partition)
			continue
		}
		low, high := max(*start, least), *end
		if at, ok := cursor[p.Partition]; ok && m.backwards {
			high = min(high, at)
		} else if ok {
			low = max(at, orZero(operations.OffsetOf(starts, topic.Topic, p.Partition)))
		}
		m.add(p.Partition, p.Leader, low, high)
	}
	if len(missing) > 0 {
		problems.note(fmt.Errorf("no leader answers for %s, which the list leaves out; the first is %d", humanize.Plural(len(missing), "partition"), missing[0]))
	}
	return cursor, nil
}

// parseCursor parses a list of PARTITION.OFFSET, such as 0.17_1.40.
func parseCursor(text string) (map[int32]int64, error) {
	cursor := map[int32]int64{}
	for entry := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '_' }) {
		first, second, _ := strings.Cut(entry, ".")
		partition, err := strconv.ParseUint(first, 10, 31)
		offset, other := strconv.ParseUint(second, 10, 63)
		if err != nil || other != nil {
			return nil, operations.Invalid("the cursor is not valid")
		}
		cursor[int32(partition)] = int64(offset)
	}
	return cursor, nil
}

// nextCursor returns the cursor of the next page: the cursor of the request, updated with the merger's positions. If
// the topic has more than maxCursor partitions, it adds only the partitions whose position has changed. It returns ""
// if the cursor would still be too long.
func nextCursor(m *merger, cursor map[int32]int64) string {
	for _, s := range m.spans {
		if at := m.position(s); at != s.began || len(m.spans) <= maxCursor {
			cursor[s.partition] = at
		}
	}
	if len(cursor) > maxCursor {
		return ""
	}
	var entries []string
	for _, p := range slices.Sorted(maps.Keys(cursor)) {
		entries = append(entries, fmt.Sprintf("%d.%d", p, cursor[p]))
	}
	return strings.Join(entries, "_")
}

// OneMessage is a record for its own page, which shows more of the value than a list does.
type OneMessage struct {
	Topic string `json:"topic"`
	Message
	Transactional bool   `json:"transactional,omitempty"`
	Command       string `json:"command"` // the shell command that prints the record
}

// Download returns the URL of the complete value.
func (m *OneMessage) Download() string {
	return "/v1" + link("value", "topic", m.Topic, "partition", m.Partition, "offset", m.Offset)
}

func readMessage(v *visit) (*OneMessage, error) {
	r, err := v.record()
	if err != nil {
		return nil, err
	}
	m := messageOf(r, shownBytes, shownHeaders)
	m.key, m.value = keyPayload(r), valuePayload(r)
	m.decode(v.decoder(r.Topic), shownBytes)
	flags := []string{"--partition", fmt.Sprint(r.Partition), "--offset", fmt.Sprint(r.Offset), "--count", "1"}
	if m.Key.Decoded != nil || m.Value.Decoded != nil {
		flags = append(flags, "--decode")
		if name := v.query.Get(contextParam.name); name != "" {
			flags = append(flags, "--schema-context", name)
		}
	}
	return &OneMessage{
		Topic: r.Topic, Message: m, Transactional: r.Attrs.IsTransactional(),
		Command: v.command("consume", []string{r.Topic}, flags...),
	}, nil
}

// record fetches the record that the parameters name.
func (v *visit) record() (*kgo.Record, error) { return v.recordOf(v.query) }

func (v *visit) recordOf(in url.Values) (*kgo.Record, error) {
	name := in.Get("topic")
	metadata, err := v.topicOf(name)
	if err != nil {
		return nil, err
	}
	topic := metadata.Topics[name]
	partition, err := number(in, "partition", 0, 0, int64(len(topic.Partitions)-1))
	offset, other := number(in, "offset", 0, 0, math.MaxInt64)
	if err := cmp.Or(err, other); err != nil {
		return nil, err
	}
	records, err := v.recordsFrom(topic, int32(partition), offset, 1)
	if err != nil {
		return nil, err
	}
	return records[0], nil
}

// recordsFrom fetches the record at an offset, and those that follow it in its batch or within maxBytes.
func (v *visit) recordsFrom(t kadm.TopicDetail, partition int32, offset int64, maxBytes int32) ([]*kgo.Record, error) {
	where, leader := fmt.Sprintf("%s:%d", t.Topic, partition), t.Partitions[partition].Leader
	if leader < 0 {
		return nil, operations.BrokerError(where, kerr.LeaderNotAvailable, "")
	}
	f := &fetcher{kafka: v.adm.Kafka, topic: t.Topic, id: t.ID, largestBatch: v.largestBatch()}
	f.budget.Store(readBytes)
	request := fetchRequest{partition: partition, leader: leader, maxBytes: maxBytes, offset: offset, keepFrom: offset}
	got := f.fetch(v.ctx, []fetchRequest{request})[0]
	switch {
	case got.err != nil && !errors.Is(got.err, kerr.OffsetOutOfRange):
		return nil, operations.BrokerError(where, got.err, "")
	case len(got.records) == 0 || got.records[0].Offset != offset:
		return nil, operations.Missing("the partition %s has no record at offset %d", where, offset)
	}
	return got.records, nil
}

// download sends the complete value of a record as an attachment, so that a browser never renders it.
func (c *Console) download(w http.ResponseWriter, v *visit) error {
	value := view{params: messageParams, records: true, reader: reads((*visit).record)}
	data, err := value.load(v)
	if err != nil {
		return err
	}
	r := data.(*kgo.Record)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": fmt.Sprintf("%s-%d-%d.bin", r.Topic, r.Partition, r.Offset)}))
	w.Header().Set("Content-Length", strconv.Itoa(len(r.Value)))
	_, _ = w.Write(r.Value) // fails only if the client has disconnected
	return nil
}
