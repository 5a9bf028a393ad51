//go:build benchmarks

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/integration/harness"
)

// syncTrace runs three brokers under strace and produces marked records one at a time. Before a record is acknowledged,
// at least two brokers must have written it to a segment or to the journal and completed an fdatasync of that file. The
// check is repeated with 64 partitions at once, where most records pass through the journal.
//
// Finally, a build without syncs must fail the check, which proves that the trace can detect a missing sync.
func syncTrace(r *Run) error {
	count := r.rounds(200, 40)
	unsynced, _, err := traceSyncs(r, "cluster", "", count, 1)
	if err != nil {
		return err
	}
	r.atMost(fmt.Sprintf("%d batches to one partition: acknowledged before two syncs", count), "", float64(unsynced), 0, nil)
	count = r.rounds(3200, 640)
	unsynced, journaled, err := traceSyncs(r, "many", "", count, 64)
	if err != nil {
		return err
	}
	r.atMost(fmt.Sprintf("%d batches to 64 partitions: acknowledged before two syncs", count), "", float64(unsynced), 0, nil)
	r.atLeast("Batches to 64 partitions that were first synced in a journal", "", float64(journaled), float64(count)/4, nil)
	bin, err := harness.BuildWithoutSyncs(r.dir)
	if err != nil {
		return err
	}
	unsynced, _, err = traceSyncs(r, "without", bin, 20, 1)
	if err != nil {
		return err
	}
	r.atLeast("20 batches to a build without syncs: acknowledged before two syncs", "", float64(unsynced), 20, nil)
	return nil
}

