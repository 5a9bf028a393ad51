package schema_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// start starts a broker with an HTTP port.
func start(t testing.TB, settings map[string]string) *servertest.Broker {
	t.Helper()
	all := map[string]string{"balsa.http.listen": loopback.Any(t)}
	maps.Copy(all, settings)
	return servertest.Start(t, all)
}

// client sends requests to one registry.
type client struct {
	t         testing.TB
	root      string
	transport http.RoundTripper
	header    http.Header
}

func clientOf(t testing.TB, b *servertest.Broker) client {
	return client{t: t, root: "http://" + b.HTTPAddress() + api.RegistryPath}
}

// do sends a request such as "GET /subjects". Like real clients, it repeats the request after a 503.
func (c client) do(request, body string) (status int, response string) {
	c.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	testkit.UntilOK(c.t, request, func() error {
		r, err := http.NewRequestWithContext(c.t.Context(), method, c.root+path, strings.NewReader(body))
		testkit.Must(c.t, err)
		r.Header = c.header
		answer, err := (&http.Client{Transport: c.transport}).Do(r)
		testkit.Must(c.t, err)
		text, err := io.ReadAll(answer.Body)
		testkit.Must(c.t, err)
		testkit.Must(c.t, answer.Body.Close())
		status, response = answer.StatusCode, string(text)
		if status == http.StatusServiceUnavailable {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	return status, response
}

func (c client) expect(request, body, want string) {
	c.t.Helper()
	if status, got := c.do(request, body); !strings.Contains(got, want) {
		c.t.Fatalf("%s: %d %.500s, want %s", request, status, got, want)
	}
}

func submission(text string) string {
	body, _ := json.Marshal(map[string]string{"schema": text})
	return string(body)
}

func kafkaClient(t testing.TB, b *servertest.Broker, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.Address), kgo.DefaultProduceTopic("_schemas"))...)
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func readLines[T any](t testing.TB, file string) (list []T) {
	t.Helper()
	text, err := os.ReadFile(file)
	testkit.Must(t, err)
	for line := range bytes.Lines(text) {
		var v T
		testkit.Must(t, json.Unmarshal(line, &v))
		list = append(list, v)
	}
	return list
}

func recordedTopic(t testing.TB) []*kgo.Record { return readRecords(t, "testdata/schemas-topic.jsonl") }

func readRecords(t testing.TB, file string) (records []*kgo.Record) {
	for _, r := range readLines[struct{ Key, Value *string }](t, file) {
		record := &kgo.Record{Key: []byte(*r.Key)}
		if r.Value != nil {
			record.Value = []byte(*r.Value)
		}
		records = append(records, record)
	}
	return records
}

// writeForeignTopic creates _schemas as another registry would.
func writeForeignTopic(t testing.TB, cl *kgo.Client, records []*kgo.Record) {
	t.Helper()
	settings := map[string]*string{"cleanup.policy": new("compact")}
	_, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, -1, settings, "_schemas")
	testkit.Must(t, err)
	testkit.Must(t, cl.ProduceSync(t.Context(), records...).FirstErr())
}

// readTopic returns the records of _schemas. Compaction must not have removed the last one.
func readTopic(t testing.TB, b *servertest.Broker) (records []*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	cl := kafkaClient(t, b, kgo.ConsumeTopics("_schemas"))
	defer cl.Close()
	for done := false; !done; {
		fetches := cl.PollFetches(ctx)
		testkit.Must(t, fetches.Err())
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			records = append(records, p.Records...)
			done = len(records) > 0 && records[len(records)-1].Offset == p.HighWatermark-1
		})
	}
	return records
}
