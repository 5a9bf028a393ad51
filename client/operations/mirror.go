package operations

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// The ages of a mirror's last complete copy from which the diagnosis warns. A paused mirror does not catch up.
const (
	mirrorBehind = 5 * time.Minute
	pausedBehind = time.Minute
)

// readMirrors returns nil if no broker reports mirrors in time, as Apache Kafka and older brokers do not.
func readMirrors(ctx context.Context, adm Client) []api.Mirror {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	all, _ := adm.API().Mirrors(ctx)
	return all
}

// mirrors reports either the mirrors that need attention, or first copies, promotions and paused mirrors. It is still
// safe to restart brokers.
func (d *diagnosis) mirrors(warnings bool) {
	for _, m := range d.r.Mirrors {
		for _, f := range DiagnoseMirror(&m, d.now, d.command) {
			if f.Warning {
				f.Next = []string{humanize.Command(d.command, "mirror status", []string{m.Name})}
			}
			if f.Warning == warnings {
				d.found = append(d.found, f)
			}
		}
	}
}

// DiagnoseMirror returns what an operator should know about a mirror, the warnings first. The function
// command turns a subcommand into a command line.
func DiagnoseMirror(m *api.Mirror, now time.Time, command func(string) string) (found []Finding) {
	name := "Mirror " + humanize.Name(m.Name)
	suggest := func(verb string, flags ...string) string {
		return humanize.Command(command, "mirror "+verb, []string{m.Name}, flags...)
	}
	warn := func(says string, next ...string) {
		found = append(found, Finding{Says: says, Next: next, Warning: true})
	}
	note := func(says string, next ...string) { found = append(found, Finding{Says: says, Next: next}) }

	copying := (m.State == api.MirrorCopying || m.State == api.MirrorPromoting) && !m.AllPromoted()
	lacksTopic := LacksTopic(m)
	firstCopy := (m.CompleteUpTo.IsZero() && !lacksTopic) || m.FirstCopy > m.Stopped
	switch age := now.Sub(m.CompleteUpTo); {
	case copying && m.Error != "":
		warn(fmt.Sprintf("%s cannot copy: %s.", name, strings.TrimSuffix(m.Error, ".")),
			"check the source and the credentials; the mirror keeps trying",
			"if the source is lost for good: "+suggest("failover"))
	case lacksTopic: // that stops the time of completeness, and has its own warning
	case copying && !m.CompleteUpTo.IsZero() && m.Partitions > m.Stopped+m.Promoted && age > mirrorBehind:
		warn(fmt.Sprintf("%s is behind: its last complete copy is %s old.", name, age.Truncate(time.Second)),
			"find the partitions that lag: "+suggest("status", "--partitions"))
	}
	if i := slices.IndexFunc(m.LeftOut, api.MirrorNotice.IsMissing); i >= 0 {
		first, more := m.LeftOut[i], ""
		if m.Missing > 1 {
			more = fmt.Sprintf(" It also lacks %d more.", m.Missing-1)
		}
		accepted := strings.TrimPrefix(m.Settings[config.MirrorAccepted]+","+patternOf(first), ",")
		warn(fmt.Sprintf("%s does not copy %s%s", name, gapText(first), more),
			"remove the cause, or accept it: "+suggest("alter", "--accept", accepted))
	}
	if m.Stopped > 0 {
		next := []string{
			"see what a new copy of a topic would delete: " + suggest("reset", "--topics", "TOPIC", "--dry-run"),
			"or keep the copy and make it writable: " + suggest("failover", "--topics", "TOPIC"),
		}
		if NeedsRescue(m) {
			next = slices.Insert(next, 0, "move the messages that only this cluster has: "+suggest("rescue"))
		}
		warn(fmt.Sprintf("%s has stopped copying %s.", name, humanize.Plural(m.Stopped, "partition")), next...)
	}
	if m.Stray > 0 {
		warn(fmt.Sprintf("The source of mirror %s has records in %s that were not copied before the promotion.",
			humanize.Name(m.Name), humanize.Plural(m.Stray, "partition")),
			"stop the producers that still write to the source, and save those records")
	}
	switch {
	case m.Reversing && m.State != api.MirrorPromoted:
		warn(name+" is being reversed. Until that ends, neither cluster accepts writes to its topics.",
			"to open the source again: "+suggest("cancel"))
	case m.Reversing:
		note(name + " is being reversed.")
	case m.State == api.MirrorPaused && !m.AllPromoted() && now.Sub(cmp.Or(m.CompleteUpTo, m.Created)) > pausedBehind:
		warn(name+" is paused, and its lag is unknown. "+FailoverLoss(m, now), suggest("resume"))
	case m.State == api.MirrorPaused:
		note(name+" is paused.", suggest("resume"))
	case m.State == api.MirrorPromoting:
		note(name+" is being promoted.", suggest("promote", "--wait"))
	case m.State == api.MirrorClosed:
		warn(name+" has closed its topics for a reversal, or because the other cluster has failed over.",
			"run balsa mirror status against the other cluster, and after a failover balsa mirror reverse",
			"if that is lost for good: "+suggest("failover"))
	case m.Cancelled != "":
		note(fmt.Sprintf("%s has cancelled a reversal, because %s.", name, m.Cancelled))
	case copying && firstCopy && m.Error == "":
		note(fmt.Sprintf("%s is making its first copy: %s.", name, MirrorProgress(m)), suggest("status", "--wait"))
	}
	return found
}

