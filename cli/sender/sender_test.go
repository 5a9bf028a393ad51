package sender

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// modelSink stores numbers in three partitions. It rejects a batch that has a bad number, and fails at random.
type modelSink struct {
	rng       *rand.Rand
	bad       map[int]bool
	faults    int
	interrupt func()
	logs      [3][]int
	sent      int
}

func (*modelSink) Doubtful(*kgo.Record) bool   { return false }
func (*modelSink) Stalled(time.Duration) error { return io.ErrNoProgress }

func (m *modelSink) fault() bool {
	if m.faults == 0 || m.rng.IntN(12) > 0 {
		return false
	}
	m.faults--
	return true
}

func (m *modelSink) Send(_ context.Context, records []*kgo.Record, answer func(int, Result)) {
	m.sent += len(records)
	if m.fault() {
		m.interrupt()
	}
	for p := range m.logs {
		var indexes, batch []int
		for i, r := range records {
			if n, _ := strconv.Atoi(string(r.Value)); n%len(m.logs) == p {
				indexes, batch = append(indexes, i), append(batch, n)
			}
		}
		result := Result{Outcome: Stored}
		switch bad := slices.ContainsFunc(batch, func(n int) bool { return m.bad[n] }); {
		case bad && len(records) == 1:
			result = Result{Rejected, errors.New("bad")}
		case bad:
			result = Result{BatchRejected, errors.New("bad")}
		case m.fault():
			result = Result{Unknown, io.ErrClosedPipe}
		}
		if result.Outcome == Stored || (result.Outcome == Unknown && m.rng.IntN(2) == 0) {
			m.logs[p] = append(m.logs[p], batch...)
		}
		for _, i := range indexes {
			answer(i, result)
		}
	}
}

func sendJSON(ctx context.Context, t *testing.T, sink Sink, input string, args ...string) (*Sender, error) {
	t.Helper()
	flags := flag.NewFlagSet("produce", flag.ContinueOnError)
	for _, f := range append(Flags(), &cli.StringFlag{Name: "input"}) {
		testkit.Must(t, f.Apply(flags))
	}
	flags.Duration("timeout", time.Minute, "")
	flags.Int("max-line-bytes", 1000, "")
	testkit.Must(t, flags.Parse(append(args, "--input=json")))
	c := cli.NewContext(&cli.App{Reader: strings.NewReader(input), Writer: io.Discard, ErrWriter: io.Discard}, flags, nil)
	c.Context = ctx
	source, err := recordio.NewSource(c, kgo.Record{}, nil, recordio.Encoders{})
	testkit.Must(t, err)
	s, err := New(c, Options{Noun: "record"})
	testkit.Must(t, err)
	return s, s.Run(source, sink)
}

// The number n belongs to the series n%modelSeries, which stays in one partition. The first modelKeys series have keys.
const (
	modelSeries = 12
	modelKeys   = 9
)

// After any sequence of stops, repairs of rejected records, and resumptions:
//   - every good record is stored, and twice only within a range that was reported as uncertain;
//   - the first copies of each series are in the order of the input, except for repaired records;
//   - each key ends with its last good record;
//   - every bad record is in the file of rejects once.
func TestResumingCompletesTheInput(t *testing.T) {
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) { resumeUntilDone(t, seed) })
	}
}

