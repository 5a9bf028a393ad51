package pods

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	topic      = "orders"
	partitions = 6
	pace       = 100 * time.Millisecond
)

// A load writes to each partition of a topic, one record at a time, with the client's default timeouts. It connects
// through the Service and resolves names as a pod does.
type load struct {
	r       *release
	stop    context.CancelFunc
	writers sync.WaitGroup

	mu       sync.Mutex                   // guards the fields below
	acked    [partitions]map[int64]string // the values by offset
	pause    time.Duration                // the longest write since the last call of longestPause
	pauseAt  time.Time
	failures []error
}

func (r *release) password() string {
	password, err := os.ReadFile(r.secrets + "/admin.password")
	testkit.Must(r, err)
	return strings.TrimSpace(string(password))
}

// client returns a client of the release.
func (r *release) client(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers("balsa."+r.namespace+".svc:9092"))
	if r.secrets != "" {
		ca, err := os.ReadFile(r.secrets + "/ca.crt")
		testkit.Must(r, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(ca)
		login := scram.Auth{User: "admin", Pass: r.password()}
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(login.AsSha256Mechanism()))
	}
	client, err := kgo.NewClient(options...)
	testkit.Must(r, err)
	r.Cleanup(client.Close)
	return client
}

// startLoad returns when each partition has acknowledged writes.
func startLoad(r *release) *load {
	client := r.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	writing, stop := context.WithCancel(r.Context())
	l := &load{r: r, stop: stop}
	for p := range int32(partitions) {
		l.acked[p] = map[int64]string{}
		l.writers.Go(func() {
			for n := 0; retry.Sleep(writing, pace) == nil; n++ {
				l.write(client, &kgo.Record{Topic: topic, Partition: p, Value: fmt.Appendf(nil, "%d-%d", p, n)})
			}
		})
	}
	l.requireWrites(1)
	l.longestPause("the first writes")
	return l
}

func (l *load) write(client *kgo.Client, record *kgo.Record) {
	began := time.Now()
	err := client.ProduceSync(l.r.Context(), record).FirstErr()
	took := time.Since(began)

	l.mu.Lock()
	defer l.mu.Unlock()
	if took > l.pause {
		l.pause, l.pauseAt = took, began
	}
	switch earlier, reused := l.acked[record.Partition][record.Offset]; {
	case err != nil:
		l.failures = append(l.failures, err)
	case reused:
		l.failures = append(l.failures, fmt.Errorf("%s has the offset of %s", record.Value, earlier))
	default:
		l.acked[record.Partition][record.Offset] = string(record.Value)
	}
}

func (l *load) counts() (counts [partitions]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p := range counts {
		counts[p] = len(l.acked[p])
	}
	return counts
}

// requireWrites waits until each partition has acknowledged n further writes.
func (l *load) requireWrites(n int) {
	l.r.Helper()
	before := l.counts()
	l.r.poll("each partition has acknowledged writes", func() bool {
		for p, count := range l.counts() {
			if count < before[p]+n {
				return false
			}
		}
		return true
	})
}

// longestPause logs and returns the duration of the longest write since its last call.
func (l *load) longestPause(during string) time.Duration {
	l.r.Helper()
	l.requireWrites(1) // includes the writes that are still waiting
	l.mu.Lock()
	defer l.mu.Unlock()
	pause := l.pause
	l.pause = 0
	l.r.Logf("%s: the longest write took %.2f s, from %s", during, pause.Seconds(), l.pauseAt.Format(time.TimeOnly))
	return pause
}

// check ends the load. No write may have failed, and the topic must consist of exactly the acknowledged records.
func (l *load) check() {
	l.requireWrites(1)
	l.stop()
	l.writers.Wait()
	if len(l.failures) > 0 {
		l.r.Fatalf("%d writes have failed, the first with: %v", len(l.failures), l.failures[0])
	}

	ctx, cancel := context.WithTimeout(l.r.Context(), patience)
	defer cancel()
	reader := l.r.client(kgo.ConsumeTopics(topic))
	total := 0
	for _, count := range l.counts() {
		total += count
	}
	for missing := total; missing > 0; {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			l.r.Fatalf("%d of %d acknowledged records are missing: %v", missing, total, err)
		}
		for _, record := range fetches.Records() {
			if want := l.acked[record.Partition][record.Offset]; want != string(record.Value) {
				l.r.Fatalf("offset %d has %q, but %q was acknowledged", record.Offset, record.Value, want)
			}
			missing--
		}
	}
	l.r.Logf("all %d acknowledged records are stored once", total)
}