// FailoverCloses says what the failover of a whole mirror does to its source.
const FailoverCloses = "If the source is a Balsa cluster, its topics and queues are closed for writes as soon as it " +
	"is reachable."

// LacksTopic reports whether a missing topic stops a mirror's time of completeness.
func LacksTopic(m *api.Mirror) bool {
	return slices.ContainsFunc(m.LeftOut, func(n api.MirrorNotice) bool { return n.IsTopic() && n.IsMissing() })
}

// MirrorProgress returns a text such as "40 % of 1000 offsets, 20 per second, 30s left".
func MirrorProgress(m *api.Mirror) string {
	if m.Observed.IsZero() {
		return "the source has not reported its offsets yet"
	}
	if !m.LagKnown() {
		return "the progress is unknown"
	}
	text := fmt.Sprintf("%d %% of %s", int(100*MirrorShare(m.MirrorCounts)), humanize.Plural(m.Total, "offset"))
	if m.Lag > 0 && m.Rate > 0 {
		text += fmt.Sprintf(", %.0f per second", m.Rate)
	}
	if m.Lag > 0 && m.LeftMillis >= 0 {
		text += fmt.Sprintf(", %s left", seconds((m.LeftMillis+999)/1000))
	}
	return text
}

// MirrorShare returns the fraction of the source's offsets that has been copied, from 0 to 1.
func MirrorShare(c api.MirrorCounts) float64 { return share(max(0, c.Total-c.Lag), c.Total) }

// MirrorNotes describes in sentences why a mirrored partition needs attention.
func MirrorNotes(p api.MirrorPartition) (notes []string) {
	if p.Reason != "" {
		notes = append(notes, "Copying has stopped: "+p.Reason+".")
	}
	if p.Error != "" {
		notes = append(notes, "The last fetch failed, and is retried: "+p.Error+".")
	}
	if r := p.Lost; r != nil {
		notes = append(notes,
			fmt.Sprintf("The source deleted the offsets %d to %d before they were copied.", r.From, r.To-1))
	}
	if p.MissedTombstones {
		notes = append(notes, "The copy may have missed tombstones, so it may have keys that the source has deleted.")
	}
	if r := p.Stray; r != nil {
		notes = append(notes,
			fmt.Sprintf("The source has the offsets %d to %d, which were not copied.", r.From, r.To-1))
	}
	return notes
}

