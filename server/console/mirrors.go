package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

var mirrorParam = field{name: "mirror", label: "Mirror", required: true, kind: fixed}

// Mirrors lists the mirrors of the cluster.
type Mirrors struct {
	Mirrors []MirrorSummary `json:"mirrors"`
}

// MirrorSummary is the status of a mirror, with its diagnosis.
type MirrorSummary struct {
	Status    api.Mirror           `json:"status"`
	Diagnosis []operations.Finding `json:"diagnosis"`
}

// Share returns the fraction that has been copied.
func (m MirrorSummary) Share() float64 { return operations.MirrorShare(m.Status.MirrorCounts) }

// SecondsLeft returns the time until the lag is 0, or nil if that is unknown.
func (m MirrorSummary) SecondsLeft() *float64 {
	if m.Status.Lag == 0 || m.Status.LeftMillis < 0 {
		return nil
	}
	return new(float64(m.Status.LeftMillis) / 1000)
}

// Level returns the CSS class of the mirror's state.
func (m MirrorSummary) Level() string {
	switch {
	case len(m.Diagnosis) > 0 && m.Diagnosis[0].Warning:
		return "bad"
	case m.Status.State == api.MirrorPaused:
		return "warn"
	}
	return "good"
}

func (v *visit) summarize(m *api.Mirror) MirrorSummary {
	return MirrorSummary{*m, append([]operations.Finding{}, operations.DiagnoseMirror(m, time.Now(), v.complete)...)}
}

func readMirrors(v *visit) (*Mirrors, error) {
	all, err := v.adm.API().Mirrors(v.ctx)
	out := &Mirrors{Mirrors: []MirrorSummary{}}
	for i := range all {
		out.Mirrors = append(out.Mirrors, v.summarize(&all[i]))
	}
	return out, err
}

// MirrorPage is a mirror with one page of its topics. Its other lists are cut off after rowsPerPage entries.
type MirrorPage struct {
	Paging
	MirrorSummary
	Notes []MirrorNote `json:"notes"`
}

// NeedsRescue reports whether the page offers to rescue messages.
func (p *MirrorPage) NeedsRescue() bool { return operations.NeedsRescue(&p.Status) }

// MirrorNote says why a partition needs attention.
type MirrorNote struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Says      string `json:"says"`
}

// GroupText explains the state of a group.
func (*MirrorPage) GroupText(g api.MirrorGroup) string {
	return sentence(operations.MirrorGroupText(g))
}

// mirrorOf returns the name of a mirror. It refuses an invalid name, which may have a special meaning in a path.
func mirrorOf(in url.Values) (string, error) {
	name := in.Get("mirror")
	if meta.CheckMirrorName(name) != nil {
		return "", operations.Missing("there is no mirror %s", humanize.Name(name))
	}
	return name, nil
}

func readMirror(v *visit) (*MirrorPage, error) {
	name, err := mirrorOf(v.query)
	if err != nil {
		return nil, err
	}
	m, err := v.adm.API().Mirror(v.ctx, name, false)
	if err != nil {
		return nil, err
	}
	out := &MirrorPage{Notes: []MirrorNote{}}
	for _, t := range m.Topics {
		for _, p := range t.Details {
			for _, says := range operations.MirrorNotes(p) {
				out.Notes = append(out.Notes, MirrorNote{t.Name, p.Partition, says})
			}
		}
	}
	slices.SortStableFunc(m.Topics, func(a, b api.MirrorTopic) int { return cmp.Compare(b.Stopped, a.Stopped) })
	m.Topics, out.Paging, err = pageOf(v, m.Topics, rowsPerPage)
	m.Groups, m.LeftOut, out.Notes = firstPage(m.Groups), firstPage(m.LeftOut), firstPage(out.Notes)
	out.MirrorSummary = v.summarize(m)
	return out, err
}

func firstPage[T any](all []T) []T { return all[:min(len(all), rowsPerPage)] }

