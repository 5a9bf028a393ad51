package console_test

import (
	"fmt"
	"net/http"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestCopyOfARecordIsExact(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("from", 2)
	b.createTopic("to", 1)
	headers := []kgo.RecordHeader{{Key: "\xff", Value: []byte("\x00\r\n")}, {Key: "a"}, {Key: "a", Value: []byte{}}}
	originals := []*kgo.Record{
		{Key: []byte("\xfe\x00"), Value: []byte("\r\n\xff"), Headers: headers},
		{Key: []byte{}},
		{Value: []byte{}},
	}
	for i, r := range originals {
		r.Topic, r.Partition, r.Timestamp = "from", 1, time.UnixMilli(1_700_000_000_123)
		testkit.Must(t, b.kafka.ProduceSync(t.Context(), r).FirstErr())
		b.act("copy-message", "was written", "topic", "from", "partition", "1", "offset", fmt.Sprint(i), "to", "to")
	}
	var copies []*kgo.Record
	for consumer := b.client(kgo.ConsumeTopics("to")); len(copies) < len(originals); {
		fetches := consumer.PollFetches(t.Context())
		testkit.Must(t, fetches.Err())
		copies = append(copies, fetches.Records()...)
	}
	content := func(r *kgo.Record) []any {
		return []any{r.Key, r.Value, append([]kgo.RecordHeader{}, r.Headers...), r.Timestamp.UnixMilli()}
	}
	for i, r := range originals {
		if got, want := content(copies[i]), content(r); !reflect.DeepEqual(got, want) {
			t.Errorf("the copy of offset %d is %#v, want %#v", i, got, want)
		}
	}

	copyOf := func(offset string, more ...string) reply {
		return b.try("copy-message", append([]string{"topic", "from", "partition", "1", "offset", offset}, more...)...)
	}
	b.expect("the same topic", copyOf("1"), http.StatusOK, "partition 1 at offset 3")
	b.expect("another partition", copyOf("1", "to-partition", "0"), http.StatusOK, "partition 0 at offset 0")
	b.expect("a missing record", copyOf("4"), http.StatusNotFound, "no record at offset 4")
	b.expect("a missing topic", copyOf("0", "to", "none"), http.StatusNotFound, "no topic none")
	large := &kgo.Record{Topic: "from", Partition: 1, Value: make([]byte, 4<<20)}
	testkit.Must(t, b.kafka.ProduceSync(t.Context(), large).FirstErr())
	b.expect("a large record", copyOf("4"), http.StatusBadRequest, "copies at most 3.0 MiB")
}

func TestCopyNeedsReadOnItsSourceAndWriteOnItsTarget(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	b.fill("orders", "billing", "jobs", "text")
	b.createTopic("mine", 1)
	shop := b.login()
	copyTo := func(topic string) reply {
		return shop.try("copy-message", "topic", "orders", "partition", "0", "offset", "0", "to", topic)
	}
	b.allow(kadm.NewACLs().Topics("orders"), kadm.OpDescribe)
	b.allow(kadm.NewACLs().Topics("mine"), kadm.OpWrite)
	b.expect("without Read", copyTo("mine"), http.StatusForbidden, "")
	b.allow(kadm.NewACLs().Topics("orders"), kadm.OpRead)
	b.expect("without Write", copyTo("orders"), http.StatusForbidden, "")
	b.expect("its preview", shop.try("copy-message?preview=true", "topic", "orders", "partition", "0", "offset", "0"),
		http.StatusForbidden, "needs write on the topic orders")
	b.expect("the preview of a schema",
		shop.try("register-schema?preview=true", "subject", "orders-value", "schema", `"int"`),
		http.StatusForbidden, "needs write on the topic orders")
	b.expect("the preview of the throttle", shop.try("remove-throttle?preview=true"), http.StatusForbidden, "cluster")
	b.expect("with both", copyTo("mine"), http.StatusOK, "was written")
}

func TestPreviewOfACopyKnowsItsTarget(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.fill("orders", "billing", "jobs", "text") // The group creates __consumer_offsets.
	b.createTopic("from", 1)
	settings := map[string]*string{"cleanup.policy": new("compact"), "max.message.bytes": new("171")}
	_, err := kadm.NewClient(b.kafka).CreateTopic(t.Context(), 1, 1, settings, "table")
	testkit.Must(t, err)
	key := []byte("k")
	for offset, c := range []struct {
		key, value []byte
		to         string
		status     int
		want       string
	}{
		{key, make([]byte, 100), "table", http.StatusOK, "becomes the current value"},
		{key, make([]byte, 101), "table", http.StatusBadRequest, "needs 172 bytes, and max.message.bytes"},
		{key, nil, "table", http.StatusOK, "deletes its key"},
		{nil, key, "table", http.StatusBadRequest, "has no key"},
		{key, key, "__consumer_offsets", http.StatusBadRequest, "is internal"},
	} {
		r := &kgo.Record{Topic: "from", Key: c.key, Value: c.value}
		testkit.Must(t, b.kafka.ProduceSync(t.Context(), r).FirstErr())
		fields := []string{"topic", "from", "partition", "0", "offset", fmt.Sprint(offset), "to", c.to}
		b.expect("the preview", b.try("copy-message?preview=true", fields...), c.status, c.want)
		b.expect("the copy", b.try("copy-message", fields...), c.status, c.want)
	}
}