// MirrorGroupText explains the state of a mirrored group.
func MirrorGroupText(g api.MirrorGroup) string {
	switch {
	case g.State == api.GroupMoved && g.ActiveAtSource:
		return "it runs in both clusters, so records are processed twice"
	case g.Reason != "":
		return g.Reason
	case g.State == api.GroupActive:
		return "it has members or new commits at the source"
	case g.State == api.GroupWaiting:
		return "its last offsets have not been copied yet"
	case g.State == api.GroupReady:
		return "it can be started in this cluster"
	case g.State == api.GroupMoved:
		return "its offsets are no longer copied"
	}
	return ""
}

// FailoverLoss describes in a sentence what a failover of a mirror may lose.
func FailoverLoss(m *api.Mirror, now time.Time) string {
	if m.CompleteUpTo.IsZero() {
		return "The mirror has not completed a copy yet, so any record or offset of the source may be missing."
	}
	return fmt.Sprintf("Records and offsets that the source received after %s (%s ago) may be missing.",
		m.CompleteUpTo.UTC().Format(time.RFC3339), max(0, now.Sub(m.CompleteUpTo)).Truncate(time.Second))
}

// GapsUnknown is the sentence for a mirror without api.Mirror.LeftOutKnown.
const GapsUnknown = "It is unknown whether whole topics or groups are missing, because no complete reading of the " +
	"source is on record."

// MirrorGaps names in sentences what a mirror lacks at a promotion, reversal or failover, and what it overrides.
func MirrorGaps(r *api.MirrorResult) (sentences []string) {
	if !r.Mirror.LeftOutKnown {
		sentences = append(sentences, GapsUnknown)
	}
	if len(r.Overrides) > 0 {
		sentences = append(sentences, "This cluster prevails over its source in "+humanize.List(r.Overrides, 10)+".")
	}
	notices := slices.Clone(r.LeftOut)
	for _, n := range r.Mirror.LeftOut {
		if !slices.ContainsFunc(r.LeftOut, func(was api.MirrorNotice) bool { return was.Kind == n.Kind && was.Name == n.Name }) {
			notices = append(notices, n)
		}
	}
	for _, n := range notices {
		if n.Kind == api.NoticeCoordinators {
			sentences = append(sentences, "Not checked: "+n.Reason+".")
			continue
		}
		sentences = append(sentences, "Not copied: "+gapText(n))
	}
	return sentences
}

func gapText(n api.MirrorNotice) string {
	return fmt.Sprintf("%s %s: %s.", n.Kind, humanize.Name(n.Name), strings.TrimSuffix(n.Reason, "."))
}

// patternOf returns the pattern that matches only this notice. Commas and brackets structure a list of patterns.
func patternOf(n api.MirrorNotice) string {
	escape := strings.NewReplacer(",", `\x2c`, `\[`, `\x5b`, `\]`, `\x5d`, `\{`, `\x7b`, `\}`, `\x7d`)
	return escape.Replace(regexp.QuoteMeta(n.ID()))
}

// MirrorLag returns the lag of a mirror, or a dash unless all partitions are being measured.
func MirrorLag(m *api.Mirror) string {
	if !m.LagKnown() || m.Stopped > 0 {
		return "-"
	}
	return fmt.Sprint(m.Lag)
}

// MirrorTopicLag is like MirrorLag for one topic. It does not depend on the mirror's other topics.
func MirrorTopicLag(m *api.Mirror, t api.MirrorTopic) string {
	if !m.Measuring() || t.Stopped > 0 || t.Unmeasured > 0 {
		return "-"
	}
	return fmt.Sprint(t.Lag)
}

// NeedsRescue reports whether a former primary has messages that were never copied.
func NeedsRescue(m *api.Mirror) bool {
	advises := func(n api.MirrorNotice) bool { return strings.Contains(n.Reason, "mirror rescue") }
	return slices.ContainsFunc(m.LeftOut, advises)
}