func mirrorActions() []*action {
	topics := field{
		name: "topics", label: "Topics",
		help: "Regular expressions, separated by commas. Empty: all topics.",
	}
	return []*action{
		createMirrorAction(),
		{
			name: "pause-mirror", section: "operations", list: "mirrors", title: "Pause a mirror", verb: "Pause",
			fields: []field{mirrorParam},
			prepare: changeMirror(api.MirrorPause, "was paused", func(name string, _ *api.MirrorResult) string {
				return "Pause the mirror " + name + ". Its topics stay readable, but receive no records."
			}),
		},
		{
			name: "resume-mirror", section: "operations", list: "mirrors", title: "Resume a mirror", verb: "Resume",
			fields: []field{mirrorParam},
			prepare: changeMirror(api.MirrorResume, "was resumed", func(name string, _ *api.MirrorResult) string {
				return "Resume the mirror " + name + "."
			}),
		},
		{
			name: "promote-mirror", section: "operations", list: "mirrors", title: "Promote a mirror", verb: "Promote",
			danger: true, fields: []field{mirrorParam, topics},
			prepare: changeMirror(api.MirrorPromote, "is being promoted", describePromotion),
		},
		{
			name: "failover-mirror", section: "operations", list: "mirrors", title: "Fail over", verb: "Fail over",
			danger: true, fields: []field{mirrorParam, topics},
			prepare: changeMirror(api.MirrorFailover, "has failed over", describeFailover),
		},
		{
			name: "rescue-mirror", section: "operations", list: "mirrors", title: "Rescue messages", verb: "Rescue",
			fields:  []field{mirrorParam, topics},
			prepare: changeMirror(api.MirrorRescue, "has moved the messages", describeRescue),
		},
	}
}

func describePromotion(name string, r *api.MirrorResult) string {
	return fmt.Sprintf("Promote %s of the mirror %s. Stop the producers at the source first. The topics become "+
		"writable when everything has been copied.", pluralText(len(r.Topics), "topic"), name) + describeGaps(r)
}

// describeGaps returns the first sentences about what a mirror lacks, each after a space.
func describeGaps(r *api.MirrorResult) string {
	const most = 5
	gaps := operations.MirrorGaps(r)
	if more := len(gaps) - most; more > 0 {
		gaps = append(gaps[:most], fmt.Sprintf("The mirror's page lists %d more.", more))
	}
	return strings.TrimRight(" "+strings.Join(gaps, " "), " ")
}

func describeFailover(name string, r *api.MirrorResult) string {
	says := fmt.Sprintf("Make %s of the mirror %s writable without the source. %s",
		pluralText(len(r.Topics), "topic"), name, operations.FailoverLoss(&r.Mirror, time.Now()))
	says += " " + operations.FailoverCloses
	if n := len(r.Incomplete); n > 0 {
		says += " Older records may also be missing in " + pluralText(n, "topic") + " with an incomplete copy."
	}
	if n := len(r.Aborted); n > 0 {
		says += " This aborts " + pluralText(n, "open transaction") + "."
	}
	return says + describeGaps(r)
}

func describeRescue(name string, r *api.MirrorResult) string {
	return fmt.Sprintf("Move %s that only this cluster has to the source of the mirror %s. Their queues are then "+
		"copied again.", pluralText(int(r.Left), "message"), name)
}

// changeMirror returns the function that prepares an action on a mirror. The broker's dry run provides the preview.
func changeMirror(
	do api.MirrorAction, outcome string, describe func(name string, preview *api.MirrorResult) string,
) func(*visit, url.Values) (*Change, error) {
	return func(v *visit, in url.Values) (*Change, error) {
		name, err := mirrorOf(in)
		if err != nil {
			return nil, err
		}
		topics := strings.TrimSpace(in.Get("topics"))
		preview, err := v.adm.API().ChangeMirror(v.ctx, name, do, api.MirrorChange{Topics: topics, DryRun: true})
		if err != nil {
			return nil, err
		}
		c := &Change{
			Says: describe(humanize.Name(name), preview), Columns: []string{"Topic"}, back: link("mirror", "mirror", name),
			Command: v.command("mirror "+string(do), []string{name}, flagsOf(in, "topics")...),
			do: func() (string, error) {
				result, err := v.adm.API().ChangeMirror(v.ctx, name, do, api.MirrorChange{Topics: topics})
				if err == nil && result.Left > 0 {
					return fmt.Sprintf("The mirror has moved %s, and %d are left. Repeat the rescue.",
						pluralText(int(result.Moved), "message"), result.Left), nil
				}
				return "The mirror " + humanize.Name(name) + " " + outcome + ".", err
			},
		}
		c.dependsOn(preview.Topics, preview.Incomplete)
		for _, topic := range preview.Topics {
			c.row(topic)
		}
		return c, nil
	}
}
