package kafkatools

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A distributed worker copies a file into a topic with exactly-once delivery, and the topic into another file. It is
// killed once, so its successor must find the connectors and their offsets in the internal topics.
func TestConnectCopiesAFileAcrossAKilledWorker(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 1, Set: quickSettings})
	want := []string{"tea", "milk", "bread", "jam"}
	source, sink := writeLines(t, want[:2]...), filepath.Join(t.TempDir(), "sink")

	// The worker creates all its topics. The sink finds its topic by a pattern.
	w := startWorker(t, c)
	w.await(http.MethodPut, "source/config", fmt.Sprintf(`{"connector.class": "FileStreamSource", "file": %q,
		"topic": "lines", "exactly.once.support": "required",
		"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "-1"}`, source), "")
	w.await(http.MethodGet, "source/offsets", "", `"position":9\b`)
	w.await(http.MethodPut, "sink/config", fmt.Sprintf(`{"connector.class": "FileStreamSink", "file": %q,
		"topics.regex": "li.*"}`, sink), "")
	awaitLastLine(t, sink, "milk")
	w.await(http.MethodGet, "sink/topics", "", `"topics":\["lines"\]`)
	w.await(http.MethodGet, "sink/offsets", "", `"kafka_topic":"lines"`)

	w.kill()
	testkit.Must(t, os.WriteFile(source, []byte(strings.Join(want, "\n")+"\n"), 0o600))
	w = startWorker(t, c)
	awaitLastLine(t, sink, "jam")
	w.await(http.MethodGet, "source/status", "", `"tasks":\[\{"id":0,"state":"RUNNING"`)

	// The sink may repeat lines, but the topic must not.
	reader, err := c.Client(kgo.ConsumeTopics("lines"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	testkit.Must(t, err)
	defer reader.Close()
	var got []string
	for ctx := deadline(t); !slices.Contains(got, "jam") && ctx.Err() == nil; {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Errorf("the topic has the lines %q, want %q", got, want)
	}
}

func awaitLastLine(t *testing.T, file, line string) {
	t.Helper()
	await(t, "the sink writes "+line, func() error {
		text, err := os.ReadFile(file)
		if err == nil && !strings.HasSuffix(string(text), line+"\n") {
			err = fmt.Errorf("its file has %q", text)
		}
		return err
	})
}

// worker is a process of Kafka Connect in distributed mode.
type worker struct {
	t    *testing.T
	url  string
	kill func()
}

func startWorker(t *testing.T, c *harness.Cluster) *worker {
	ports, err := harness.FreePorts(1)
	testkit.Must(t, err)
	url := fmt.Sprint("http://127.0.0.1:", ports[0])
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	settings := []string{
		"bootstrap.servers=" + strings.Join(c.Bootstrap(), ","), "listeners=" + url, "group.id=connect",
		"key.converter=" + converter, "value.converter=" + converter, "exactly.once.source.support=enabled",

		// These settings only save time.
		"plugin.discovery=service_load", "offset.flush.interval.ms=500", "scheduled.rebalance.max.delay.ms=0",
		"offset.storage.partitions=2", "status.storage.partitions=2",
		"session.timeout.ms=10000", "consumer.session.timeout.ms=10000",
	}
	for _, kind := range []string{"config", "offset", "status"} {
		settings = append(settings, kind+".storage.topic=connect-"+kind, kind+".storage.replication.factor=-1")
	}

	cmd := java(t, installConnect(t), "warn", "org.apache.kafka.connect.cli.ConnectDistributed",
		writeLines(t, settings...))
	var log testkit.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	testkit.Must(t, cmd.Start())
	kill := func() { // Both calls fail only if the process has ended.
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(func() {
		kill()
		if t.Failed() {
			t.Logf("--- the worker at %s\n%.12000s", url, log.String())
		}
	})
	return &worker{t, url, kill}
}

// await repeats a request below /connectors until it succeeds, and its response matches a regular expression.
func (w *worker) await(method, path, body, pattern string) {
	w.t.Helper()
	ctx := deadline(w.t)
	await(w.t, method+" "+path, func() error {
		request, err := http.NewRequestWithContext(ctx, method, w.url+"/connectors/"+path, strings.NewReader(body))
		testkit.Must(w.t, err)
		request.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()

		text, err := io.ReadAll(response.Body)
		if response.StatusCode >= http.StatusMultipleChoices || !regexp.MustCompile(pattern).Match(text) {
			return fmt.Errorf("got %s with %s, want success and a match of %q", response.Status, text, pattern)
		}
		return err
	})
}