func resumeUntilDone(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	sink := &modelSink{rng: rng, bad: map[int]bool{}, faults: 6}
	var input strings.Builder
	var places []recordio.Place
	repairable := map[int]bool{}
	at := recordio.Place{Line: 1}
	for n := range rng.IntN(80) {
		field, breaks := "value", rng.IntN(3)
		if rng.IntN(10) == 0 {
			sink.bad[n], field = true, []string{"value", "value", "vlaue"}[rng.IntN(3)]
			repairable[n] = field == "value"
		}
		key := "null"
		if n%modelSeries < modelKeys {
			key = strconv.Itoa(n % modelSeries)
		}
		fmt.Fprintf(&input, `{"key":%s,%q:%d}%s`, key, field, n, strings.Repeat("\n", breaks))
		places = append(places, at)
		at.Index++
		if breaks > 0 {
			at = recordio.Place{Line: at.Line + breaks}
		}
	}
	rejects, mayRepeat := filepath.Join(t.TempDir(), "rejects"), map[int]int{}
	for resume := "1"; ; {
		ctx, cancel := context.WithCancel(t.Context())
		sink.interrupt = cancel
		args := []string{"--resume=" + resume, "--rejects=" + rejects}
		s, err := sendJSON(ctx, t, sink, input.String(), args[:1+rng.IntN(2)]...)
		cancel()
		if err == nil {
			break
		}
		resume = s.standing.left.String()
		for n, p := range places {
			if u := s.standing.uncertain; !p.Before(u.first) && !u.last.Before(p) {
				mayRepeat[n]++
			}
			if !s.standing.upTo.Before(p) && !sink.bad[n] && !slices.Contains(sink.logs[n%3], n) {
				t.Fatalf("seed %d: line %s is missing after: %v", seed, p, s.Stopped(err))
			}
			if repairable[n] && s.standing.left.has(p) && rng.IntN(4) == 0 {
				sink.bad[n] = false
			}
		}
	}

	// Compare the order and the last record of each series with those of the input.
	copies, last, wantLast := map[int]int{}, map[int]int{}, map[int]int{}
	var firstCopies [modelSeries][]int
	for _, n := range slices.Concat(sink.logs[:]...) {
		copies[n]++
		last[n%modelSeries] = n
		if copies[n] == 1 && !repairable[n] {
			firstCopies[n%modelSeries] = append(firstCopies[n%modelSeries], n)
		}
	}
	for n := range places {
		if !sink.bad[n] {
			wantLast[n%modelSeries] = n
		}
	}
	for series, order := range firstCopies {
		if !slices.IsSorted(order) {
			t.Errorf("seed %d: series %d is stored in the order %v, want ascending", seed, series, order)
		}
		if series < modelKeys && last[series] != wantLast[series] {
			t.Errorf("seed %d: key %d ends with record %d, want %d", seed, series, last[series], wantLast[series])
		}
	}

	saved, _ := os.ReadFile(rejects)
	for n := range places {
		rejected := strings.Count(string(saved), fmt.Sprintf(`\":%d}`, n))
		if sink.bad[n] != (copies[n] == 0) || copies[n] > 1+mayRepeat[n] || rejected+min(copies[n], 1) != 1 {
			t.Errorf("seed %d: record %d is stored %d times, and rejected %d times", seed, n, copies[n], rejected)
		}
	}
}

func TestFindingRejectedRecordsTakesLinearWork(t *testing.T) {
	const records = 3000
	for _, every := range []int{1, 2, 10, 500} {
		sink := &modelSink{bad: map[int]bool{}}
		var input strings.Builder
		for n := range records {
			fmt.Fprintf(&input, "{\"value\":%d}\n", n)
			sink.bad[n] = n > 0 && n%every == 0
		}
		_, err := sendJSON(t.Context(), t, sink, input.String(), "--rejects", os.DevNull)
		if err != nil || sink.sent > 5*records {
			t.Errorf("one in %d is bad: %d records were sent for %d: %v", every, sink.sent, records, err)
		}
	}
}

func TestInvalidSelections(t *testing.T) {
	for _, text := range []string{"", "0", "-1", "5-", "5-9", "9,5", "5,5", "9-5,20", "x", "1+x", "1,,2", "1e3"} {
		if s, err := parseSelection(text); err == nil {
			t.Errorf("%q is read as %v", text, s)
		}
	}
}

// The rate holds with a coarse timer, and a pause in the input does not allow a flood afterwards.
func TestPaceKeepsTheRate(t *testing.T) {
	for _, perSecond := range []float64{0.5, 10, 5000} {
		pace, now, sent := newPace(perSecond), time.Now().Add(time.Hour), 0.0
		for range 2000 {
			now = now.Add(5 * time.Millisecond)
			for pace.AllowN(now, 1) {
				sent++
			}
		}
		if sent < 9.9*perSecond || sent > 10.1*perSecond {
			t.Errorf("--rate %v sends %v records in 10 s", perSecond, sent)
		}
	}
}

// The progress of a long run is for a person at a terminal. In a log file it would be noise.
func TestProduceShowsNoProgressInFiles(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testkit.Must(t, err)
	defer func() { _ = file.Close() }()
	synctest.Test(t, func(t *testing.T) {
		stop := (&Sender{c: cli.NewContext(&cli.App{ErrWriter: file}, nil, nil)}).showProgress()
		time.Sleep(10 * time.Second) // of the bubble's clock
		stop()
	})
	if said, err := os.ReadFile(file.Name()); err != nil || len(said) > 0 {
		t.Errorf("%q, %v", said, err)
	}
}