// traceSyncs sends count batches to the partitions concurrently. It returns how many were acknowledged before two
// brokers had synced them, and how many were first synced in a journal.
func traceSyncs(r *Run, name, bin string, count, partitions int) (unsynced, journaled int, err error) {
	if _, err := exec.LookPath("strace"); err != nil {
		return 0, 0, errors.New("needs strace (Debian: apt-get install strace)")
	}
	trace := func(n *harness.Node) string { return filepath.Join(r.dir, fmt.Sprintf("trace-%s-%d", name, n.ID)) }
	c, err := harness.New(harness.Options{
		Nodes: 3, Dir: filepath.Join(r.dir, name), Binary: bin,
	})
	if err != nil {
		return 0, 0, err
	}
	defer c.Close()
	for _, n := range c.Nodes {
		n.Wrap = []string{
			"strace", "-f", "-ttt", "-T", "-y", "-s", "65536", "-o", trace(n),
			"-e", "trace=pwrite64,pwritev,pwritev2,write,writev,fdatasync,fsync,sync_file_range",
		}
	}
	if err := c.Start(r.timeout(60 * time.Second)); err != nil {
		return 0, 0, err
	}
	if err := c.CreateTopic(r.timeout(60*time.Second), "traced", int32(partitions), 3, nil); err != nil {
		return 0, 0, err
	}
	cl, err := c.Client(kgo.DefaultProduceTopic("traced"), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return 0, 0, err
	}
	defer cl.Close()
	acked := make([]float64, count)
	send := func(i int) error {
		ctx, cancel := context.WithTimeout(r.ctx, 20*time.Second)
		defer cancel()
		err := cl.ProduceSync(ctx, &kgo.Record{Partition: int32(i % partitions), Value: []byte(marker(i))}).FirstErr()
		acked[i] = float64(time.Now().UnixNano()) / 1e9
		return err
	}
	var g errgroup.Group
	for p := range partitions {
		g.Go(func() error {
			for i := p; i < count; i += partitions {
				if err := send(i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return 0, 0, err
	}
	for _, n := range c.Nodes {
		pid, err := tracee(n.Pid())
		if err != nil {
			return 0, 0, err
		}
		if err := exec.Command("kill", "-TERM", strconv.Itoa(pid)).Run(); err != nil {
			return 0, 0, err
		}
	}
	end := time.Now().Add(30 * time.Second)
	for _, n := range c.Nodes {
		for n.Running() && time.Now().Before(end) {
			time.Sleep(20 * time.Millisecond)
		}
	}
	durable, inJournal := make([]int, count), make([]bool, count)
	for _, n := range c.Nodes {
		at, first, err := durableTimes(trace(n), count)
		if err != nil {
			return 0, 0, err
		}
		for i := range count {
			if at[i] > 0 && at[i] <= acked[i] {
				durable[i]++
				inJournal[i] = inJournal[i] || strings.Contains(first[i], "/journal-")
			}
		}
	}
	for i, d := range durable {
		if d < 2 {
			unsynced++
		}
		if inJournal[i] {
			journaled++
		}
	}
	return unsynced, journaled, nil
}

func marker(i int) string { return fmt.Sprintf("marker-%06d-end", i) }

func tracee(strace int) (int, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", strace, strace))
	if err != nil {
		return 0, err
	}
	f := strings.Fields(string(b))
	if len(f) == 0 {
		return 0, errors.New("strace has no child")
	}
	return strconv.Atoi(f[0])
}

var (
	writeCall  = regexp.MustCompile(`(?:pwrite64|pwritev2?|write|writev)\(\d+<([^>]*(?:\.log|/journal-\d))>`)
	syncCall   = regexp.MustCompile(`(?:fdatasync|fsync)\(\d+<([^>]*)>`)
	markerText = regexp.MustCompile(`marker-(\d{6})-end`)
)

// callSeconds returns the duration of a system call, which strace -T prints at the end of the line.
func callSeconds(line string) float64 {
	_, after, ok := strings.CutLast(line, "<")
	if !ok {
		return 0
	}
	d, _ := strconv.ParseFloat(strings.TrimSuffix(after, ">"), 64)
	return d
}

// durableTimes reads a trace. For each marker it returns when the marker became durable (0 if never), and in which file.
// A marker is durable at the end of the first successful sync that began after its write to a segment or journal.
func durableTimes(path string, count int) (out []float64, files []string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	out, files = make([]float64, count), make([]string, count)
	written := map[string][]int{}  // file -> markers written but not yet synced
	pending := map[string]string{} // thread -> the trace line of its unfinished system call
	syncing := map[string][]int{}  // thread -> markers covered by its running sync
	syncFile := map[string]string{}
	wrote := func(text string) {
		m := writeCall.FindStringSubmatch(text)
		if m == nil {
			return
		}
		for _, k := range markerText.FindAllStringSubmatch(text, -1) {
			if i, err := strconv.Atoi(k[1]); err == nil && i < count {
				written[m[1]] = append(written[m[1]], i)
			}
		}
	}
	begin := func(thread, text string) {
		if m := syncCall.FindStringSubmatch(text); m != nil {
			syncFile[thread] = m[1]
			syncing[thread] = append([]int(nil), written[m[1]]...)
		}
	}
	finish := func(thread string, at float64, ok bool) {
		if ok {
			for _, i := range syncing[thread] {
				if out[i] == 0 {
					out[i], files[i] = at, syncFile[thread]
				}
			}
			file := syncFile[thread]
			written[file] = written[file][min(len(syncing[thread]), len(written[file])):]
		}
		delete(syncing, thread)
		delete(syncFile, thread)
	}
	s := bufio.NewScanner(f)
	s.Buffer(make([]byte, 1<<20), 16<<20)
	for s.Scan() {
		parts := strings.Fields(s.Text())
		if len(parts) < 3 {
			continue
		}
		thread := parts[0]
		at, err := strconv.ParseFloat(parts[1], 64)
		if err != nil {
			continue
		}
		line := s.Text()
		switch {
		case strings.Contains(line, "<unfinished ...>"):
			pending[thread] = line
			begin(thread, line)
		case strings.Contains(line, " resumed>"):
			text := pending[thread] + line
			delete(pending, thread)
			wrote(text)
			if _, ok := syncFile[thread]; ok {
				finish(thread, at, strings.Contains(line, "= 0"))
			}
		default:
			wrote(line)
			if syncCall.MatchString(line) {
				begin(thread, line)
				finish(thread, at+callSeconds(line), strings.Contains(line, "= 0"))
			}
		}
	}
	return out, files, s.Err()
}
