//go:build integration && unix

package integration

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The commands are stopped by rejected records, signals, and killed or frozen brokers, and are continued as their
// messages advise. Every record must arrive, and may arrive twice only where a message has said so. Every key must end
// with its last value or tombstone.
func TestInterruptedCommandsContinue(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{
		"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
		"group.consumer.min.session.timeout.ms=3000", "group.consumer.session.timeout.ms=3000",
		"group.consumer.min.heartbeat.interval.ms=300", "group.consumer.heartbeat.interval.ms=300",
	}})
	s := &script{t: t, cluster: c, rng: rand.New(rand.NewPCG(seed(t), 0))}
	for round := range rounds(1) {
		topic := fmt.Sprint("t", round)
		testkit.Must(t, c.CreateTopic(deadline(t, time.Minute), topic, 3, 3,
			map[string]*string{"max.message.bytes": new("20000")}))
		// A classic member that could not leave blocks its group for 45 s, so only longer runs use that protocol.
		consume := "consume " + topic + " --from end --format %p/%o=%h{%v}\\n --group " + topic +
			" --group-protocol " + []string{"consumer", "classic"}[round%2]
		if _, said, ok := s.run(consume, "", nil); !ok {
			t.Fatal(said)
		}
		most, last := s.produce(topic)
		s.compareLastValues(topic, last)
		copies := s.consume(consume)
		for line := 1; line <= scriptLines; line++ {
			if copies[line] > most[line] || copies[line] < min(most[line], 1) {
				t.Fatalf("line %d arrived %d times, and the messages allow %d", line, copies[line], most[line])
			}
		}
	}
}

const scriptLines = 60_000

// script runs commands as an unattended script would.
type script struct {
	t       *testing.T
	cluster *harness.Cluster
	rng     *rand.Rand
}

// A disturbance hits a command or the brokers. It returns the repair, which follows the end of the command.
type disturbance func(*os.Process) (repair func())

func (s *script) disturbances() []disturbance {
	signal := func(p *os.Process) func() {
		_ = p.Signal([]os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP}[s.rng.IntN(3)])
		return func() {}
	}
	brokers := func(count int, hit, repair func(*harness.Node) error) disturbance {
		return func(p *os.Process) func() {
			victims := s.rng.Perm(3)[:count]
			for _, i := range victims {
				testkit.Must(s.t, hit(s.cluster.Nodes[i]))
			}
			if s.rng.IntN(2) == 0 {
				signal(p)
			}
			return func() {
				for _, i := range victims {
					testkit.Must(s.t, repair(s.cluster.Nodes[i]))
				}
				testkit.Must(s.t, s.cluster.WaitReady(deadline(s.t, time.Minute)))
			}
		}
	}
	kill, start := (*harness.Node).Kill, (*harness.Node).Start
	all := []disturbance{signal, signal, brokers(2+s.rng.IntN(2), kill, start)}
	s.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	// A command can outlast the failure of one broker, and finish its work.
	one := []disturbance{brokers(1, kill, start), brokers(1, (*harness.Node).Pause, (*harness.Node).Resume)}
	return append(all, one[s.rng.IntN(2)])
}

// run runs a command, and disturbs it after a random amount of its output.
func (s *script) run(line, input string, disturb disturbance) (stdout, stderr string, ok bool) {
	args := append(strings.Fields(line), "--brokers", strings.Join(s.cluster.Bootstrap(), ","))
	if disturb != nil {
		args = append(args, "--timeout", "2s")
	}
	cmd := exec.CommandContext(deadline(s.t, 3*time.Minute), s.cluster.Binary(), args...)
	var out, said bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &said
	pipe, err := cmd.StdoutPipe()
	testkit.Must(s.t, err)
	testkit.Must(s.t, cmd.Start())
	if _, err := io.CopyN(&out, pipe, 1+s.rng.Int64N(30_000)); err == nil && disturb != nil {
		defer disturb(cmd.Process)()
	}
	_, err = io.Copy(&out, pipe)
	testkit.Must(s.t, err)
	err = cmd.Wait()
	s.t.Logf("%s: %v: %s", line, err, said.String())
	return out.String(), said.String(), err == nil
}

// repeat calls run with each disturbance and then without any, until it reports that the work is done.
func (s *script) repeat(run func(disturbance) (done bool)) {
	if !slices.ContainsFunc(append(s.disturbances(), nil, nil, nil), run) {
		s.t.Fatal("the command still fails without a disturbance")
	}
}

