package operations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// AffectsRetention reports whether a change concerns a topic or broker setting that decides which records are kept.
func AffectsRetention(change SettingChange) bool {
	names := []string{"retention.ms", "retention.bytes", "cleanup.policy", "remote.storage.enable", config.RestoreHold}
	return slices.Contains(names, strings.TrimPrefix(change.Name, "log."))
}

// RecordLosses describes those changes of the target's settings that can delete stored records. Where a value is
// unknown, it assumes the worst.
func (d Described) RecordLosses(changes []SettingChange) (losses []string) {
	policy := d.valueAfter("cleanup.policy", changes)
	limitsApply := policy == nil || strings.Contains(*policy, "delete")
	for _, change := range changes {
		before, after := d.valueAfter(change.Name, nil), d.valueAfter(change.Name, changes)
		loses := false
		switch strings.TrimPrefix(change.Name, "log.") {
		case "retention.ms", "retention.bytes":
			loses = limitsApply && (after == nil || lowersLimit(TextOf(before), *after))
		case "cleanup.policy":
			loses = after == nil || slices.ContainsFunc(config.SplitList(*after), func(p string) bool {
				return (p == "delete" || p == "compact") && !strings.Contains(TextOf(before), p)
			})
		case config.RestoreHold:
			loses = TextOf(before) != config.HoldNone && cmp.Or(TextOf(after), config.HoldNone) == config.HoldNone
		case "remote.storage.enable":
			loses = !strings.EqualFold(TextOf(before), "false") && !strings.EqualFold(TextOf(after), "true")
		}
		if !loses {
			continue
		}
		from := ""
		if TextOf(before) != "" {
			from = " from " + *before
		}
		losses = append(losses, fmt.Sprintf("%s: changing %s%s to %s can delete records",
			d.ConfigTarget, change.Name, from, cmp.Or(TextOf(after), "its default")))
	}
	return losses
}

// CountedLosses is RecordLosses, and adds how many records a topic would lose. It adds the losses to a scope.
func (d Described) CountedLosses(ctx context.Context, adm Client, changes []SettingChange, s *Scope) []string {
	losses := d.RecordLosses(changes)
	if len(losses) == 0 {
		return d.BackfillLosses(ctx, adm, changes, s)
	}
	s.Depends(losses)
	if d.Kind != kmsg.ConfigResourceTypeTopic {
		return losses
	}

	// If only the retention time is lowered, the newer records are safe.
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	which, list := "", adm.ListEndOffsets
	others := slices.DeleteFunc(slices.Clone(changes), func(c SettingChange) bool { return c.Name == "retention.ms" })
	millis, err := strconv.ParseInt(TextOf(d.valueAfter("retention.ms", changes)), 10, 64)
	if err == nil && millis < time.Now().UnixMilli() && len(d.RecordLosses(others)) == 0 {
		which = " older than " + millisText(millis)
		list = func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return adm.ListOffsetsAfterMilli(ctx, time.Now().UnixMilli()-millis, topics...)
		}
	}
	starts, _ := adm.ListStartOffsets(ctx, d.Name) // RecordsBetween reports what is missing.
	ends, _ := list(ctx, d.Name)
	records := RecordsBetween(starts, ends, d.Name)
	s.Deletes(d.Name, records)
	if records == Unknown {
		losses[len(losses)-1] += which
	} else {
		losses[len(losses)-1] += which + ": up to " + humanize.Plural(int(records), "record") + " now"
	}
	return losses
}

// BackfillLosses describes the records that a topic loses when it gets a retention.ms of its own, even a longer one:
// only the default retention keeps a backfill beyond its timestamps. It adds the loss to a scope.
func (d Described) BackfillLosses(ctx context.Context, adm Client, changes []SettingChange, s *Scope) []string {
	const name = "retention.ms"
	i := slices.IndexFunc(changes, func(c SettingChange) bool { return c.Name == name })
	before := d.Find(name)
	if i < 0 || d.Kind != kmsg.ConfigResourceTypeTopic || before == nil ||
		before.Source != kmsg.ConfigSourceDefaultConfig ||
		!strings.Contains(TextOf(d.valueAfter("cleanup.policy", changes)), "delete") {
		return nil
	}
	millis, err := strconv.ParseInt(TextOf(changes[i].Value), 10, 64)
	if err != nil || millis < 0 || millis >= time.Now().UnixMilli() {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	starts, _ := adm.ListStartOffsets(ctx, d.Name) // RecordsBetween reports what is missing.
	ends, _ := adm.ListOffsetsAfterMilli(ctx, time.Now().UnixMilli()-millis, d.Name)
	records := RecordsBetween(starts, ends, d.Name)
	if records == 0 || records == Unknown {
		return nil
	}
	s.Deletes(d.Name, records)
	return []string{fmt.Sprintf("%s: setting %s can delete backfilled records older than %s: up to %s now",
		d.ConfigTarget, name, millisText(millis), humanize.Plural(int(records), "record"))}
}

// RecordsBetween returns the number of offsets of a topic between two lists, or Unknown if a partition is missing. It
// is an upper bound on the number of records, because of compaction and transactions.
func RecordsBetween(starts, ends kadm.ListedOffsets, topic string) (records int64) {
	if len(starts[topic]) == 0 || len(starts[topic]) != len(ends[topic]) {
		return Unknown
	}
	for p := range starts[topic] {
		start, end := OffsetOf(starts, topic, p), OffsetOf(ends, topic, p)
		if start == nil || end == nil {
			return Unknown
		}
		records += max(0, *end-*start)
	}
	return records
}

// millisText writes a retention time with its unit, so that a number that was meant as days stands out.
func millisText(millis int64) string {
	const day = 24 * int64(time.Hour/time.Millisecond)
	switch {
	case millis < 1000:
		return humanize.Plural(int(millis), "millisecond")
	case millis%day == 0:
		return humanize.Plural(int(millis/day), "day")
	}
	return (time.Duration(millis) * time.Millisecond).String()
}

// lowersLimit compares two retention limits. A negative limit keeps everything, and the broker rejects a new value that
// is not a number.
func lowersLimit(before, after string) bool {
	limit, err := strconv.ParseInt(strings.TrimSpace(after), 10, 64)
	if err != nil || limit < 0 {
		return false
	}
	previous, err := strconv.ParseInt(before, 10, 64)
	return err != nil || previous < 0 || limit < previous
}

// valueAfter returns the value that a setting has after the changes, or nil if it is unknown.
func (d Described) valueAfter(name string, changes []SettingChange) *string {
	i := slices.IndexFunc(changes, func(c SettingChange) bool { return c.Name == name })
	setting := d.Find(name)
	switch {
	case i >= 0 && changes[i].Value != nil:
		return changes[i].Value
	case setting == nil:
		return nil
	case i < 0 || setting.Source != d.Own():
		return setting.Value
	}
	for _, fallback := range setting.ConfigSynonyms {
		if fallback.Source == d.Own() || fallback.Value == nil {
			continue
		}
		millis := map[string]int64{"log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}[fallback.Name]
		if n, err := strconv.ParseInt(*fallback.Value, 10, 32); err == nil && millis > 0 {
			return new(strconv.FormatInt(max(n*millis, -1), 10))
		}
		return fallback.Value
	}
	return nil
}
