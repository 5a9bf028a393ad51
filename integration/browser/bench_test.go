package browser

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var replicas = flag.String("replicas", "3", "the replication factor of the benchmark's 3,000 partitions; a busy machine may not carry 3")

// BenchmarkConsole measures the pages of a large cluster: three brokers, a topic of 3,000 partitions, 1,000 groups and a message of 10 MB.
//
//	open-ms     the median time from the click until Chromium has loaded the page
//	cpu-ms      the processor time of one request at the broker that serves it, less what that broker uses while idle
//	all-cpu-ms  the same for the three brokers together
//	pause-s     the time between two updates of an open page
//	%core       cpu-ms for each such pause: what an open page costs its broker
//
// The cost is computed, because it is far below the noise of an idle broker with 3,000 replicas.
func BenchmarkConsole(b *testing.B) {
	c := start(b, false, nil)
	fillLarge(c)
	window := newTab(b, c.console(1), lightWide)
	for _, page := range []struct {
		name, path, shows string
		live              bool
	}{
		{"overview", "overview", " well: ", true},
		{"topics", "topics", "3,000", true},
		{"partitions", "topic?topic=wide", "3,000 in total", true},
		{"messages", "messages?topic=wide", "Older", false},
		{"tail", "messages?topic=wide&tail=true", "Older", true},
		{"groups", "groups", `(?s)Topics\s+group-999\s.*1,000 in total`, true},
		{"group", "group?group=group-7", "wide:21", true},
		{"large-in-list", "messages?topic=large", "9.5 MiB", false},
		{"large-message", "message?topic=large&partition=0&offset=0", "the beginning of 9.5 MiB", false},
		{"operations", "operations", "active", true},
		{"plan", "plan", "Preferred leader of", false},
	} {
		b.Run(page.name, func(b *testing.B) {
			var times []time.Duration
			for range 7 {
				began := time.Now()
				window.open("/console/" + page.path)
				times = append(times, time.Since(began))
			}
			window.shows("main", page.shows)
			window.run(chromedp.Navigate("data:,"))
			slices.Sort(times)
			own, all := costOf(c, window.root+"/console/"+page.path)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(times[len(times)/2].Milliseconds()), "open-ms")
			b.ReportMetric(1000*own, "cpu-ms")
			b.ReportMetric(1000*all, "all-cpu-ms")
			if page.live {
				pause := pauseOf(c, window.root+"/console/live/"+page.path).Seconds()
				b.ReportMetric(pause, "pause-s")
				b.ReportMetric(100*own/pause, "%core")
			}
		})
	}
}

func fillLarge(c *cluster) {
	c.t.Helper()
	const partitions, groups = 3000, 1000
	ctx := c.t.Context()
	c.run(`balsa topic create wide --partitions 3000 -r "$1" --timeout 10m; balsa topic create large --partitions 3 -c max.message.bytes=11000000
		balsa cluster status --check --wait --timeout 10m`, *replicas)
	cl := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(11_000_000), kgo.ProducerBatchCompression(kgo.NoCompression()))
	item := `{"id":12345,"name":"tea"},`
	records := []*kgo.Record{{Topic: "large", Value: []byte("[" + strings.Repeat(item, 10_000_000/len(item)) + "0]")}}
	for i := range 3 * partitions {
		records = append(records, &kgo.Record{Topic: "wide", Partition: int32(i % partitions), Key: fmt.Append(nil, i), Value: []byte(item)})
	}
	testkit.Must(c.t, cl.ProduceSync(ctx, records...).FirstErr())
	for g := range int32(groups) {
		var offsets kadm.Offsets
		for p := range int32(3) {
			offsets.AddOffset("wide", 3*g+p, int64(min(1, groups-1-g)), -1) // the last group has the most lag
		}
		until(c.t, "a group commits", func() error { return kadm.NewClient(cl).CommitAllOffsets(ctx, fmt.Sprint("group-", g), offsets) })
	}
	c.run("balsa cluster status --check --wait --timeout 10m")
}

func get(c *cluster, url string) *http.Response {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, url, nil)
	testkit.Must(c.t, err)
	response, err := http.DefaultClient.Do(r)
	testkit.Must(c.t, err)
	if response.StatusCode != http.StatusOK {
		c.t.Fatalf("%s: %s", url, response.Status)
	}
	return response
}

// costOf returns the seconds of processor time that a request takes at broker 1, and at all brokers. Times with requests and without take turns, so that
// other load on the machine counts in both.
func costOf(c *cluster, url string) (own, all float64) {
	const rounds, round = 4, 1500 * time.Millisecond
	requests := 0
	add := func(sign float64) {
		own += sign * harness.CPUSeconds(c.Node(1).Pid())
		for _, n := range c.Nodes {
			all += sign * harness.CPUSeconds(n.Pid())
		}
	}
	for range rounds {
		began := time.Now()
		add(-1)
		for ; time.Since(began) < round; requests++ {
			response := get(c, url)
			_, err := io.Copy(io.Discard, response.Body)
			testkit.Must(c.t, errors.Join(err, response.Body.Close()))
		}
		add(2)
		time.Sleep(time.Since(began))
		add(-1)
	}
	return own / float64(requests), all / float64(requests)
}

// pauseOf returns the time between the fifth and the sixth update of a stream. The first pauses are shorter.
func pauseOf(c *cluster, url string) time.Duration {
	response := get(c, url)
	defer response.Body.Close()
	var times []time.Time
	for lines := bufio.NewReader(response.Body); len(times) < 7; { // the first event is no update
		line, err := lines.ReadString('\n')
		testkit.Must(c.t, err)
		if strings.HasPrefix(line, "event:") {
			times = append(times, time.Now())
		}
	}
	return times[6].Sub(times[5])
}
