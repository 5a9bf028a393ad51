//go:build benchmarks

package interfaces

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/peers"
)

// A feature is one piece of work, with the ways to do it. Its steps are not timed, and may be nil.
type feature struct {
	name         string
	small, large int // numbers of items, such as messages or queues
	ways         []way

	prepare  []step
	readOnly bool // The ways change nothing, so they share one preparation.
	check    step // sees what the way has printed or received in job.out
	cleanUp  []step
}

// A way does a feature's work through one interface. It opens its own connections, so its time includes the login.
type way struct {
	name    string
	run     step
	prepare step // not timed; may be nil
	pace    Pace
	sample  int    // if not 0, the way gets at most this many items, and its time is extrapolated
	tool    string // the program of another project that the way needs
}

// features is the whole benchmark.
var features = slices.Concat(topicFeatures, queueFeatures, objectFeatures, clusterFeatures)

const (
	// jobTimeout limits a way together with its preparation.
	jobTimeout = 2 * time.Minute
	// The samples of the ways that start a process, or send a request, for each item.
	processSample, requestSample = 4, 20
)

// Options select what Run measures. The expressions are matched against FEATURE/SECURITY/WAY, such as
// "read/closed/kcat -C".
type Options struct {
	Dir        string         // for the brokers' data
	Only, Skip *regexp.Regexp // nil selects everything, and skips nothing
	Scale      float64        // multiplies the large inputs; 0 means 1
	Print      func(format string, args ...any)
}

// Run times the selected ways in an open and in a closed cluster. It continues after a way fails, and returns no timing
// for that way.
func Run(ctx context.Context, o Options) (timings []Timing, err error) {
	for _, closed := range []bool{false, true} {
		if !slices.ContainsFunc(features, func(f feature) bool { return len(o.selected(f, closed)) > 0 }) {
			continue
		}
		more, failure := o.runCluster(ctx, closed)
		timings = append(timings, more...)
		err = errors.Join(err, failure)
	}
	if len(timings) == 0 && err == nil {
		return nil, errors.New("no way is selected")
	}
	return timings, err
}

func (o Options) selected(f feature, closed bool) []way {
	return slices.DeleteFunc(slices.Clone(f.ways), func(w way) bool {
		path := f.name + "/" + security(closed) + "/" + w.name
		return (o.Only != nil && !o.Only.MatchString(path)) || (o.Skip != nil && o.Skip.MatchString(path))
	})
}

func (o Options) runCluster(ctx context.Context, closed bool) (timings []Timing, err error) {
	s, err := startSite(ctx, filepath.Join(o.Dir, security(closed)), closed)
	if err != nil {
		return nil, err
	}
	defer s.close()

	for _, f := range features {
		ways := slices.DeleteFunc(o.selected(f, closed), o.lacksTool)
		if len(ways) == 0 || ctx.Err() != nil {
			continue
		}
		large := max(int(float64(f.large)*cmp.Or(o.Scale, 1)), f.small+1)
		ofSmall, smallErr := s.measure(ctx, f, ways, f.small)
		ofLarge, largeErr := s.measure(ctx, f, ways, large)
		err = errors.Join(err, smallErr, largeErr)
		both := slices.Concat(ofSmall, ofLarge)
		timings = append(timings, both...)

		o.Print("%-64s %9d %9d", f.name+", "+security(closed), f.small, large)
		for _, w := range ways {
			o.Print("    %-60.60s %9s %9s", w.name, cell(ofSmall, w), cell(ofLarge, w))
		}
	}
	return timings, errors.Join(err, ctx.Err())
}

func (o Options) lacksTool(w way) bool {
	if w.tool == "" {
		return false
	}
	_, err := exec.LookPath(w.tool)
	if err != nil {
		o.Print("SKIP %s: %v", w.name, err)
	}
	return err != nil
}

func cell(timings []Timing, w way) string {
	i := slices.IndexFunc(timings, func(t Timing) bool { return t.Way == w.name })
	if i < 0 {
		return "none" // The way has failed, or its tool cannot be installed.
	}
	return fmt.Sprint(timings[i].Took.Milliseconds(), " ms")
}

// measure times the ways of a feature on an input of one size.
func (s *site) measure(ctx context.Context, f feature, ways []way, items int) (timings []Timing, err error) {
	// Each group of ways works on its own objects.
	groupSize := 1
	if f.readOnly {
		groupSize = len(ways)
	}
	for group := range slices.Chunk(ways, groupSize) {
		j := s.newJob(items)
		if !f.readOnly && group[0].sample > 0 {
			j.n = min(items, group[0].sample)
		}
		if failure := j.within(ctx, f.prepare...); failure != nil {
			return timings, errors.Join(err, fmt.Errorf("prepare %s: %w", f.name, failure))
		}

		for _, w := range group {
			took, failure := j.time(ctx, w, f.check)
			if errors.Is(failure, peers.ErrUnavailable) {
				continue
			}
			if failure != nil {
				path := strings.Join([]string{f.name, security(s.closed), w.name}, "/")
				err = errors.Join(err, fmt.Errorf("%s with %d items: %w", path, items, failure))
				continue
			}
			timings = append(timings, Timing{
				Feature: f.name, Way: w.name, Pace: w.pace, Foreign: w.tool != "", Closed: s.closed,
				Large: items > f.small, Items: items, Took: took * time.Duration(items) / time.Duration(j.n),
			})
		}

		if failure := j.within(ctx, f.cleanUp...); failure != nil {
			err = errors.Join(err, fmt.Errorf("clean up after %s: %w", f.name, failure))
		}
	}
	return timings, err
}

// time runs a way, and checks its result after the clock has stopped.
func (j *job) time(ctx context.Context, w way, check step) (time.Duration, error) {
	if err := j.within(ctx, w.prepare); err != nil {
		return 0, err
	}
	j.out.Reset()
	j.web.CloseIdleConnections()

	start := time.Now()
	if err := j.within(ctx, w.run); err != nil {
		return 0, err
	}
	took := time.Since(start)
	return took, j.within(ctx, check)
}
