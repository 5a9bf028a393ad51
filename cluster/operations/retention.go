package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/config"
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
