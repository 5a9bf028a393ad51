package operations

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// rateWindow is the period over which a rate is measured.
const rateWindow = 10 * time.Second

// Progress is the progress of one reassignment.
type Progress struct {
	PartitionState
	Known     bool     `json:"progress_known"` // if false, Copied and Left are 0
	Copied    int64    `json:"bytes_copied"`
	Left      int64    `json:"bytes_left"`
	PerSecond *float64 `json:"bytes_per_second"` // nil if not known yet
	ETA       *float64 `json:"eta_seconds"`
	State     string   `json:"state"`
	// Throttled is nil if it is not known. Throttle is the lowest rate limit of the sending and receiving brokers,
	// which all their moves share.
	Throttled *bool  `json:"throttled"`
	Throttle  *int64 `json:"throttle_bytes_per_second"`
}

// sample is the state of a reassignment at one time.
type sample struct {
	at           time.Time
	copied, left int64
}

// ProgressMeter keeps the samples of the last seconds and computes rates from them.
type ProgressMeter struct{ seen map[string][]sample }

// Update returns the progress of each reassignment. The rate is based on the bytes that the new replicas received. The
// remaining time is based on how fast their lag shrinks instead, because the lag shrinks more slowly while producers
// keep writing.
func (m *ProgressMeter) Update(states []PartitionState, now time.Time) []Progress {
	next := map[string][]sample{}
	out := make([]Progress, 0, len(states))
	for _, s := range states {
		p := Progress{PartitionState: s, State: s.Step()}
		p.Copied, p.Left, p.Known = s.copied()
		if !p.Known {
			out = append(out, p)
			continue
		}
		old := m.seen[s.Name()]
		for len(old) > 0 && now.Sub(old[0].at) > rateWindow {
			if len(old) == 1 && now.Sub(old[0].at) < 2*rateWindow {
				break // A caller that samples once per window still gets a rate.
			}
			old = old[1:]
		}
		next[s.Name()] = append(old, sample{now, p.Copied, p.Left})
		if len(old) > 0 && len(s.Adding) > 0 {
			first := old[0]
			if took := now.Sub(first.at).Seconds(); took > 0 {
				rate := max(0, float64(p.Copied-first.copied)/took)
				p.PerSecond = &rate
				if fewer := float64(first.left-p.Left) / took; fewer > 0 {
					eta := float64(p.Left) / fewer
					p.ETA = &eta
				}
			}
		}
		out = append(out, p)
	}
	m.seen = next
	return out
}

// copied returns how many bytes of the leader's log the added replicas have, and how many they still lack. That is
// unknown if the leader does not report sizes.
func (s *PartitionState) copied() (have, lack int64, known bool) {
	all := s.Sizes[s.Leader]
	for _, node := range s.Adding {
		n, ok := s.Left(node)
		if !ok {
			return 0, 0, false
		}
		have, lack = have+max(0, all-n), lack+n
	}
	return have, lack, true
}

// waits returns the reasons why a reassignment cannot continue now.
func (s *PartitionState) waits() (why []string) {
	if s.Leader < 0 {
		return []string{"the partition has no leader"}
	}
	needed := s.Adding
	if target := s.target(); len(needed) == 0 && len(except(target, s.Offline)) <= len(target)/2 {
		needed = target // The old replicas stay until a majority of the target is alive.
	}
	for _, node := range needed {
		if slices.Contains(s.Offline, node) {
			why = append(why, fmt.Sprintf("broker %d is down", node))
		}
	}
	return append(why, s.noRoom...)
}

// StepCopying is the step in which the new replicas catch up.
const StepCopying = "copying"

// Step describes the current step of a reassignment, or what it waits for.
func (s *PartitionState) Step() string {
	why := s.waits()
	switch {
	case len(why) > 0:
		return "waits: " + strings.Join(why, ", ")
	case len(s.Adding) > 0:
		return StepCopying
	}
	return "removing " + humanize.Ints(s.Removing)
}

// Reassigning returns the partitions that are being reassigned.
func Reassigning(ctx context.Context, adm Client) ([]PartitionState, error) {
	moves, err := requireReassignments(ctx, adm)
	if err != nil || len(moves) == 0 {
		return []PartitionState{}, err
	}
	topics := map[string]bool{}
	for name := range moves {
		topic, _, _ := strings.Cut(name, ":")
		topics[topic] = true
	}

	// The disks are read first. Read after the backlogs, they would count the bytes in between twice.
	v, nodesErr := ViewNodes(ctx, adm)
	states, err := PartitionStates(ctx, adm, sortedKeys(topics))
	states = slices.DeleteFunc(states, func(s PartitionState) bool { return len(s.Adding)+len(s.Removing) == 0 })
	if nodesErr == nil { // The progress is useful without the disks.
		v.findCramped(states)
	}
	return states, err
}

// ProgressBar returns a bar such as [####------]  40%.
func ProgressBar(done, all int64) string {
	const width = 20
	share := share(done, all)
	filled := int(share * width)
	return fmt.Sprintf("[%s%s] %3d%%", strings.Repeat("#", filled), strings.Repeat("-", width-filled), int(share*100))
}

// BarText returns the progress bar, or "unknown".
func (p Progress) BarText() string {
	if !p.Known {
		return "unknown"
	}
	return ProgressBar(p.Copied, p.Copied+p.Left)
}

// LeftText returns the amount that remains to be copied, or a dash.
func (p Progress) LeftText() string {
	if !p.Known {
		return "-"
	}
	return humanize.Bytes(p.Left)
}

// Share returns the fraction that has been copied, from 0 to 1.
func (p Progress) Share() float64 { return share(p.Copied, p.Copied+p.Left) }

func share(done, all int64) float64 {
	if all <= 0 {
		return 1
	}
	return float64(done) / float64(all)
}