var (
	resumeAdvice   = regexp.MustCompile(` --resume \S+`)
	linesTwice     = regexp.MustCompile(`so line (\d+)(?: to line (\d+))? can arrive twice`)
	offsetsReprint = regexp.MustCompile(`/(\d+) offsets (\d+) to (\d+)`)
)

func numberIn(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

// produce sends an input whose records have their line numbers in a header. It returns how often each line may be
// stored, and the last value of each key, which is empty for a tombstone.
func (s *script) produce(topic string) (most map[int]int, last map[string]string) {
	var input strings.Builder
	most = map[int]int{}
	last = map[string]string{}
	invalid := []string{`"value":"` + strings.Repeat("x", 20000) + `"}`, `"value":1,"ts":9000000000000}`, `"val`}
	for line := 1; line <= scriptLines; line++ {
		// Each key has only two lines, ten apart, because a later line would hide a wrong order of the earlier ones.
		key := strconv.Itoa(line/20*10 + line%10)
		var rest string
		switch draw := s.rng.IntN(2000); {
		case draw == 0:
			rest = invalid[s.rng.IntN(len(invalid))]
		case draw < 400:
			most[line] = 1
			last[key] = ""
			rest = `"value":null}`
		default:
			most[line] = 1
			last[key] = strconv.Itoa(line) + strings.Repeat("v", 200)
			rest = `"value":"` + last[key] + `"}`
		}
		fmt.Fprintf(&input, `{"key":%s,"headers":{"n":%d},%s`+"\n", key, line, rest)
	}

	file, rejects, resume := filepath.Join(s.t.TempDir(), "rejects"), "", ""
	run := func(d disturbance) bool {
		_, said, ok := s.run("produce -i json --print-offsets "+topic+rejects+resume, input.String(), d)
		resume = cmp.Or(resumeAdvice.FindString(said), resume)
		if m := linesTwice.FindStringSubmatch(said); m != nil {
			for line := numberIn(m[1]); line <= numberIn(cmp.Or(m[2], m[1])); line++ {
				most[line] += min(most[line], 1)
			}
		}
		return ok
	}
	if run(nil) {
		s.t.Fatal("no line was rejected")
	}
	rejects = " --rate 30000 --rejects " + file
	s.repeat(run)
	saved, err := os.ReadFile(file)
	testkit.Must(s.t, err)
	for line := 1; line <= scriptLines; line++ {
		if most[line] == 0 && bytes.Count(saved, fmt.Appendf(nil, `"line":%d,`, line)) != 1 {
			s.t.Errorf("line %d is not among the rejects exactly once", line)
		}
	}
	return most, last
}

// compareLastValues reads a topic, and compares what compaction would leave of it with the wanted values.
func (s *script) compareLastValues(topic string, want map[string]string) {
	out, said, ok := s.run("consume "+topic+" --key-separator :", "", nil)
	if !ok {
		s.t.Fatalf("reading topic %s has failed: %s", topic, said)
	}
	last := map[string]string{}
	for record := range strings.FieldsSeq(out) {
		key, value, _ := strings.Cut(record, ":")
		last[key] = value
	}
	for key, value := range want {
		if got, stored := last[key]; !stored || got != value {
			s.t.Fatalf("key %s ends with %.10q (stored: %v), want %.10q", key, got, stored, value)
		}
	}
}

// consume returns at how many offsets each line of the input was printed.
func (s *script) consume(line string) (copies map[int]int) {
	copies = map[int]int{}
	printed, announced := map[string]int{}, map[string]int{}
	s.repeat(func(d disturbance) bool {
		out, said, ok := s.run(line, "", d)
		for _, m := range offsetsReprint.FindAllStringSubmatch(said, -1) {
			for offset := numberIn(m[2]); offset <= numberIn(m[3]); offset++ {
				announced[fmt.Sprint(m[1], "/", offset)]++
			}
		}
		for record := range strings.FieldsSeq(out) {
			place, number, _ := strings.Cut(record, "=")
			if printed[place] == 0 {
				copies[numberIn(number)]++
			} else if printed[place] > announced[place] {
				s.t.Fatalf("%s was printed again without a warning", place)
			}
			printed[place]++
		}
		return ok
	})
	return copies
}
